//! Tests of `review`, and of what `access` and `check` say about disabled roles and mapped groups.

use serde_json::{Value, json};

use crate::fixture::{ACCOUNT, DevCluster, Output, wait_until};

const POLICY: &str = "
- &secrets [!variable read, !variable unread]
- [!host web, !user leaver, !group conjur/authn-oidc/idp/groups/ops]
- !permit {role: !host web, privilege: execute, resources: *secrets}
- !permit {role: [!user leaver, !group conjur/authn-oidc/idp/groups/ops], privilege: update, resource: !variable read}
";

async fn admin(cluster: &DevCluster, line: &str) -> Output {
    cluster.admin_cli(&line.split(' ').collect::<Vec<_>>()).await
}

/// A review of the last seconds.
async fn review(cluster: &DevCluster, seconds: u64) -> Value {
    let output = admin(cluster, &format!("review --unused-for {seconds}s --format json")).await;
    serde_json::from_str(output.assert_success()).unwrap()
}

fn host_in(review: &Value) -> Value {
    let mut roles = review["roles"].as_array().unwrap().iter();
    roles.find(|one| one["role"] == format!("{ACCOUNT}:host:web")).unwrap().clone()
}

fn resources(permits: &Value) -> Vec<&str> {
    let ids = permits.as_array().unwrap().iter().map(|permit| permit["resource"].as_str().unwrap());
    ids.map(|id| id.rsplit(':').next().unwrap()).collect()
}

#[tokio::test]
async fn review_counts_reads_at_a_follower_and_reports_unknown_while_it_is_unreachable() {
    let cluster = DevCluster::builder().voters(1).followers(1).start().await;
    let owner = cluster.admin().await;
    let keys = owner.load_policy(POLICY).await;
    owner.set_secret("read", "value").await;
    let web = owner.login("host/web", &keys["host/web"]).await.at(cluster.follower());
    web.wait_for_secret("read", "value").await;
    wait_until("the period is shorter than the life of the host", async || {
        web.secret("read").await;
        let host = host_in(&review(&cluster, 3).await);
        resources(&host["unused_permits"]) == ["unread"] && host["unknown_permits"] == json!([])
    })
    .await;
    let table = admin(&cluster, "review").await;
    assert!(table.assert_success().contains("unknown (too recent)"), "{}", table.stdout);
    for invalid in
        ["review --unused-for 0s", "review --unused-for 90", "--output json review --format csv"]
    {
        admin(&cluster, invalid).await.assert_exit_code(2);
    }

    admin(&cluster, "user offboard leaver --check").await.assert_success();
    let access = admin(&cluster, "access read update").await;
    assert!(!access.assert_success().contains("disabled"), "a pipe gets the same table as before");
    for named in ["cannot log in: user:leaver.", "group:conjur/authn-oidc/idp/groups/ops"] {
        assert!(access.stderr.contains(named), "{}", access.stderr);
    }
    for (secret, is_mapped) in [("read", true), ("unread", false)] {
        let check = admin(&cluster, &format!("check variable:{secret} update -r web")).await;
        assert_eq!(
            (check.stdout.trim(), check.stderr.contains("groups/ops")),
            ("false", is_mapped)
        );
    }

    cluster.follower().kill().await;
    let without = review(&cluster, 1).await;
    let host = host_in(&without);
    assert_eq!((&without["late_members"], &host["unused_permits"]), (&json!(1), &json!([])));
    assert_eq!(resources(&host["unknown_permits"]), ["read", "unread"]);
    admin(&cluster, "user offboard leaver --dry-run --check").await.assert_exit_code(1);

    let remove = ["cluster", "remove", cluster.follower().name()];
    cluster.leader().await.operator_cli(&remove).await.assert_success();
    let removed = review(&cluster, 3600).await;
    assert_eq!(removed["late_members"], 0);
    assert!(removed["complete_since"].as_str() > without["since"].as_str(), "{removed}");
}
