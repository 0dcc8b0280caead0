//! Tests of what a node reports, and what it still serves, once it has lost its cluster.

use reqwest::{Method, StatusCode};
use serde_json::Value;

use crate::fixture::{Client, DevCluster, Node, wait_until};

const SECRET: &str = "app/db/password";

async fn status(node: &Node) -> Value {
    let output = node.operator_cli(&["cluster", "status", "--output", "json"]).await;
    serde_json::from_str(output.assert_success()).unwrap()
}

async fn wait_for_readiness(node: &Node, status: StatusCode) {
    node.client().get("/health/ready").wait_for_status(status).await;
}

#[tokio::test]
async fn standby_that_is_cut_off_is_not_ready_until_the_others_return() {
    let cluster = DevCluster::builder().voters(3).start().await;
    let leader = cluster.leader().await;
    let standby = cluster.voters().find(|node| node.name() != leader.name()).unwrap();
    let others: Vec<_> = cluster.voters().filter(|node| node.name() != standby.name()).collect();
    wait_for_readiness(standby, StatusCode::OK).await;

    for node in &others {
        node.pause().await;
    }
    wait_for_readiness(standby, StatusCode::SERVICE_UNAVAILABLE).await;
    let health = standby.client().get("/health").send().await;
    assert_eq!(health.assert_status(StatusCode::BAD_GATEWAY).json()["degraded"], true);
    wait_until("the standby names no leader", async || status(standby).await["leader"].is_null())
        .await;

    for node in &others {
        node.resume();
    }
    wait_for_readiness(standby, StatusCode::OK).await;
}

async fn assert_reports_its_removal(node: &Node, admin: &Client) {
    wait_until("the node reports its removal", async || status(node).await["part"] == "removed")
        .await;
    let read = admin.at(node).secret_request(Method::GET, SECRET);
    let read = read.header("x-conclave-consistency", "local");
    for request in [read, node.client().get("/health/ready")] {
        request.send_once().await.unwrap().assert_status(StatusCode::SERVICE_UNAVAILABLE);
    }
}

#[tokio::test]
async fn removed_members_stop_serving_also_after_a_restart() {
    let cluster = DevCluster::builder().voters(3).followers(1).start().await;
    let admin = cluster.admin().await;
    admin.set_secret(SECRET, "value").await;
    let leader = cluster.leader().await;
    let standby = cluster.voters().find(|node| node.name() != leader.name()).unwrap();
    let removed = [cluster.follower(), standby];

    for node in removed {
        admin.at(node).wait_for_secret(SECRET, "value").await;
        leader.operator_cli(&["cluster", "remove", node.name()]).await.assert_success();
        assert_reports_its_removal(node, &admin).await;
        node.kill().await;
    }
    for node in removed {
        node.restart().await;
        assert_reports_its_removal(node, &admin).await;
    }
    assert_eq!(admin.at(leader).secret(SECRET).await, "value");
}
