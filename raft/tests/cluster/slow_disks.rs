//! Tests of disks that fall behind or hang.

use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use conclave_raft::NodeRole;
use conclave_storage::disk::sim::SimDisk;
use conclave_storage::failpoint::Action;
use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use crate::support::{TestCluster, TestNode, command, large_command, next_tag};

/// How long a backlog holds back an entry of 1 MiB or more.
const HELD_BACK: Duration = Duration::from_millis(500);
const WAIT_MAX: Duration = Duration::from_secs(20);

/// Makes the node hang at its next hit of the fail point, until the result is dropped.
fn hang_at(node: &TestNode, point: &str) -> mpsc::Sender<()> {
    let (release, released) = mpsc::channel();
    let released = Mutex::new(released);
    let wait = move || assert!(released.lock().unwrap().recv().is_err());
    node.fail_points.arm_action(point, 1, Action::Wait(Arc::new(wait)));
    release
}

/// Proposes in the background, and waits until that has made the node begin a sync.
async fn propose_until_sync(node: &TestNode, tag: u64) {
    let syncs = || node.fail_points.hits("log.sync.before");
    let (before, proposer) = (syncs(), node.handle().clone());
    tokio::spawn(async move { proposer.propose(command(tag)).await });
    let begun = async {
        while syncs() == before {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(WAIT_MAX, begun).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backlog_of_standby_or_leader_delays_large_writes_and_lets_small_ones_pass() {
    let (mut cluster, disk) = (TestCluster::start(1).await, SimDisk::new(1));
    let node = TestNode { disk: Some(disk.clone()), ..TestNode::new(2, NodeRole::Voter) };
    cluster.add_node(node).await;
    for leader in [1, 2] {
        cluster.node(cluster.leader().await).handle().transfer_leader(Some(leader)).await.unwrap();
        drop(cluster.write(leader, next_tag()).await);
        disk.set_backlogged(true);
        let (began, handle) = (Instant::now(), cluster.node(leader).handle());
        handle.propose(large_command(next_tag(), 1 << 20)).await.unwrap();
        assert!(began.elapsed() >= HELD_BACK, "leader {leader}: {:?}", began.elapsed());
        // Each is a group of its own. If each were held back as long, the last ones would time out.
        let small = (0..20).map(async |turn| {
            sleep(Duration::from_millis(20) * turn).await;
            handle.propose(command(next_tag())).await
        });
        for outcome in join_all(small).await {
            outcome.unwrap();
        }
        disk.set_backlogged(false);
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_whose_syncs_hang_is_replaced_and_catches_up_afterwards() {
    let cluster = TestCluster::start(3).await;
    cluster.wait_converged().await;
    let old = cluster.leader().await;
    let other = old % 3 + 1;
    let release = ["log.sync.before", "vote.save.before"].map(|at| hang_at(cluster.node(old), at));
    let tags @ [first, second, after] = [next_tag(), next_tag(), next_tag()];
    propose_until_sync(cluster.node(old), first).await;
    let proposer = cluster.node(old).handle().clone();
    tokio::spawn(async move { proposer.propose(command(second)).await });
    let is_other = |leader: Option<u64>| leader.is_some_and(|id| id != old);
    cluster.node(other).handle().wait_leader(WAIT_MAX, is_other).await.unwrap();
    timeout(WAIT_MAX, cluster.write(other, after)).await.unwrap();
    assert!(!cluster.has_write(old, second), "applied before it was synced");
    drop(release);
    let index = cluster.write(other, next_tag()).await.index;
    for node in cluster.running() {
        node.handle().wait_applied(index, WAIT_MAX).await.unwrap();
        assert!(tags.iter().all(|tag| cluster.has_write(node.id, *tag)), "node {}", node.id);
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_stays_while_the_others_have_only_what_its_running_sync_covers() {
    let cluster = TestCluster::start(3).await;
    cluster.wait_converged().await;
    let leader = cluster.node(cluster.leader().await);
    let release = hang_at(leader, "log.sync.before");
    propose_until_sync(leader, next_tag()).await;
    let is_other = |found: Option<u64>| found.is_some_and(|id| id != leader.id);
    let replaced = leader.handle().wait_leader(Duration::from_secs(2), is_other).await;
    assert!(replaced.is_err(), "{replaced:?}");
    drop(release);
    cluster.stop().await;
}
