//! Tests of `cluster status` and its verdict, from every kind of node and over HTTPS.

use std::sync::atomic::Ordering;

use conclave_toolbox::relay::{Link, Relay};
use reqwest::{Method, StatusCode};
use serde_json::Value;

use crate::fixture::{ACCOUNT, DevCluster, Node, Output, conclave, run, wait_for, wait_until};

const CHECK: [&str; 5] = ["cluster", "status", "--check", "--output", "json"];

async fn check_over_https(cluster: &DevCluster, node: &Node) -> Output {
    let mut command = conclave(&cluster.path(""));
    command.args(CHECK).env("CONJUR_CERT_FILE", cluster.path("root.pem"));
    command.env("CONJUR_APPLIANCE_URL", node.client().url()).env("CONJUR_ACCOUNT", ACCOUNT);
    command.env("CONJUR_AUTHN_LOGIN", "admin").env("CONJUR_AUTHN_API_KEY", cluster.admin_key());
    run(command).await
}

/// Waits for exactly these problems and the version of every reachable member, and returns the members.
async fn expect(check: impl AsyncFn() -> Output, exit_code: i32, codes: &[&str]) -> Vec<Value> {
    wait_for(&format!("the problems are {codes:?}"), async || {
        let output = check().await;
        let status: Value =
            serde_json::from_str(&output.stdout).map_err(|_| output.stderr.clone())?;
        let problems = status["health"]["problems"].as_array().unwrap();
        let found: Vec<_> = problems.iter().map(|one| one["code"].as_str().unwrap()).collect();
        let members = status["members"].as_array().unwrap();
        let mut reachable = members.iter().filter(|one| one["reachable"] == true);
        if found != codes || reachable.any(|one| one["seen"]["version"] != status["version"]) {
            return Err(status.to_string());
        }
        output.assert_exit_code(exit_code);
        Ok(members.clone())
    })
    .await
}

#[tokio::test]
async fn every_node_reports_dead_members_and_the_loss_of_the_leader() {
    let cluster = DevCluster::builder().voters(3).followers(1).start().await;
    for node in cluster.nodes() {
        let members = expect(async || node.operator_cli(&CHECK).await, 0, &[]).await;
        assert_eq!(members.iter().filter(|one| one["reachable"] == true).count(), 4);
        assert!(members.iter().all(|one| one["lag"].is_u64()), "{members:?}");
    }
    let voters: Vec<_> = cluster.voters().collect();
    let survivors = [voters[2], cluster.follower()];

    voters[0].kill().await;
    for node in survivors {
        let members =
            expect(async || check_over_https(&cluster, node).await, 9, &["member-down"]).await;
        assert_eq!(members[0]["reachable"], false);
        let series = format!(
            "\nconclave_problem{{code=\"member-down\",severity=\"warning\",member=\"{}\"}} 1\n",
            voters[0].name()
        );
        let metrics = async || node.client().get("/metrics").send().await.text().contains(&series);
        crate::fixture::wait_until("the problem is exported", metrics).await;
    }

    voters[1].kill().await;
    for node in survivors {
        let codes = ["no-leader", "member-down", "member-down"];
        expect(async || check_over_https(&cluster, node).await, 10, &codes).await;
        let output = node.operator_cli(&["cluster", "status"]).await;
        assert_eq!(output.assert_success().matches("silent").count(), 2);
    }
}

#[tokio::test]
async fn second_start_on_a_data_directory_is_no_fault_of_its_member() {
    let cluster = DevCluster::builder().followers(1).start().await;
    let leader = cluster.leader().await;
    expect(async || leader.operator_cli(&CHECK).await, 0, &[]).await;
    cluster.follower().operator_cli(&["server"]).await.assert_exit_code(70);
    let status = leader.operator_cli(&CHECK).await.stdout;
    assert!(status.contains("problems") && !status.contains("member-stopped"), "{status}");
}

#[tokio::test]
async fn follower_behind_a_congested_link_is_reported_as_stale() {
    let cluster = DevCluster::builder().followers(1).start().await;
    let (leader, follower, admin) =
        (cluster.leader().await, cluster.follower(), cluster.admin().await);
    let config = std::fs::read_to_string(follower.path("conclave.toml")).unwrap();
    let address = config.split_once("[peer]").unwrap().1.split('"').nth(1).unwrap();
    let link = Link { rate: 100_000, ..Link::distant(20, 0) };
    let relay = Relay::start(([127, 0, 0, 1], 0).into(), address.parse().unwrap(), move |_| link)
        .await
        .unwrap();
    follower.restart_with("[peer]\n", &format!("advertise = '{}'", relay.address)).await;
    wait_until("the leader uses the link", async || relay.sent.load(Ordering::Relaxed) > 0).await;
    admin.load_policy("- !variable large").await;
    expect(async || leader.operator_cli(&CHECK).await, 0, &[]).await;

    // The link needs about a minute for these.
    for letter in 'a'..='z' {
        admin.set_secret("large", &letter.to_string().repeat(200_000)).await;
    }
    expect(async || leader.operator_cli(&CHECK).await, 9, &["member-stale"]).await;
}

#[tokio::test]
async fn passive_site_is_healthy_until_it_is_stopped_and_again_after_its_return() {
    let cluster = DevCluster::builder().sites(2).start().await;
    let [active, passive] = cluster.nodes() else { panic!("each site has one voter") };
    for (node, is_fallback) in [(active, false), (passive, true)] {
        expect(async || node.operator_cli(&CHECK).await, 0, &[]).await;
        let ready = node.client().get("/health/ready").send().await;
        ready.assert_status(StatusCode::OK);
        assert_eq!(ready.headers.contains_key("x-conclave-fallback"), is_fallback);
    }
    let haproxy = active.operator_cli(&["cluster", "haproxy"]).await;
    assert_eq!(haproxy.assert_success().matches("    server b1 ").count(), 3);
    let view = cluster.admin().await.get("/cluster").send().await.json();
    assert_eq!([&view["active_site"], &view["members"][1]["role"]], ["a", "passive"]);

    active.operator_cli(&["site", "lease", "3"]).await.assert_success();
    let outage_file = cluster.write("b.down", "");
    let codes = ["writes-suspended", "member-down", "passive-site-down"];
    expect(async || active.operator_cli(&CHECK).await, 10, &codes).await;
    let metrics = active.client().get("/metrics").send().await;
    assert!(metrics.text().contains("\nconclave_site_writes_suspended 1\n"), "{metrics:?}");

    std::fs::remove_file(outage_file).unwrap();
    expect(async || passive.operator_cli(&CHECK).await, 0, &[]).await;
}

#[tokio::test]
async fn removal_while_down_and_unfinished_key_rotation_are_reported() {
    let cluster = DevCluster::builder().followers(2).start().await;
    let (leader, follower) = (cluster.leader().await, cluster.follower());
    let admin = cluster.admin().await;
    follower.kill().await;
    leader.operator_cli(&["cluster", "remove", follower.name()]).await.assert_success();
    follower.restart().await;
    expect(async || follower.operator_cli(&CHECK).await, 10, &["removed"]).await;
    let read = admin.at(follower).secret_request(Method::GET, "app/db/password");
    read.send_once().await.unwrap().assert_status(StatusCode::SERVICE_UNAVAILABLE);

    cluster.nodes()[2].kill().await;
    leader.operator_cli(&["keys", "rotate-all", "--yes", "--no-wait"]).await.assert_success();
    let codes = ["member-down", "key-rotation-unfinished", "exposed-secrets"];
    expect(async || leader.operator_cli(&CHECK).await, 9, &codes).await;
}
