//! Compares the verdicts of path validation with those of `openssl verify -x509_strict` and of Go.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

#[path = "../x509/chains.rs"]
mod chains;

use std::fs;
use std::path::Path;
use std::process::Command;

use chains::{NOW, Recipe, Variation};
use conclave_x509::to_pem;

/// With these variations, only OpenSSL's strict mode rejects a chain. It enforces rules that RFC 5280 makes for
/// issuers, not for validation. Go and OpenSSL's default mode accept such chains, and company CAs have them.
const ONLY_STRICT_OPENSSL_REJECTS: [Variation; 2] =
    [Variation::NoAuthorityKeyId, Variation::NoKeyUsage];

const OF_ANY: [Variation; 10] = [
    Variation::P384,
    Variation::P521,
    Variation::Ed25519,
    Variation::Rsa,
    Variation::Expired,
    Variation::NotYetValid,
    Variation::UnknownExtension,
    Variation::UnknownCriticalExtension,
    Variation::SignedByAnotherKey,
    Variation::NoAuthorityKeyId,
];
const OF_CAS: [Variation; 20] = [
    Variation::NotCa,
    Variation::NoKeyUsage,
    Variation::NoKeyCertSign,
    Variation::PathLength(0),
    Variation::PathLength(1),
    Variation::Permits("corp.example"),
    Variation::Permits(".corp.example"),
    Variation::Permits("A.Corp.Example"),
    Variation::Permits(".a.corp.example"),
    Variation::Permits("orp.example"),
    Variation::Excludes("corp.example"),
    Variation::Excludes(".a.corp.example"),
    Variation::Excludes("b.corp.example"),
    Variation::PermitsNetwork(10),
    Variation::PermitsNetwork(11),
    Variation::ExcludesNetwork(10),
    Variation::ExcludesNetwork(11),
    Variation::OnlyServers,
    Variation::OnlyClients,
    Variation::Missing,
];

/// Every variation at every position of chains with two to four certificates, alone and with a second one.
fn recipes() -> Vec<Recipe> {
    let mut recipes = Vec::new();
    for length in 2..=4 {
        let at = |position: usize| {
            let all = OF_ANY.iter().chain(OF_CAS.iter().filter(move |_| position > 0));
            all.filter(move |one| **one != Variation::Missing || position < length - 1)
                .map(move |one| (position, *one))
        };
        let single: Vec<(usize, Variation)> = (0..length).flat_map(at).collect();
        for (index, first) in single.iter().enumerate() {
            let second = single[(index * 37 + 11) % single.len()];
            recipes.push(Recipe { length, variations: vec![*first] });
            recipes.extend(
                (second != *first).then(|| Recipe { length, variations: vec![*first, second] }),
            );
        }
    }
    recipes
}

fn openssl_accepts(case: &Path, options: &[&str]) -> bool {
    let mut command = Command::new(conclave_toolbox::program("openssl").unwrap());
    command
        .args([
            "verify",
            "-purpose",
            "sslserver",
            "-attime",
            &NOW.to_string(),
            "-trusted",
            "root.pem",
        ])
        .args(options);
    if fs::metadata(case.join("intermediates.pem")).unwrap().len() > 0 {
        command.args(["-untrusted", "intermediates.pem"]);
    }
    command.arg("leaf.pem").current_dir(case).output().unwrap().status.success()
}

fn go_verdicts(cases: &Path, count: usize) -> Vec<bool> {
    let output = Command::new(conclave_toolbox::installed("go/x509/verify").unwrap())
        .args([NOW.to_string(), count.to_string()])
        .arg(cases)
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().lines().map(|line| line == "ok").collect()
}

#[test]
fn verdicts_equal_those_of_openssl_and_go() {
    let (recipes, cases) = (recipes(), tempfile::tempdir().unwrap());
    let case = |number: usize| cases.path().join(number.to_string());
    let mut verdicts = Vec::new();
    for (number, recipe) in recipes.iter().enumerate() {
        let chain = recipe.build();
        fs::create_dir(case(number)).unwrap();
        fs::write(case(number).join("leaf.pem"), chain.leaf.to_pem()).unwrap();
        fs::write(case(number).join("intermediates.pem"), to_pem(&chain.intermediates)).unwrap();
        fs::write(case(number).join("root.pem"), chain.root.to_pem()).unwrap();
        verdicts.push(chain.validate());
    }
    let of_go = go_verdicts(cases.path(), recipes.len());
    assert_eq!(of_go.len(), recipes.len());

    let (mut differences, mut listed) = (Vec::new(), 0);
    for (number, (recipe, verdict)) in recipes.iter().zip(&verdicts).enumerate() {
        let mut of_openssl = openssl_accepts(&case(number), &["-x509_strict"]);
        let is_listed =
            recipe.variations.iter().any(|(_, one)| ONLY_STRICT_OPENSSL_REJECTS.contains(one));
        if is_listed && verdict.is_ok() && !of_openssl {
            of_openssl = openssl_accepts(&case(number), &[]);
            listed += 1;
        }
        if [of_openssl, of_go[number]] != [verdict.is_ok(); 2] {
            differences.push(format!(
                "{recipe:?}: {verdict:?}, OpenSSL {of_openssl}, Go {}",
                of_go[number]
            ));
        }
    }
    let valid = verdicts.iter().filter(|verdict| verdict.is_ok()).count();
    println!("{} chains, {valid} valid, {listed} listed differences", recipes.len());
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    assert!(valid > 100 && recipes.len() - valid > 100);
}
