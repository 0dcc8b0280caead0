//! Tests of the first commands that a user runs: the help, `init`, `login` and `status`.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use crate::fixture::{DevCluster, Output, conclave, run};

async fn cli(home: &Path, line: &str) -> Output {
    let mut command = conclave(home);
    command.args(line.split_whitespace());
    run(command).await
}

fn parse(output: &Output) -> Value {
    serde_json::from_str(output.assert_success()).unwrap()
}

#[tokio::test]
async fn usage_errors_suggest_a_remedy_and_never_repeat_a_value() {
    let home = tempfile::tempdir().unwrap();
    for (line, hint) in [
        ("secret set id my hunter2", "--value="),
        ("secret set hunter2 shop/KEY", "before the value"),
        ("secret set id ./hunter2.pem", "--file"),
        ("secret create a/hunter2 shop/KEY", "before the value"),
        ("secret set id hunter2.pem", "--file"),
        ("review --output csv", "--format"),
        ("--output json variable create id --hunter2", "--value="),
        ("secrets export shop -o .env", "use --out"),
        ("get shop/KEY", "`conclave secret get`"),
        ("rm user alice", "`conclave user delete`"),
        ("secret grant alice shop/", "`conclave grant`"),
        ("secret share shop/", "`conclave grant ROLE"),
        ("lease drop", "list, renew, revoke"),
        ("secrte list", "'secret'"),
    ] {
        let output = cli(home.path(), line).await;
        output.assert_exit_code(2);
        assert!(
            output.stderr.contains(hint) && !output.stderr.contains("hunter2"),
            "{}",
            output.stderr
        );
    }
}

#[tokio::test]
async fn init_trusts_only_a_confirmed_ca_and_classic_login_commands_work() {
    let cluster = DevCluster::start().await;
    let (node, home) = (cluster.leader().await, tempfile::tempdir().unwrap());
    let (home, url) = (home.path(), node.client().url());
    let init = async |options: &str| cli(home, &format!("init -u {url} -a dev {options}")).await;
    let ca = parse(&node.operator_cli(&["cert", "show", "cluster-ca", "--output", "json"]).await);
    let fingerprint = ca["fingerprint"].as_str().unwrap();

    let other = rcgen::generate_simple_self_signed(["other".to_owned()]).unwrap().cert.pem();
    let untrusted = init(&format!("-c {}", cluster.write("other.pem", &other))).await;
    untrusted.assert_exit_code(3);
    assert!(untrusted.stderr.contains("other.pem; use the root CA"), "{}", untrusted.stderr);
    cli(home, &format!("init -u {url}/ui/ -a dev")).await.assert_exit_code(2);
    let unconfirmed = init("--self-signed").await;
    unconfirmed.assert_exit_code(3);
    assert!(unconfirmed.stderr.contains(fingerprint), "{}", unconfirmed.stderr);
    init("--self-signed --fingerprint 00").await.assert_exit_code(3);
    assert_eq!(fs::read_dir(home).unwrap().count(), 0);

    fs::write(home.join(".conjurrc"), "netrc_path: identity\n").unwrap();
    init(&format!("--force --self-signed --fingerprint {fingerprint}")).await.assert_success();
    let rejected = cli(home, "authn login -u admin -p wrong").await;
    rejected.assert_exit_code(4);
    assert!(rejected.stderr.contains("account name (dev)"), "{}", rejected.stderr);
    cli(home, &format!("authn login admin -p {}", cluster.admin_key())).await.assert_success();
    assert!(home.join("identity").exists());
    assert_eq!(
        parse(&cli(home, "authn whoami").await),
        json!({ "account": "dev", "username": "admin" })
    );
    assert!(cli(home, "authn authenticate -H").await.assert_success().starts_with("Authorization"));
    assert_eq!(parse(&cli(home, "status --output json").await)["login"], "admin");
    let forbidden = cli(home, "authenticator status authn-ldap/corp").await;
    forbidden.assert_exit_code(5);
    assert!(forbidden.stderr.contains("conjur/authn-ldap/corp/status"), "{}", forbidden.stderr);
    let tried = cli(home, "authenticator try authn-ldap/corp").await;
    tried.assert_exit_code(5);
    assert!(tried.stdout.starts_with("CONJ00006E"), "{}", tried.stdout);
    for line in [format!("login admin -p {}", cluster.admin_key()), "logout".to_owned()] {
        let overridden = cluster.admin_cli(&line.split(' ').collect::<Vec<_>>()).await;
        overridden.assert_success();
        let remedy = "unset CONJUR_AUTHN_LOGIN CONJUR_AUTHN_API_KEY\n";
        assert!(overridden.stderr.ends_with(remedy), "{}", overridden.stderr);
    }
    let logout = cli(home, "authn logout").await;
    assert_eq!((logout.assert_success(), &*logout.stderr), ("Logged out\n", ""));
    assert_eq!(parse(&cli(home, "status --output json").await)["login"], Value::Null);

    // Verification stays on after --self-signed.
    fs::write(home.join(".conjurrc.pem"), other).unwrap();
    cli(home, "status").await.assert_exit_code(8);

    node.kill().await;
    init("--force -t ldap").await.assert_exit_code(2);
    init("--force -t ldap --service-id corp").await.assert_success();
    let conjurrc = fs::read_to_string(home.join(".conjurrc")).unwrap();
    assert!(conjurrc.contains("authn_type: \"ldap\"\nservice_id: \"corp\""), "{conjurrc}");
}
