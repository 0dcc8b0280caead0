//! Tests of the lease job that need no database. Those with real servers are in `tests/delivery`.

use reqwest::{Method, StatusCode};
use serde_json::Value;

use crate::fixture::{ACCOUNT, DevCluster, wait_for, wait_until};

const ISSUER: &str = "
- !policy
  id: conjur/issuers/shop
  annotations: {issuer/type: postgresql, issuer/roles: shop_rw}
  body: [!variable url, !variable username, !variable password]";
const VARIABLE: &str = "
- !variable
  id: data/dynamic/database/shop
  annotations: {dynamic/issuer: shop, dynamic/role: shop_rw}";

#[tokio::test]
async fn unconfigured_issuer_fails_requests_and_is_reported_by_every_member_until_it_is_deleted() {
    let cluster = DevCluster::builder().followers(1).start().await;
    let (admin, follower) = (cluster.admin().await, cluster.follower());
    let expect = async |what, holds: fn(&Value) -> bool| {
        wait_for(what, async || {
            let output = follower.operator_cli(&["cluster", "status", "--output", "json"]).await;
            let status: Value = serde_json::from_str(output.assert_success()).unwrap();
            holds(&status).then_some(()).ok_or(status)
        })
        .await;
    };
    admin.load_policy(ISSUER).await;
    admin.load_policy(VARIABLE).await;
    expect("an unused issuer", |status| status["issuers"][0]["failing"] == false).await;

    let read = admin.secret_request(Method::GET, "data/dynamic/database/shop");
    read.wait_for_status(StatusCode::UNPROCESSABLE_ENTITY).await;
    expect("a failing issuer", |status| {
        status["issuers"][0]["failing"] == true
            && status["health"]["problems"][0]["code"] == "issuer-failing"
    })
    .await;
    wait_until("the text has the error", async || {
        follower.operator_cli(&["cluster", "status"]).await.stdout.contains("not configured")
    })
    .await;
    let query = ["audit", "query", "--operation", "create-user", "--result", "failure"];
    assert!(cluster.leader().await.operator_cli(&query).await.assert_success().contains("cv_"));

    // The deletion succeeds once the job has removed the failed lease.
    let deletion = "- !delete {record: !variable data/dynamic/database/shop}\n- !delete {record: !policy conjur/issuers/shop}";
    let load = admin.request(Method::PATCH, &format!("/policies/{ACCOUNT}/policy/root"));
    load.body(deletion).wait_for_status(StatusCode::CREATED).await;
    expect("no issuer", |status| {
        status["issuers"][0].is_null() && status["health"]["status"] == "healthy"
    })
    .await;
}

#[tokio::test]
async fn issuer_status_is_available_during_leadership_transfers() {
    let cluster = DevCluster::builder().voters(3).start().await;
    let (admin, path) = (cluster.admin().await, format!("/lease-issuers/{ACCOUNT}"));
    admin.load_policy(ISSUER).await;
    admin.get(&path).wait_for_status(StatusCode::OK).await;
    let transfers = async {
        for node in cluster.nodes().iter().cycle().take(6) {
            wait_until("the leadership has moved", async || {
                let transfer = ["cluster", "transfer-leader", node.name(), "--output=json"];
                !node.operator_cli(&transfer).await.stdout.is_empty()
            })
            .await;
        }
    };
    let requests = async {
        loop {
            admin.get(&path).send_once().await.unwrap().assert_status(StatusCode::OK);
        }
    };
    tokio::select! {
        () = transfers => {}
        () = requests => {}
    }
}
