//! Tests that text from other users cannot add lines or escape sequences to the output of commands.

use reqwest::StatusCode;

use crate::fixture::{DevCluster, wait_for};

const HOSTILE: &str = "x\nFORGED\r\u{1b}[2K\u{9b}";
const ESCAPED: &str = "x\\nFORGED\\r\\u001b[2K\\u009b";

#[track_caller]
fn assert_escaped(output: &str) {
    assert!(output.contains(ESCAPED), "{output:?}");
    assert!(!output.contains("\nFORGED"), "{output:?}");
    assert!(output.chars().all(|character| character == '\n' || !character.is_control()));
}

#[tokio::test]
async fn audit_line_of_a_refused_policy_load_includes_the_user() {
    let cluster = DevCluster::start().await;
    let node = cluster.leader().await;
    cluster.write("bad.yml", "- !nothing x");
    let _refused = cluster.admin_cli(&["policy", "load", "root", "bad.yml"]).await;
    wait_for("the refused load is listed with its user", async || {
        let output = node.operator_cli(&["audit", "query", "--result", "failure"]).await;
        let text = output.assert_success();
        if text.contains("(user dev:user:admin)") { Ok(()) } else { Err(text.to_owned()) }
    })
    .await;
}

#[tokio::test]
async fn control_characters_are_escaped_everywhere_except_in_a_secret_value() {
    let cluster = DevCluster::start().await;
    let (admin, node) = (cluster.admin().await, cluster.leader().await);
    let refused = node.client().authenticate(HOSTILE, "wrong").send().await;
    refused.assert_status(StatusCode::UNAUTHORIZED);
    let failures = wait_for("the failed login is in the audit trail", async || {
        let output = node.operator_cli(&["audit", "query", "--result", "failure"]).await;
        let text = output.assert_success();
        if text.contains("FORGED") { Ok(text.to_owned()) } else { Err(text.to_owned()) }
    })
    .await;
    assert_escaped(&failures);

    let records = ["variable", "host", "policy"].map(|kind| format!("- !{kind} \"{ESCAPED}\"\n"));
    admin.load_policy(&records.concat()).await;
    admin.set_secret(HOSTILE, HOSTILE).await;
    assert_escaped(node.operator_cli(&["history"]).await.assert_success());
    let variable = format!("variable:{HOSTILE}");
    for arguments in [
        &["list"][..],
        &["list", "--output", "json"],
        &["resource", "show", &variable],
        &["role", "memberships", "user:admin"],
        &["policy", "show", "-b", "root"],
        &["policy", "show", "-b", HOSTILE],
    ] {
        assert_escaped(cluster.admin_cli(arguments).await.assert_success());
    }
    let missing = cluster.admin_cli(&["variable", "get", "-i", &format!("{HOSTILE}-2")]).await;
    missing.assert_exit_code(6);
    assert_escaped(&missing.stderr);
    assert_escaped(&cluster.admin_cli(&["list", "--limit", HOSTILE]).await.stderr);

    let value = cluster.admin_cli(&["variable", "get", "-i", HOSTILE]).await;
    assert_eq!(value.assert_success(), HOSTILE);
}
