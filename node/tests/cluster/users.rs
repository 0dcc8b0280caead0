//! Tests of the commands with which a colleague joins and leaves.

use reqwest::StatusCode;
use serde_json::Value;

use crate::fixture::{ACCOUNT, Client, DevCluster, Output, run, wait_until};
use crate::manual::run_examples;

const PASSWORD: &str = "Correct-Horse-9-Battery";
const AUDITOR: &str = "
- !webservice conjur/audit
- !permit {role: !user auditor, privilege: read, resource: !webservice conjur/audit}
";

async fn admin(cluster: &DevCluster, line: &str) -> Output {
    cluster.admin_cli(&line.split(' ').collect::<Vec<_>>()).await
}

/// Runs a command with the saved login.
async fn colleague(cluster: &DevCluster, line: &str) -> Output {
    let arguments: Vec<_> = line.split(' ').collect();
    let mut command = cluster.admin_command(cluster.leader().await.client(), &arguments);
    command.env_remove("CONJUR_AUTHN_LOGIN").env_remove("CONJUR_AUTHN_API_KEY");
    run(command).await
}

async fn secrets_to_rotate(cluster: &DevCluster) -> Vec<String> {
    let output = admin(cluster, "--output json user offboard carol --dry-run").await;
    let report: Value = serde_json::from_str(output.assert_success()).unwrap();
    let name = |item: &Value| item["id"].as_str().unwrap().rsplit('/').next().unwrap().to_owned();
    report["items"].as_array().unwrap().iter().map(name).collect()
}

#[tokio::test]
async fn examples_of_the_manual_have_the_stated_effects() {
    let cluster = DevCluster::start().await;
    for page in [
        include_str!("../../docs/access/users.md"),
        include_str!("../../docs/access/share.md"),
        include_str!("../../docs/access/applications.md"),
    ] {
        run_examples(&cluster, cluster.nodes()[0].name(), page).await;
    }
}

#[tokio::test]
async fn offboarding_ends_every_credential_on_every_node_and_lists_what_was_read() {
    let cluster = DevCluster::builder().voters(3).followers(1).start().await;
    for line in [
        "secret create shop/a -v 1",
        "secret create shop/b -v 2",
        "secret create shop/unread -v 3",
        "group create shoppers",
        "grant group:shoppers shop/",
    ] {
        admin(&cluster, line).await.assert_success();
    }
    cluster.write("link", admin(&cluster, "user add carol -g shoppers").await.assert_success());
    cluster.write("password", PASSWORD);
    let accept = "user accept-invitation --invitation-file link --password-file password";
    colleague(&cluster, accept).await.assert_success();
    colleague(&cluster, accept).await.assert_exit_code(4);
    colleague(&cluster, "login carol --password-file password").await.assert_success();
    assert_eq!(colleague(&cluster, "secret get shop/a").await.assert_success().trim(), "1");

    let leader = cluster.leader().await.client();
    let login = |client: &Client| {
        client.get(&format!("/authn/{ACCOUNT}/login")).basic_auth("carol", PASSWORD)
    };
    let key = login(leader).send().await.assert_status(StatusCode::OK).text().to_owned();
    let carol = leader.login("carol", &key).await;
    carol.at(cluster.follower()).wait_for_secret("shop/b", "2").await;

    admin(&cluster, "user offboard carol --check").await.assert_exit_code(1);
    for node in cluster.nodes() {
        carol.at(node).get("/whoami").wait_for_status(StatusCode::UNAUTHORIZED).await;
        for request in [node.client().authenticate("carol", &key), login(node.client())] {
            request.send().await.assert_status(StatusCode::UNAUTHORIZED);
        }
    }
    wait_until("the follower's record is listed", async || {
        secrets_to_rotate(&cluster).await == ["a", "b"]
    })
    .await;
    cluster.leader().await.operator_cli(&["keys", "rotate-root"]).await.assert_success();
    admin(&cluster, "secret set shop/b -v 2").await.assert_success();
    admin(&cluster, "secret set shop/a --generate").await.assert_success();
    assert_eq!(secrets_to_rotate(&cluster).await, ["b"]);

    admin(&cluster, "user enable carol").await.assert_success();
    colleague(&cluster, "whoami").await.assert_success();
    carol.get("/whoami").send().await.assert_status(StatusCode::UNAUTHORIZED);
    admin(&cluster, "user delete carol").await.assert_exit_code(2);
    admin(&cluster, "user delete carol --yes").await.assert_success();
    assert_eq!(secrets_to_rotate(&cluster).await, ["b"]);

    admin(&cluster, "secret delete shop/b").await.assert_success();
    admin(&cluster, "user offboard carol --dry-run --check").await.assert_exit_code(1);
    admin(&cluster, "user offboard carol --dry-run --check --allow-incomplete")
        .await
        .assert_exit_code(1);
    admin(&cluster, "user offboard carol --dry-run --check --ignore-deleted")
        .await
        .assert_success();

    // An auditor may not search for copies.
    cluster.write("link", admin(&cluster, "user add auditor").await.assert_success());
    cluster.write("audit.yml", AUDITOR);
    admin(&cluster, "policy load -b root -f audit.yml").await.assert_success();
    colleague(&cluster, accept).await.assert_success();
    colleague(&cluster, "login auditor --password-file password").await.assert_success();
    let check = "user offboard carol --dry-run --check --ignore-deleted";
    colleague(&cluster, check).await.assert_exit_code(1);
    colleague(&cluster, &format!("{check} --allow-incomplete")).await.assert_success();
}

#[tokio::test]
async fn user_is_added_in_the_branch_of_its_name_unless_it_could_not_log_in() {
    let cluster = DevCluster::start().await;
    cluster.admin().await.load_policy("- !policy {id: my-org, body: [!policy ops]}").await;
    let output = admin(&cluster, "--output json user add pat@my-org-ops --print").await;
    let loads: Value = serde_json::from_str(output.assert_success()).unwrap();
    assert_eq!(loads[0]["branch"], "my-org/ops");
    for name in ["a:b", "a/b", " lead"] {
        cluster.admin_cli(&["user", "add", name]).await.assert_exit_code(2);
    }
}

#[tokio::test]
async fn host_is_disabled_and_enabled_unless_policy_disables_it() {
    let cluster = DevCluster::start().await;
    let policy = "[!host till/1, !host {id: fenced, restricted_to: 0.0.0.0/32}]";
    cluster.admin().await.load_policy(policy).await;
    for (action, disabled) in [("disable", true), ("enable", false)] {
        let output = admin(&cluster, &format!("--output json host {action} till/1")).await;
        let status: Value = serde_json::from_str(output.assert_success()).unwrap();
        assert_eq!(status["disabled"], disabled);
    }
    admin(&cluster, "host enable fenced").await.assert_exit_code(7);
}
