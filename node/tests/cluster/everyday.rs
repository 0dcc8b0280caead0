//! Tests the everyday commands for secrets, access and policy.

use reqwest::StatusCode;
use serde_json::{Value, json};

use crate::fixture::{self, DevCluster, wait_for};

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
    assert!(error("variable set shop/pin -v one", 6).await.contains("secret create shop/pin"));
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
    ok("variable create shop/declared -v one --branch shop").await;
    cluster.write("new.yml", "- !group g");
    let summary = ok("policy replace dev:policy:shop new.yml --dry-run --summary").await;
    assert!(summary.contains("delete  variable:shop/declared"), "{summary}");
    assert!(!summary.contains("shop/pin"), "{summary}");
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
    assert!(error("grant nobody shop/pin", 2).await.contains("KIND:ID"));
    let notes = error("app add shop/job", 0).await;
    assert!(notes.contains("CONJUR_CERT_FILE=") && notes.contains("policy replace -b shop`"));
    assert!(ok("app add shop/job --print").await.contains("!host"));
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

    folder_access_is_explained(&cluster).await;
}

async fn folder_access_is_explained(cluster: &DevCluster) {
    let ok = async |command: &str| run(cluster, command, 0).await.0;
    let says = async |command: &str, code: i32, text: &str| {
        let (_, message) = run(cluster, command, code).await;
        assert_eq!(message.matches(text).count(), 1, "{command}: {message}");
        message
    };
    ok("secret create shop/prod/KEY -v one").await;
    let policy = "- !policy shop/prod\n- !variable shop/dev/KEY";
    cluster.admin().await.load_policy(policy).await;

    let corrected = "conclave grant host:shop/job shop/prod/\n";
    says("grant host:shop/job shop/prod", 6, corrected).await;
    says("grant host:shop/job shop/prod/*", 6, corrected).await;
    says("grant host:shop/job policy:shop/prod", 0, corrected).await;
    says("grant host:shop/job policy:shop/dev --write", 2, "shop/dev/ --write").await;
    says("revoke host:shop/job shop/prod", 6, "conclave revoke host:shop/job shop/prod/").await;
    says("access shop/prod", 6, "conclave access shop/prod/").await;
    says("app add shop/api -s shop/prod", 6, "app create shop/api --secret shop/prod/").await;
    says("grant host:shop/job shop/prdo/ --dry-run", 0, "contains no secrets").await;
    says("grant host:shop/job policy:shop -p create --dry-run", 0, "every secret in shop/").await;
    says("app add signer -s conjur/", 0, "private keys of CAs").await;

    let key = ok("app add shop/api --secret shop/prod/").await;
    let as_api = async |line: &str| {
        let arguments: Vec<_> = line.split(' ').collect();
        let mut command = cluster.admin_command(cluster.leader().await.client(), &arguments);
        command.env("CONJUR_AUTHN_LOGIN", "host/shop/api");
        command.env("CONJUR_AUTHN_API_KEY", key.trim_end());
        fixture::run(command).await
    };
    let denied = as_api("secret create shop/dev/NEW -v two").await.stderr;
    assert!(denied.contains("conclave grant") && denied.contains("shop/dev/ --write"), "{denied}");
    let denied = as_api("grant host:shop/api shop/dev/").await.stderr;
    assert!(denied.contains("every secret in the account"), "{denied}");
    assert!(ok("access shop/prod/KEY").await.contains("in folder shop/prod/"));
    assert_eq!(
        ok("resource permitted-roles folder:shop/prod read").await,
        ok("resource permitted-roles shop/prod/ read").await
    );
    assert_eq!(run_json(cluster, "resource show shop/prod/").await["id"], "dev:folder:shop/prod");

    let granted = run_json(cluster, "grant host:shop/api shop/dev/ --write").await;
    assert_eq!(granted["granted"], json!(["read", "execute", "update", "create"]));
    assert_eq!(ok("check shop/dev/ create -r host:shop/api").await, "true\n");
    says("revoke host:shop/api shop/dev/ -p read,execute", 0, "shop/dev/ --privilege ").await;
    let revoked = run_json(cluster, "revoke host:shop/api shop/dev/ --write").await;
    assert_eq!(revoked["revoked"], json!(["update", "create"]));
    ok("grant shop/api shop/dev/ --write").await;
    let revoked = run_json(cluster, "revoke shop/api shop/dev/").await;
    assert_eq!(revoked["revoked"], json!(["read", "execute", "create", "update"]));
    assert_eq!(revoked["remaining"], json!([]));
    assert!(ok("history shop/dev/").await.contains("shop/api"));

    // Each warning contains the command that removes the next source of access.
    says("grant host:shop/api shop/prod/KEY", 0, "added to policy 'shop/prod'").await;
    ok("grant group:shop/ops shop/").await;
    ok("role add-member shop/ops host:shop/api").await;
    let before = run_json(cluster, "diff --from 0s").await["to"].take();
    for permit in ["group:shop/ops on shop/", "host:shop/api on variable:shop/prod/KEY"] {
        ok("grant host:shop/api shop/prod/").await;
        let message = says("revoke host:shop/api shop/prod/", 0, "still has").await;
        assert!(message.contains(permit), "{message}");
        let (_, remedy) = message.split_once("that permit, run: conclave ").unwrap();
        ok(remedy.lines().next().unwrap()).await;
    }
    as_api("secret get shop/prod/KEY").await.assert_exit_code(6);
    assert!(ok(&format!("access shop/prod/ --at {before}")).await.contains("host:shop/api"));
    assert!(!ok("access shop/prod/ --at 0s").await.contains("host:shop/api"));
}

#[tokio::test]
async fn successful_commands_record_no_failure() {
    let cluster = DevCluster::start().await;
    cluster.write("values.yml", "app/db/url: first");
    cluster.write("prod.env", "PORT=80\n");
    for command in [
        "import -v values.yml",
        "secret create a/b/c/KEY -v one",
        "secret create top,level -v one",
        "secret get top,level",
        "secret set variable:a/b/c/KEY -v two",
        "secret restore a/b/c/KEY --version 1",
        "secret import prod.env a/prod",
        "secret copy a/prod/ a/dev/",
        "secret diff a/prod a/dev",
        "secret export a/dev",
        "run --from a/prod --from a/dev -- true",
        "app add a/b/web --secret a/b/c/KEY --secret a/prod/",
        "grant user:bob a/b/c/KEY --write",
        "grant user:bob a/empty/ --dry-run",
        "access a/prod/",
        "revoke user:bob a/b/c/KEY --write",
        "revoke host:a/b/web a/prod/",
        "role add-member app/secrets-managers user:bob",
        "role remove-member app/secrets-managers user:bob",
        "group add-member app/secrets-managers a/b/web",
        "user list",
        "app show a/b/web",
        "app delete a/b/web",
        "resource exists variable:nothing",
        "role exists user:nobody",
        "secret delete a/b/c/KEY",
        "secret delete app/db/url",
        "undo",
        "status",
    ] {
        let (_, notes) = run(&cluster, command, 0).await;
        assert!(!notes.contains("was ignored"), "{command}: {notes}");
    }
    let now = run_json(&cluster, "diff --from 0s").await["to"].take();
    run(&cluster, &format!("watch nothing --after {now} --until {now}"), 0).await;
    // Records reach the trail in order, so this failure marks the end.
    run(&cluster, "secret get marker", 6).await;
    let node = cluster.leader().await;
    let failures = wait_for("the marker is in the audit trail", async || {
        let output = node.operator_cli(&["audit", "query", "--result", "failure"]).await;
        if output.assert_success().contains("marker") {
            Ok(output.stdout)
        } else {
            Err(output.stdout)
        }
    })
    .await;
    assert!(failures.lines().all(|line| line.contains("marker")), "{failures}");
}
