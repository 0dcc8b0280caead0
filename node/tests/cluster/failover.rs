//! Tests of what clients see while voters crash or hang.

use reqwest::{Method, StatusCode};

use crate::fixture::{DevCluster, wait_until};

const POLICY: &str = "
- !host shop
- !variable shop/token
- !permit {role: !host shop, privileges: [read, execute], resource: !variable shop/token}
";
const SECRET: &str = "shop/token";

#[tokio::test]
async fn secrets_are_served_and_written_after_the_leader_is_killed() {
    let cluster = DevCluster::builder().voters(3).followers(1).start().await;
    let admin = cluster.admin().await;
    let keys = admin.load_policy(POLICY).await;
    let shop = admin.login("host/shop", &keys["host/shop"]).await;
    admin.set_secret(SECRET, "before").await;

    let killed = cluster.leader().await;
    killed.kill().await;

    let survivors: Vec<_> = cluster.voters().filter(|node| node.name() != killed.name()).collect();
    for survivor in &survivors {
        assert_eq!(shop.at(survivor).secret(SECRET).await, "before", "{}", survivor.name());
    }
    // At least one of the survivors is a standby and has to forward its write.
    for (writer, reader) in [(survivors[0], survivors[1]), (survivors[1], survivors[0])] {
        admin.at(writer).set_secret(SECRET, writer.name()).await;
        assert_eq!(shop.at(reader).secret(SECRET).await, writer.name());
    }
    admin.at(survivors[0]).set_secret(SECRET, "after").await;
    shop.at(cluster.follower()).wait_for_secret(SECRET, "after").await;

    killed.restart().await;
    assert_eq!(shop.at(killed).secret(SECRET).await, "after");
}

#[tokio::test]
async fn paused_leader_is_replaced_and_serves_no_stale_secret_when_it_resumes() {
    let cluster = DevCluster::builder().voters(3).start().await;
    let admin = cluster.admin().await;
    admin.load_policy(POLICY).await;
    admin.set_secret(SECRET, "before").await;

    let paused = cluster.leader().await;
    paused.pause().await;
    let successor = cluster.leader().await;
    assert_ne!(successor.name(), paused.name());
    admin.at(successor).set_secret(SECRET, "after").await;

    paused.resume();
    assert_eq!(admin.at(paused).secret(SECRET).await, "after");
}

#[tokio::test]
async fn follower_serves_logins_and_secrets_but_no_writes_while_all_voters_are_down() {
    let cluster = DevCluster::builder().voters(3).followers(1).start().await;
    let admin = cluster.admin().await;
    let keys = admin.load_policy(POLICY).await;
    admin.set_secret(SECRET, "replicated").await;
    admin.at(cluster.follower()).wait_for_secret(SECRET, "replicated").await;

    for voter in cluster.voters() {
        voter.kill().await;
    }
    let follower = cluster.follower().client();
    wait_until("the follower notices the outage", async || {
        follower.get("/health").send().await.json()["degraded"] == true
    })
    .await;

    let shop = follower.login("host/shop", &keys["host/shop"]).await;
    assert_eq!(shop.secret(SECRET).await, "replicated");
    let wrong_key = follower.authenticate("host/shop", cluster.admin_key()).send().await;
    wrong_key.assert_status(StatusCode::UNAUTHORIZED);
    let not_permitted = shop.secret_request(Method::GET, "app/db/password").send().await;
    not_permitted.assert_status(StatusCode::NOT_FOUND);

    let admin = follower.login("admin", cluster.admin_key()).await;
    let write = admin.secret_request(Method::POST, SECRET).body("refused").send().await;
    write.assert_status(StatusCode::METHOD_NOT_ALLOWED);
    assert_eq!(shop.secret(SECRET).await, "replicated");
}

#[tokio::test]
async fn first_node_loses_its_vote_when_it_is_removed_from_a_cluster_of_two() {
    let cluster = DevCluster::builder().voters(2).start().await;
    let [first, second] = cluster.nodes() else { panic!("two voters") };
    wait_until("the second node is the only member", async || {
        drop(first.operator_cli(&["cluster", "transfer-leader", second.name()]).await);
        drop(second.operator_cli(&["cluster", "remove", first.name()]).await);
        let status = second.operator_cli(&["cluster", "status", "--output=json"]).await;
        let status: serde_json::Value = serde_json::from_str(status.assert_success()).unwrap();
        status["members"].as_array().unwrap().len() == 1
    })
    .await;
    first.kill().await;
    let admin = second.client().login("admin", cluster.admin_key()).await;
    admin.set_secret("app/db/password", "alone").await;
    assert_eq!(admin.secret("app/db/password").await, "alone");
}
