//! Tests of temporary access when nodes fail, and of its page in the manual.

use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use crate::fixture::{ACCOUNT, Client, DevCluster, wait_for, wait_until};
use crate::manual::run_examples;

const POLICY: &str = "
- [!user eng, !user ann, !user ben, !variable key]
- !group {id: prod, annotations: {access/max-ttl: PT4H}}
- !permit {role: !user eng, privilege: request, resource: !group prod}
- !permit {roles: [!user ann, !user ben], privilege: approve, resource: !group prod}
- !permit {role: !group prod, privileges: [read, execute], resource: !variable key}
";

/// Returns `eng`, `ann` and `ben`, and the path of a request by the first.
async fn request(cluster: &DevCluster, ttl: u32) -> ([Client; 3], String) {
    let admin = cluster.admin().await;
    let keys = admin.load_policy(POLICY).await;
    admin.set_secret("key", "value").await;
    let log_in = async |name: &str| admin.login(name, &keys[name]).await;
    let users = [log_in("eng").await, log_in("ann").await, log_in("ben").await];
    let (path, body) =
        (format!("/requests/{ACCOUNT}"), json!({ "group": "prod", "ttl": ttl, "reason": "x" }));
    let created =
        users[0].post(&path).json(&body).send().await.assert_status(StatusCode::CREATED).json();
    (users, format!("{path}/{}", created["id"].as_str().unwrap()))
}

#[tokio::test]
async fn examples_of_the_manual_have_the_stated_effects() {
    let cluster = DevCluster::start().await;
    run_examples(
        &cluster,
        cluster.nodes()[0].name(),
        concat!(
            include_str!("../../docs/access/temporary-access.md"),
            include_str!("../../docs/access/temporary-access-reference.md")
        ),
    )
    .await;
}

#[tokio::test]
async fn follower_without_voters_enforces_the_expiry_also_after_a_restart() {
    let cluster = DevCluster::builder().followers(1).start().await;
    let (follower, voter) = (cluster.follower(), cluster.leader().await);
    wait_until("the follower saves its mark", async || follower.path("data/last-sync").exists())
        .await;
    let ([eng, ann, _], request) = request(&cluster, 15).await;
    ann.post(&format!("{request}/approve")).send().await.assert_status(StatusCode::OK);
    let eng = eng.at(follower);
    eng.wait_for_secret("key", "value").await;
    voter.kill().await;
    // The follower's own clock dates the request, so an answer of 200 after it says `expired` would be late.
    wait_until("the membership expires", async || {
        eng.get(&request).send().await.json()["status"] == "expired"
    })
    .await;
    let read = eng.secret_request(Method::GET, "key");
    read.send().await.assert_status(StatusCode::NOT_FOUND);
    follower.kill().await;
    follower.restart().await;
    follower.client().get("/health/ready").wait_for_status(StatusCode::OK).await;
    wait_for("the node responds", async || read.send_once().await)
        .await
        .assert_status(StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn simultaneous_last_approvals_give_one_membership_although_the_leader_is_killed() {
    let cluster = DevCluster::builder().voters(3).start().await;
    let ([eng, ann, ben], request) = request(&cluster, 3600).await;
    let leader = cluster.leader().await;
    let others: Vec<_> = cluster.voters().filter(|node| node.name() != leader.name()).collect();
    let approve = async |user: Client| {
        let approval = user.post(&format!("{request}/approve"));
        wait_until("the request is decided", async || {
            let status = approval.send_once().await.map(|response| response.status);
            matches!(status, Ok(StatusCode::OK | StatusCode::UNPROCESSABLE_ENTITY))
        })
        .await;
    };
    tokio::join!(approve(ann.at(others[0])), approve(ben.at(others[1])), leader.kill());
    leader.restart().await;
    let admin = cluster.admin().await;
    for node in cluster.voters() {
        eng.at(node).wait_for_secret("key", "value").await;
        let shown = eng.at(node).get(&request).send().await.json();
        assert_eq!(shown["approvers"].as_array().unwrap().len(), 1, "{shown}");
        let members =
            admin.at(node).get(&format!("/roles/{ACCOUNT}/group/prod?members")).send().await.json();
        let temporary = members.as_array().unwrap().iter().filter_map(|row| row.get("expires_at"));
        assert_eq!(temporary.collect::<Vec<&Value>>(), [&shown["expires_at"]]);
    }
}
