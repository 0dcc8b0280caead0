//! Tests of the settings that the cluster stores, and of members whose files disagree.

use conclave_common::exit::Exit;
use reqwest::StatusCode;
use serde_json::{Value, json};

use crate::fixture::{DevCluster, Node, Output, wait_for, wait_until};

const SECRET: &str = "app/db/password";

async fn cli(node: &Node, line: &str) -> Output {
    node.operator_cli(&line.split(' ').collect::<Vec<_>>()).await
}

async fn wait_for_setting(node: &Node, key: &str, expected: [&str; 2]) {
    wait_for(&format!("{key} is {expected:?} on {}", node.name()), async || {
        let shown = cli(node, &format!("config show {key} --output=json")).await;
        let shown: Value = serde_json::from_str(&shown.stdout).unwrap_or_default();
        let setting = &shown["settings"][0];
        (json!([setting["value"], setting["source"]]) == json!(expected))
            .then_some(())
            .ok_or(shown.clone())
    })
    .await;
}

async fn wait_for_warning(node: &Node, is_expected: bool) {
    wait_for("the warning about the files is as expected", async || {
        let status = cli(node, "cluster status --output=json").await.stdout;
        (!status.is_empty() && status.contains("settings-differ") == is_expected)
            .then_some(())
            .ok_or(status)
    })
    .await;
}

async fn versions_in_history(node: &Node) -> usize {
    cli(node, "history --event secret-version-added --output=json")
        .await
        .assert_success()
        .lines()
        .count()
}

#[tokio::test]
async fn stored_setting_overrides_the_files_of_all_members_until_it_is_unset() {
    let cluster = DevCluster::builder().followers(1).start().await;
    let (voter, follower) = (&cluster.nodes()[0], cluster.follower());
    let console = || follower.client().get("/ui/");
    follower.reload_with("[console]\n", "enabled = true").await;
    cli(voter, "config set console.enabled false").await.assert_success();
    console().wait_for_status(StatusCode::NOT_FOUND).await;
    wait_for_setting(follower, "console.enabled", ["false", "stored"]).await;
    wait_for_warning(voter, true).await;

    follower.kill().await;
    follower.restart().await;
    console().send().await.assert_status(StatusCode::NOT_FOUND);
    cli(voter, "config unset console.enabled").await.assert_success();
    console().wait_for_status(StatusCode::OK).await;
    wait_for_setting(follower, "console.enabled", ["true", "file"]).await;
    wait_for_warning(voter, false).await;
    for event in ["setting-stored", "setting-removed"] {
        assert!(
            cli(voter, &format!("history --event {event}"))
                .await
                .assert_success()
                .contains("console.enabled")
        );
    }

    bad_values_change_nothing(&cluster).await;
    file_is_applied_in_one_step(&cluster).await;
    let plan = cli(voter, "config set history.retention_days 1 --dry-run").await;
    assert!(plan.stderr.contains("history.undo_days = 1"), "{}", plan.stderr);
    other_accounts_stay_hidden(&cluster).await;
    listed_authenticator_is_not_reported_as_disabled(&cluster).await;
}

async fn listed_authenticator_is_not_reported_as_disabled(cluster: &DevCluster) {
    cluster.admin().await.load_policy("- !webservice conjur/authn-jwt/ci").await;
    let disable = ["authenticator", "disable", "authn-jwt/ci"];
    cluster.admin_cli(&disable).await.assert_success();
    cli(&cluster.nodes()[0], "config set api.authenticators authn-jwt/ci").await.assert_success();
    cluster.admin_cli(&disable).await.assert_exit_code(Exit::Refused as i32);
}

async fn other_accounts_stay_hidden(cluster: &DevCluster) {
    for line in [
        "account create hidden",
        "config set api.cluster_accounts dev",
        "config set vault.account hidden",
    ] {
        cli(&cluster.nodes()[0], line).await.assert_success();
    }
    cluster.admin().await.load_policy("- !webservice conjur/cluster").await;
    let shown = cluster.admin_cli(&["config", "show", "--all"]).await;
    let shown = shown.assert_success();
    assert!(
        shown.contains("vault.token_ttl") && !shown.contains("hidden") && !shown.contains("node."),
        "{shown}"
    );
}

async fn bad_values_change_nothing(cluster: &DevCluster) {
    for (key, value) in [
        ("history.retention_days", "0"),
        ("history.retention_days", "soon"),
        ("history.retention_days", "none"),
        ("history.undo_days", "91"),
        ("audit.archive", "true"),
        ("api.authenticators", "authn,what"),
        ("api.operator_accounts", "dev"),
        ("audit.retention", "5"),
        ("tls.names", "localhost,lb.test:443"),
    ] {
        let output = cli(&cluster.nodes()[0], &format!("config set {key} {value} --yes")).await;
        output.assert_exit_code(Exit::Configuration as i32);
        assert!(output.stderr.contains(key), "{}", output.stderr);
    }
    assert!(
        !cli(&cluster.nodes()[0], "config show --output=json")
            .await
            .assert_success()
            .contains("\"stored\"")
    );
}

async fn file_is_applied_in_one_step(cluster: &DevCluster) {
    let voter = &cluster.nodes()[0];
    cli(voter, "config set vault.token_ttl 60").await.assert_success();
    let text = "[node]\nname = 'x'\n[history]\nretention_days = 200\nundo_days = 100\n";
    let invalid = cluster.write("invalid.toml", format!("{text}entries_max = 0\n"));
    cli(voter, &format!("config apply {invalid}"))
        .await
        .assert_exit_code(Exit::Configuration as i32);
    let file = cluster.write("settings.toml", text);
    cli(voter, &format!("config apply {file} --prune --dry-run")).await.assert_success();
    wait_for_setting(voter, "history.undo_days", ["7", "default"]).await;
    cli(voter, &format!("config apply {file} --prune")).await.assert_success();
    wait_for_setting(cluster.follower(), "history.undo_days", ["100", "stored"]).await;
    wait_for_setting(cluster.follower(), "vault.token_ttl", ["3600", "default"]).await;
    // The defaults keep less.
    cli(voter, "config unset history.undo_days").await.assert_exit_code(Exit::Usage as i32);
    cli(voter, "config unset history.undo_days --yes").await.assert_success();
}

#[tokio::test]
async fn election_deletes_nothing_that_the_file_of_another_voter_keeps() {
    let cluster = DevCluster::builder().voters(3).start().await;
    let [careful, careless, other] = cluster.nodes() else { unreachable!() };
    let admin = cluster.admin().await;
    for number in 0..40 {
        admin.set_secret(SECRET, &number.to_string()).await;
    }
    careful.reload_with("[history]\n", "entries_max = 20").await;
    careless.reload_with("[history]\n", "entries_max = 1\nundo_days = 0").await;
    wait_for_warning(other, true).await;
    for node in [careless, other] {
        wait_until("the log has the file of the careful voter", async || {
            cli(node, "config show history.entries_max").await.stderr.contains("n1 has 20")
        })
        .await;
    }
    careful.kill().await;
    wait_until("the careless voter leads", async || {
        drop(cli(other, "cluster transfer-leader n2").await);
        cluster.leader().await.name() == "n2"
    })
    .await;
    assert!(versions_in_history(careless).await >= 40);

    other.reload_with("[history]\n", "entries_max = 1").await;
    wait_for_setting(careless, "history.entries_max", ["20", "member"]).await;
    wait_for_setting(careless, "history.undo_days", ["7", "member"]).await;
    wait_until("the history is shortened", async || {
        // A reload starts the hourly deletion.
        cli(cluster.leader().await, "config reload").await.assert_success();
        versions_in_history(careless).await <= 20
    })
    .await;
    assert!(versions_in_history(careless).await > 10);

    let refused = cli(careless, "config set history.entries_max 2").await;
    refused.assert_exit_code(Exit::Usage as i32);
    assert!(refused.stderr.contains("history entries are deleted"), "{}", refused.stderr);
    cli(careless, "config set history.entries_max 2 --yes").await.assert_success();
    wait_until("the stored value applies", async || versions_in_history(careless).await <= 2).await;
}
