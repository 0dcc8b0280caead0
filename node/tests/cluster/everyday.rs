//! Tests the everyday commands for secrets, access and policy.

use reqwest::StatusCode;
use serde_json::{Value, json};

use crate::fixture::DevCluster;

/// Runs a command as `admin`, asserts its exit code, and returns standard output and standard error.
async fn run(cluster: &DevCluster, command: &str, code: i32) -> (String, String) {
    let output = cluster.admin_cli(&command.split(' ').collect::<Vec<_>>()).await;
    output.assert_exit_code(code);
    (output.stdout, output.stderr)
}

async fn run_json(cluster: &DevCluster, command: &str) -> Value {
    serde_json::from_str(&run(cluster, &format!("{command} --output json"), 0).await.0).unwrap()
}

#[tokio::test]
async fn secrets_are_created_listed_and_restored_without_yaml() {
    let cluster = DevCluster::start().await;
    let ok = async |command| run(&cluster, command, 0).await.0;
    let error = async |command, code| run(&cluster, command, code).await.1;
    cluster.admin().await.load_policy("- !policy shop\n- !variable empty").await;

    assert!(ok("variable create shop/pin --print").await.ends_with("- !variable pin\n"));
    assert!(ok("variable create shop/pin --dry-run").await.contains("variable:shop/pin"));
    error("variable create shop/pin", 2).await;
    error("variable create shop/ -v one", 2).await;
    assert!(error("variable create shop/pin -v one --print", 0).await.contains("Warning"));
    assert!(error("variable get shop/pin", 6).await.contains("does not exist"));
    assert!(error("variable set shop/pin -v one", 6).await.contains("variable create shop/pin"));
    ok("variable create shop/pin -v one").await;
    error("variable create shop/pin -v other", 7).await;
    assert_eq!(ok("variable set dev:variable:shop/pin -v two").await, "Value added\n");
    assert_eq!(run_json(&cluster, "variable restore shop/pin --version 1").await["version"], 3);
    assert_eq!(ok("variable get -i dev:variable:shop/pin").await, "one");
    assert!(error("variable get shop/pin --version 9", 6).await.contains("Version 9"));
    assert!(!error("variable restore shop/pin --version 9", 6).await.contains("empty"));
    assert!(error("variable get empty", 6).await.contains("has no value"));
    ok("variable create empty --generate").await;
    assert_eq!(ok("variable get empty").await.len(), 64);

    ok("variable create dev:variable:dev:variable:odd -v literal").await;
    assert_eq!(ok("variable get dev:variable:odd").await, "literal");
    ok("variable create odd -v plain").await;
    assert_eq!(ok("variable get dev:variable:odd").await, "plain");
    assert_eq!(ok("variable get dev:variable:dev:variable:odd").await, "literal");

    assert_eq!(ok("list -k secret -o json").await, ok("variable list --output json").await);
    assert!(ok("policy list").await.contains("dev:policy:shop\n"));
    error("list -k nonsense", 2).await;
    assert!(error("variable list --under nope", 0).await.contains("nope"));
    assert!(error("variable list -l 1 -o 1", 0).await.contains("--offset 2"));
    assert_eq!(error("variable list -l 1 -u shop", 0).await, "");

    for statement in ["!grant {role: !group g, member: !user nobody}", "!delete {record: !group x}"]
    {
        cluster.write("bad.yml", format!("- !group g\n- {statement}\n"));
        let message = error("policy load shop bad.yml", 7).await;
        assert!(message.contains("bad.yml: ") && message.contains("(line 2,"), "{message}");
    }
    let message = error("policy load -b shop bad.yml --dry-run", 7).await;
    assert!(message.contains("policy update -b shop -f bad.yml --dry-run"), "{message}");
    assert!(error("policy update -b shop bad.yml", 0).await.contains("dev:group:shop/x"));
    error("policy load -b shop", 2).await;
    error("policy load -b shop bad.yml -f bad.yml", 2).await;
    cluster.write("new.yml", "- !group g");
    let summary = ok("policy replace dev:policy:shop new.yml --dry-run --summary").await;
    assert!(summary.contains("delete  variable:shop/pin"), "{summary}");
    cluster.write("delete.yml", "- !delete {record: !variable pin}");
    ok("policy update shop delete.yml").await;
    error("variable get shop/pin", 6).await;
}

#[tokio::test]
async fn access_is_removed_wherever_it_was_declared() {
    let cluster = DevCluster::start().await;
    let ok = async |command| run(&cluster, command, 0).await.0;
    let error = async |command, code| run(&cluster, command, code).await.1;
    let admin = cluster.admin().await;
    admin.load_policy("- !policy {id: shop, body: [!group staff, !group ops]}").await;
    ok("variable create shop/pin -v one").await;

    error("app add shop/web --secret shop/typo", 6).await;
    error("grant user:admin shop/typo", 6).await;
    assert!(error("grant alice shop/pin", 2).await.contains("invalid role"));
    assert!(error("app add shop/job", 0).await.contains("CONJUR_CERT_FILE="));
    let key = ok("app add shop/web --secret shop/pin").await;
    let web = cluster.leader().await.client().login("host/shop/web", key.trim_end()).await;
    assert_eq!(web.secret("shop/pin").await, "one");
    assert!(error("app add shop/web", 7).await.contains("already exists"));

    ok("grant host/shop/web shop/pin -p update -b root").await;
    ok("grant group:shop/staff shop/pin -p execute").await;
    ok("role add-member shop/staff host:shop/web -b root").await;
    error("revoke host:shop/web shop/pin -p update -b shop", 2).await;
    ok("revoke host:shop/web shop/pin --dry-run").await;
    let result = run_json(&cluster, "revoke host:shop/web shop/pin -p read,execute,update").await;
    assert_eq!(result["revoked"].as_array().unwrap().len(), 3);
    assert_eq!(result["remaining"], json!(["execute"]));
    assert!(error("revoke host:shop/web shop/pin", 6).await.contains("member of group:shop/staff"));
    assert!(error("revoke user:admin shop/pin", 6).await.contains("owner of"));

    ok("role add-member shop/staff group:shop/ops").await;
    let add = admin.post("/roles/dev/group/shop%2Fops?members&member=dev:host:shop%2Fweb");
    add.send().await.assert_status(StatusCode::NO_CONTENT);
    assert!(
        error("role remove-member shop/staff host:shop/web", 0).await.contains("group:shop/ops")
    );
    error("role remove-member shop/ops host:shop/web --dry-run", 2).await;
    ok("role remove-member shop/ops host:shop/web").await;
    error("role remove-member shop/ops host:shop/web", 6).await;
    assert_eq!(ok("check variable:shop/pin execute -r host/shop/web").await, "false\n");
}
