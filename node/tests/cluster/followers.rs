//! Tests of a follower that restarts while the voters are down. The simulation covers power cuts and clocks.

use std::fs;

use reqwest::{Method, StatusCode};

use crate::fixture::{Client, DevCluster, Node, wait_for, wait_until};

const SECRET: &str = "app/db/password";
const MARK: &str = "data/last-sync";

async fn start() -> (DevCluster, Client) {
    let cluster = DevCluster::builder().followers(1).start().await;
    let (admin, follower) = (cluster.admin().await, cluster.follower());
    wait_until("the follower saves its mark", async || follower.path(MARK).exists()).await;
    admin.set_secret(SECRET, "value").await;
    let client = admin.at(follower);
    client.wait_for_secret(SECRET, "value").await;
    (cluster, client)
}

async fn restart_alone(cluster: &DevCluster) -> &Node {
    cluster.follower().kill().await;
    cluster.leader().await.kill().await;
    cluster.follower().restart().await;
    cluster.follower()
}

async fn assert_serves_nothing(client: &Client) {
    let read = client.secret_request(Method::GET, SECRET);
    for request in [read, client.get("/health/ready")] {
        let response = wait_for("the node responds", async || request.send_once().await).await;
        response.assert_status(StatusCode::SERVICE_UNAVAILABLE);
    }
}

#[tokio::test]
async fn killed_follower_serves_without_voters_but_not_from_restored_files() {
    let (cluster, _) = start().await;
    let follower = restart_alone(&cluster).await;
    follower.client().get("/health/ready").wait_for_status(StatusCode::OK).await;
    let client = follower.client().login("admin", cluster.admin_key()).await;
    assert_eq!(client.secret(SECRET).await, "value");

    follower.kill().await;
    fs::copy(follower.path(MARK), cluster.path("copy")).unwrap();
    fs::rename(cluster.path("copy"), follower.path(MARK)).unwrap();
    follower.restart().await;
    assert_serves_nothing(&client).await;
}

#[tokio::test]
async fn removed_follower_does_not_serve_without_voters() {
    let (cluster, client) = start().await;
    let remove = ["cluster", "remove", cluster.follower().name()];
    cluster.leader().await.operator_cli(&remove).await.assert_success();
    wait_until("the mark is deleted", async || !cluster.follower().path(MARK).exists()).await;
    restart_alone(&cluster).await;
    assert_serves_nothing(&client).await;
}
