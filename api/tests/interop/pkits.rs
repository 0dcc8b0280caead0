//! Logs in to `authn-cert` with the paths of NIST's Public Key Interoperability Test Suite (PKITS).
//!
//! The name of an end-entity certificate says whether its path is valid. The suite's signed messages say which CA
//! certificates and CRLs belong to it.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use conclave_x509::file::Contents;
use conclave_x509::{Certificate, pem, rustls_chain, to_pem};
use http::{Method, StatusCode};
use serde_json::json;

use crate::harness::TestServer;

const VECTORS: &str = "python/pkits/vectors/cryptography_vectors/x509/PKITS_data";

/// The valid paths that are refused, by the words with which the refusal names the unsupported feature.
const UNSUPPORTED: [(&str, usize); 6] = [
    ("uses a DSA key, which is not supported", 2),
    (
        "another case, spacing or string type than the CA's certificate does, which is not supported",
        5,
    ),
    ("exempting self-issued certificates from that limit is not supported", 2),
    ("is a CA certificate, which is not supported as a client certificate", 3),
    ("indirect CRLs are not supported", 7),
    ("a separate key for CRLs is not supported", 3),
];

struct Case {
    name: String,
    leaf: Certificate,
    cas: Vec<Certificate>,
    crls: String,
}

fn files(directory: &Path) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path())
}

fn read_certificate(path: &Path) -> Certificate {
    Certificate::from_der(&fs::read(path).unwrap()).unwrap()
}

fn cases(vectors: &Path) -> Vec<Case> {
    let leaves: Vec<(String, Certificate)> = files(&vectors.join("certs"))
        .map(|path| (path.file_stem().unwrap().to_str().unwrap().to_owned(), path))
        .filter(|(name, _)| name.starts_with("Valid") || name.starts_with("Invalid"))
        .map(|(name, path)| (name, read_certificate(&path)))
        .collect();
    let mut cases = BTreeMap::new();
    for path in files(&vectors.join("smime")) {
        let message = fs::read_to_string(path).unwrap();
        let (_, signature) = message.split_once("filename=\"smime.p7s\"").unwrap();
        let signature = signature.split('-').next().unwrap().trim();
        let read = || Contents::read(signature.as_bytes()).unwrap();
        let mut cas = read().into_certificates().unwrap();
        let Some((name, leaf)) = leaves.iter().find(|(_, leaf)| cas.contains(leaf)).cloned() else {
            continue;
        };
        cas.retain(|one| *one != leaf);
        let crls = read().into_crls().unwrap();
        let crls = crls.iter().map(|der| pem::encode("X509 CRL", der)).collect();
        cases.insert(name.clone(), Case { name, leaf, cas, crls });
    }
    assert_eq!(cases.len() + 1, leaves.len());
    cases.into_values().chain([case_without_message(vectors)]).collect()
}

/// The message of this case contains the certificates of the next one.
fn case_without_message(vectors: &Path) -> Case {
    let name = "ValidonlySomeReasonsTest18EE";
    let [leaf, ca] = [name, "onlySomeReasonsCA3Cert"]
        .map(|file| read_certificate(&vectors.join(format!("certs/{file}.crt"))));
    let crls =
        ["TrustAnchorRoot", "onlySomeReasonsCA3compromise", "onlySomeReasonsCA3otherreasons"]
            .map(|file| fs::read(vectors.join(format!("crls/{file}CRL.crl"))).unwrap())
            .map(|der| pem::encode("X509 CRL", &der));
    Case { name: name.to_owned(), leaf, cas: vec![ca], crls: crls.concat() }
}

fn policy(cases: &[Case]) -> String {
    let mut text = "- !policy {id: conjur/authn-cert/nist, body: [!webservice , !variable ca-cert, !variable crl]}\n".to_owned();
    for Case { name, leaf, .. } in cases {
        let subject = json!(leaf.subject.to_string());
        writeln!(
            text,
            "- !host {{id: {name}, annotations: {{authn-cert/nist/subject: {subject}}}}}
- !permit {{role: !host {name}, privileges: [authenticate], resource: !webservice conjur/authn-cert/nist}}"
        )
        .unwrap();
    }
    text
}

/// `sends_cas` says whether the client sends the intermediates, or they are in `ca-cert`.
async fn check_all_paths(sends_cas: bool) {
    let vectors = conclave_toolbox::installed(VECTORS).unwrap();
    let root = read_certificate(&vectors.join("certs/TrustAnchorRootCertificate.crt"));
    let cases = cases(&vectors);
    let (valid, invalid): (Vec<&Case>, Vec<&Case>) =
        cases.iter().partition(|case| case.name.starts_with("Valid"));
    assert_eq!((valid.len(), invalid.len()), (88, 115));
    let server = TestServer::with_outbound_calls(|settings| {
        settings.authenticators = vec!["authn-cert/nist".to_owned()];
    });
    server.load_policy("demo", &policy(&cases)).await;
    let logs_in = async |case: &Case| {
        let (sent, configured) = case.cas.split_at(if sends_cas { case.cas.len() } else { 0 });
        let configured = to_pem(configured.iter().chain([&root]));
        server.set_variable("conjur/authn-cert/nist/ca-cert", &configured).await;
        server.set_variable("conjur/authn-cert/nist/crl", &case.crls).await;
        let chain = rustls_chain(&[std::slice::from_ref(&case.leaf), sent].concat());
        let path = format!("/authn-cert/nist/demo/host%2F{}/authenticate", case.name);
        let reply =
            server.send_with_certificates("192.0.2.7", chain.into(), &Method::POST, &path, &[], "");
        reply.await.status == StatusCode::OK
    };

    let (mut wrong, mut refused) = (Vec::new(), UNSUPPORTED.map(|(feature, _)| (feature, 0)));
    for case in &valid {
        if logs_in(case).await {
            continue;
        }
        let reason = server.last_record()["message"].to_string();
        match refused.iter_mut().find(|(feature, _)| reason.contains(feature)) {
            Some((_, count)) => *count += 1,
            None => wrong.push(format!("{}: {reason}", case.name)),
        }
    }
    for case in &invalid {
        if logs_in(case).await {
            wrong.push(format!("{} is accepted", case.name));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}\n{refused:#?}");
    assert_eq!(refused, UNSUPPORTED);
    let records = server.audit_records();
    let is_untrusted = |message: &&str| message.contains("CONJ00015E");
    let untrusted = records.iter().filter_map(|one| one["message"].as_str()).filter(is_untrusted);
    let unsupported: usize = refused.iter().map(|(_, count)| count).sum();
    assert_eq!(untrusted.count(), invalid.len() + unsupported, "a refusal has another cause");
}

#[tokio::test]
async fn paths_whose_intermediates_the_client_sends_are_judged_correctly() {
    check_all_paths(true).await;
}

#[tokio::test]
async fn paths_whose_intermediates_are_configured_are_judged_correctly() {
    check_all_paths(false).await;
}
