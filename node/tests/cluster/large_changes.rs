//! Tests of changes that are staged in several log entries.

use std::fmt::Write as _;

use reqwest::{Method, StatusCode};

use crate::fixture::{DevCluster, run};

const LAST: &str = "big/v2099";

#[tokio::test]
async fn large_load_deletion_and_undo_through_a_standby_reach_every_member() {
    let cluster = DevCluster::builder().voters(3).followers(1).start().await;
    let (leader, admin) = (cluster.leader().await, cluster.admin().await);
    let mut standbys = cluster.voters().filter(|node| node.name() != leader.name());
    let (standby, stopped) = (admin.at(standbys.next().unwrap()), standbys.next().unwrap());
    let mut policy = "- !policy\n  id: big\n  body:\n".to_owned();
    (0..2_100).for_each(|number| writeln!(policy, "  - !variable v{number}").unwrap());
    standby.load_policy(&policy).await;
    standby.set_secret(LAST, "kept").await;

    // This member gets the parts and the commit together, so it prepares nothing.
    stopped.kill().await;
    let deletion = cluster.write("delete.yml", "- !delete {record: !policy big}");
    let arguments = ["policy", "update", "-b", "root", "-f", &deletion];
    let deleted = run(cluster.admin_command(&standby, &arguments)).await;
    deleted.assert_success();
    standby.secret_request(Method::GET, LAST).send().await.assert_status(StatusCode::NOT_FOUND);
    let entry = deleted.stderr.split_once("conclave undo ").unwrap().1.lines().next().unwrap();
    run(cluster.admin_command(&standby, &["undo", entry])).await.assert_success();

    stopped.restart().await;
    for node in cluster.nodes() {
        admin.at(node).wait_for_secret(LAST, "kept").await;
    }
}
