//! Tests of a passive site, the planned switch, the refusal of unsafe commands, and the witness.

use std::fs;

use conclave_common::exit::Exit;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use crate::fixture::{self, DevCluster, Node, wait_for, wait_until};

const SECRET: &str = "app/db/password";

/// The result of an operator command, or its error.
async fn run(node: &Node, command: &str) -> Result<Value, Value> {
    let arguments: Vec<_> = command.split(' ').chain(["--output=json"]).collect();
    let output = node.operator_cli(&arguments).await;
    serde_json::from_str(&output.stdout).map_err(|_| {
        let last_line = output.stderr.lines().last().unwrap();
        serde_json::from_str::<Value>(last_line).unwrap()["error"].take()
    })
}

/// Repeats the command, because a node of an overloaded machine can be unhealthy for a while.
async fn succeed(node: &Node, command: &str) -> Value {
    wait_for(command, async || run(node, command).await).await
}

/// Asserts that the command never succeeds, and waits for an error that contains `detail`.
async fn expect_refusal(node: &Node, command: &str, exit: Exit, detail: &str) {
    wait_for(command, async || {
        let error = run(node, command).await.unwrap_err();
        let is_expected =
            error["exit"] == exit as u8 && error["message"].as_str().unwrap().contains(detail);
        is_expected.then_some(()).ok_or(error)
    })
    .await;
}

async fn set_cluster_setting(node: &Node, settings: &str) {
    let path = node.path("conclave.toml");
    fs::write(&path, fs::read_to_string(&path).unwrap() + "\n[cluster]\n" + settings).unwrap();
    succeed(node, "config reload").await;
}

/// One field of every voter in `site status`, by site.
fn column(status: &Value, field: &str) -> Value {
    let of_site = |site: &Value| -> Value {
        site["voters"].as_array().unwrap().iter().map(|voter| voter[field].clone()).collect()
    };
    status["sites"].as_array().unwrap().iter().map(of_site).collect()
}

async fn wait_for_column(node: &Node, field: &str, expected: Value) -> Value {
    wait_for(&format!("{field} is {expected}"), async || {
        let status = run(node, "site status").await?;
        if column(&status, field) == expected { Ok(status) } else { Err(status) }
    })
    .await
}

#[tokio::test]
async fn passive_site_serves_and_takes_over_only_when_that_is_safe() {
    let cluster = DevCluster::builder().sites(2).voters(2).followers(1).start().await;
    passive_voter_serves_without_a_vote(&cluster).await;
    mistakes_are_refused(&cluster).await;
    switch_there_and_back_keeps_writes_and_tokens(&cluster).await;
    damaged_passive_site_is_kept_but_not_relied_on(&cluster).await;
}

async fn passive_voter_serves_without_a_vote(cluster: &DevCluster) {
    let (a, b) = cluster.sites();
    let admin = b[0].client().login("admin", cluster.admin_key()).await;
    admin.set_secret(SECRET, "forwarded").await;
    assert_eq!(admin.at(&a[0]).secret(SECRET).await, "forwarded");
    admin.at(&b[1]).wait_for_secret(SECRET, "forwarded").await;
    assert_eq!(b[0].client().get("/health").send().await.json()["role"], "passive");
    wait_for_column(cluster.follower(), "votes", json!([[true, true], [false, false]])).await;
}

async fn mistakes_are_refused(cluster: &DevCluster) {
    let (a, b) = cluster.sites();
    let transfer = format!("cluster transfer-leader {}", b[0].name());
    let seed = "cluster seed --name new --role voter --out new.seed";
    let replace = format!("{seed} --replace {}", b[0].name());
    expect_refusal(&b[0], "site promote", Exit::Refused, "site switch").await;
    expect_refusal(&a[0], "site promote", Exit::Refused, "already active").await;
    b[1].promote_site().await.assert_exit_code(Exit::Refused as i32);
    expect_refusal(cluster.follower(), "site promote", Exit::Refused, "not a voter").await;
    expect_refusal(&a[0], "site switch c", Exit::Refused, "a, b").await;
    expect_refusal(&a[0], &transfer, Exit::Refused, "site switch").await;
    expect_refusal(&a[0], seed, Exit::Refused, "--site").await;
    expect_refusal(&a[0], &replace, Exit::Usage, "--site").await;
}

async fn switch_there_and_back_keeps_writes_and_tokens(cluster: &DevCluster) {
    let (a, b) = cluster.sites();
    let admin = cluster.admin().await;
    succeed(&b[1], "site switch b").await;
    assert_eq!(column(&succeed(&b[1], "site status").await, "votes")[0], json!([false, false]));
    assert_eq!(succeed(&a[0], "site switch b").await, json!({ "active": "b" }));
    admin.at(&a[0]).set_secret(SECRET, "switched").await;

    succeed(&b[0], "site switch a").await;
    wait_for_column(&a[0], "votes", json!([[true, true], [false, false]])).await;
    assert_eq!(admin.at(&a[0]).secret(SECRET).await, "switched");
}

async fn damaged_passive_site_is_kept_but_not_relied_on(cluster: &DevCluster) {
    let (a, b) = cluster.sites();
    succeed(&a[0], "config set cluster.remove_dead_after_s 5 --yes").await;
    b[1].kill().await;
    cluster.follower().kill().await;
    tokio::join!(
        expect_refusal(&a[0], "site switch b", Exit::Refused, b[1].name()),
        expect_refusal(&a[0], "site lease 5", Exit::Refused, b[1].name()),
        expect_refusal(&b[0], "site promote", Exit::Refused, "cluster recover"),
    );
    // The member that has been down for longest would be removed first.
    wait_until("the dead follower is removed", async || {
        let members = succeed(&a[0], "cluster members").await;
        members.as_array().unwrap().iter().all(|one| one["name"] != cluster.follower().name())
    })
    .await;
    let phases = json!([["current", "current"], ["current", "unreachable"]]);
    let status = wait_for_column(&b[0], "phase", phases).await;
    assert_eq!((&status["active"], &status["lease_s"]), (&json!("a"), &json!(0)));
    assert_eq!(status["sites"][1]["position"]["timeline"], 0);
    cluster.admin().await.set_secret(SECRET, "still writable").await;
    for operation in ["name-site", "switch-site", "set-site-lease", "promote-site"] {
        wait_until(operation, async || {
            let output = a[0].operator_cli(&["audit", "query", "--operation", operation]).await;
            output.assert_success().contains("the operator")
        })
        .await;
    }
}

#[tokio::test]
async fn status_reports_an_expired_lease_until_it_is_disabled() {
    let cluster = DevCluster::builder().sites(2).voters(1).followers(1).start().await;
    let (a, b) = cluster.sites();
    a[0].operator_cli(&["site", "lease", "500ms"]).await.assert_exit_code(Exit::Usage as i32);
    assert_eq!(succeed(&a[0], "site lease 3s").await["lease_s"], 3);
    b[0].kill().await;
    let is_suspended =
        async || succeed(cluster.follower(), "site status").await["writes_suspended"] == true;
    wait_until("writes are suspended", &is_suspended).await;
    succeed(&a[0], "site lease 0").await;
    assert!(!is_suspended().await);
    cluster.admin().await.set_secret(SECRET, "resumed").await;
}

#[tokio::test]
async fn passive_voter_refuses_writes_once_the_active_site_is_lost() {
    let cluster = DevCluster::builder().sites(2).voters(1).start().await;
    let (a, b) = cluster.sites();
    let admin = b[0].client().login("admin", cluster.admin_key()).await;
    admin.set_secret(SECRET, "kept").await;
    admin.wait_for_secret(SECRET, "kept").await;
    a[0].kill().await;
    let writes = async || admin.get("/health").send().await.json()["writes"].take();
    wait_until("the health shows the refusal", async || writes().await["ok"] == false).await;
    let response =
        admin.secret_request(Method::POST, SECRET).body("refused").send_once().await.unwrap();
    response.assert_status(StatusCode::SERVICE_UNAVAILABLE);
    let reason = response.header("x-conclave-reason");
    assert_eq!(writes().await["message"], reason);
    assert_eq!(response.json()["error"]["message"], reason);
    let set = cluster.admin_command(&admin, &["secret", "set", SECRET, "-v", "refused"]);
    let operate = b[0].operator_cli(&["site", "lease", "0"]);
    for output in <[_; 2]>::from(tokio::join!(fixture::run(set), operate)) {
        output.assert_exit_code(Exit::Unavailable as i32);
        assert!(output.stderr.contains(reason), "{}", output.stderr);
    }
    assert_eq!(admin.secret(SECRET).await, "kept");
}

#[tokio::test]
async fn witness_passes_the_leadership_on_and_completes_a_majority() {
    let cluster = DevCluster::builder().voters(3).start().await;
    let witness = &cluster.nodes()[2];
    let other_leader = async || {
        let leader = cluster.leader().await;
        if leader.name() == witness.name() { Err("the witness leads") } else { Ok(leader) }
    };
    expect_refusal(witness, "site status", Exit::NotFound, "site name").await;
    succeed(witness, &format!("cluster transfer-leader {}", witness.name())).await;
    set_cluster_setting(witness, "leads = false").await;
    let leader = wait_for("another voter leads", &other_leader).await;
    let admin = cluster.admin().await.at(witness);
    admin.set_secret(SECRET, "before").await;

    leader.kill().await;
    assert_eq!(admin.secret(SECRET).await, "before");
    succeed(witness, &format!("cluster transfer-leader {}", witness.name())).await;
    wait_for("the remaining voter leads", &other_leader).await;
    admin.set_secret(SECRET, "after").await;
}

#[tokio::test]
async fn removed_site_is_fenced_and_reported_after_all_keys_were_rotated() {
    let cluster = DevCluster::builder().sites(2).voters(1).start().await;
    let (a, b) = cluster.sites();
    let old_admin = a[0].client().login("admin", cluster.admin_key()).await;
    old_admin.set_secret(SECRET, "old").await;
    b[0].client().login("admin", cluster.admin_key()).await.wait_for_secret(SECRET, "old").await;
    a[0].kill().await;
    let promote = async || serde_json::from_str::<Value>(&b[0].promote_site().await.stdout);
    wait_for("the site is promoted", promote).await;
    remove_with_confirmation(&b[0], &a[0]).await;
    succeed(&b[0], "keys rotate-all --yes").await;

    a[0].enable();
    wait_until("the old voter knows of its removal", async || has_problem(&a[0], "removed").await)
        .await;
    let response = old_admin.secret_request(Method::GET, SECRET).send_once().await.unwrap();
    response.assert_status(StatusCode::SERVICE_UNAVAILABLE);
    wait_until("it is reported", async || has_problem(&b[0], "old-timeline-node").await).await;
    a[0].kill().await;
    wait_until("the report ends", async || !has_problem(&b[0], "old-timeline-node").await).await;
}

async fn has_problem(node: &Node, code: &str) -> bool {
    let status = succeed(node, "cluster status").await;
    let problems = status["health"]["problems"].as_array().unwrap();
    problems.iter().any(|one| one["code"] == code && one["severity"] == "critical")
}

async fn remove_with_confirmation(at: &Node, last_voter: &Node) {
    let remove = format!("cluster remove {}", last_voter.name());
    expect_refusal(at, &remove, Exit::Usage, "--confirm").await;
    let status = succeed(at, "cluster status").await;
    succeed(at, &format!("{remove} --confirm {}", status["cluster_id"].as_str().unwrap())).await;
}

#[tokio::test]
async fn old_site_is_reported_although_each_site_has_removed_the_other() {
    let cluster = DevCluster::builder().sites(2).voters(1).start().await;
    let ([a], [b]) = cluster.sites() else { panic!("each site has one voter") };
    a.client().login("admin", cluster.admin_key()).await.set_secret(SECRET, "old").await;
    b.client().login("admin", cluster.admin_key()).await.wait_for_secret(SECRET, "old").await;
    b.kill().await;
    remove_with_confirmation(a, b).await;
    a.kill().await;
    b.enable();
    let promote = async || serde_json::from_str::<Value>(&b.promote_site().await.stdout);
    wait_for("the site is promoted", promote).await;
    remove_with_confirmation(b, a).await;
    b.kill().await;
    b.restart().await;

    a.enable();
    wait_until("it is reported", async || has_problem(b, "old-timeline-node").await).await;
    a.kill().await;
    wait_until("the report ends", async || !has_problem(b, "old-timeline-node").await).await;
}

#[tokio::test]
async fn rotation_of_all_keys_removes_the_last_voter_of_a_site_with_its_own_confirmation() {
    let cluster = DevCluster::builder().sites(2).voters(1).start().await;
    let ([a], [b]) = cluster.sites() else { panic!("each site has one voter") };
    b.kill().await;
    expect_refusal(a, &format!("cluster remove {}", b.name()), Exit::Usage, "--confirm").await;
    let rotate = ["keys", "rotate-all", "--remove", b.name()];
    a.operator_cli(&rotate).await.assert_exit_code(Exit::Usage as i32);
    a.operator_cli(&[&rotate[..], &["--yes", "--no-wait"]].concat()).await.assert_success();
    let members = succeed(a, "cluster members").await;
    assert!(members.as_array().unwrap().iter().all(|one| one["name"] != b.name()), "{members}");
}

#[tokio::test]
async fn sweep_of_all_users_is_refused_while_the_passive_site_may_have_been_promoted() {
    let cluster = DevCluster::builder().sites(2).voters(1).start().await;
    let ([a], [b]) = cluster.sites() else { panic!("each site has one voter") };
    let admin = a.client().login("admin", cluster.admin_key()).await;
    admin
        .load_policy("- !policy {id: conjur/issuers/shop, annotations: {issuer/type: postgresql, issuer/roles: r}}")
        .await;
    let is_refused = async |all: bool| {
        let path = format!("/lease-issuers/{}/shop/sweep?all={all}", fixture::ACCOUNT);
        admin.post(&path).send_once().await.unwrap().text().contains("passive site")
    };
    b.kill().await;
    wait_until("the sweep is refused", async || is_refused(true).await).await;
    assert!(!is_refused(false).await);
    b.enable();
    wait_until("the sweep is attempted", async || !is_refused(true).await).await;
}
