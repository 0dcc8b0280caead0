//! How standbys notice that a leader has ended, and how they confirm that it has not.

use std::time::Duration;

use conclave_raft::testing::sim;
use conclave_raft::{CallError, ChangeError, NodeRole};
use futures::FutureExt;

use crate::support::{TestCluster, next_tag};

/// The service kind by which a leader asks for a peer's term.
const CONFIRM_TERM: u8 = 255;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_whose_port_is_closed_is_replaced_without_an_election_timeout() {
    let mut cluster = TestCluster::start(3).await;
    let old = cluster.leader().await;
    let standbys: Vec<u64> = (1..=3).filter(|id| *id != old).collect();
    for id in &standbys {
        let slow = |config: &mut conclave_raft::Config| {
            // Far enough apart that their turns cannot overlap on a busy machine.
            config.heartbeat = Duration::from_secs(1);
            config.election_min = Duration::from_hours(1);
            config.election_max = Duration::from_hours(2);
        };
        cluster.restart(*id, |node| node.settings = slow).await;
        cluster.write(*id, next_tag()).await;
    }
    cluster.wait_converged().await;
    cluster.node_mut(old).stop().await;
    let new = cluster.leader().await;
    assert!(standbys.contains(&new));
    cluster.write(new, next_tag()).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn standby_confirms_only_the_term_of_its_saved_vote() {
    let cluster = TestCluster::start(2).await;
    let id = cluster.leader().await;
    let leader = cluster.node(id).handle();
    let confirm = |term: u64| {
        leader.call(3 - id, CONFIRM_TERM, term.to_be_bytes().to_vec(), Duration::from_secs(10))
    };
    let term = leader.status().term;
    confirm(term).await.unwrap();
    for other in [term - 1, term + 9] {
        assert!(matches!(confirm(other).await, Err(CallError::Refused { .. })), "{other}");
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_accepts_writes_after_a_failed_transfer() {
    for voters in [2, 3] {
        let mut cluster = TestCluster::start(voters).await;
        let id = cluster.leader().await;
        let (leader, target) = (cluster.node(id).handle().clone(), id % voters + 1);
        leader.wait_caught_up(target, Duration::from_secs(20)).await.unwrap();
        cluster.node_mut(target).stop().await;
        let result = leader.transfer_leader(Some(target)).await;
        assert_ne!(result, Ok(target));
        if voters == 2 {
            assert_eq!(result, Err(ChangeError::Unknown));
            assert!(leader.read_barrier().await.is_err());
            let tls = cluster.authority.tls();
            cluster.node_mut(target).start(tls, &[]).await;
        }
        cluster.write(id, next_tag()).await;
        drop(leader);
        cluster.stop().await;
    }
}

#[tokio::test]
async fn interrupted_change_of_voters_is_completed() {
    let mut cluster = TestCluster::start(1).await;
    // A change of only one voter needs no joint configuration.
    let [id, other] =
        [cluster.add(NodeRole::Follower).await, cluster.add(NodeRole::Follower).await];
    let leader = cluster.node(1).handle();
    let (before, mut changes) = (leader.members().log_index.unwrap(), leader.watch_members());
    // The first poll submits the joint configuration, and nobody is left to submit the final one.
    assert!(sim::set_voters(leader, [1, id, other].into()).now_or_never().is_none());
    let completed = changes.wait_for(|_| leader.members().log_index >= Some(before + 2));
    drop(tokio::time::timeout(Duration::from_secs(20), completed).await.unwrap().unwrap());
    assert!(leader.members().members[&id].voter);
    cluster.stop().await;
}

#[tokio::test]
async fn reads_need_no_round_until_there_is_a_second_voter() {
    let mut cluster = TestCluster::start(1).await;
    let leader = cluster.node(1).handle().clone();
    let written = cluster.write(1, next_tag()).await.index;
    // This runtime has one thread, so no round can run during a poll.
    let immediate = async {
        loop {
            match leader.read_barrier().now_or_never() {
                Some(index) => return index.unwrap(),
                None => tokio::task::yield_now().await,
            }
        }
    };
    assert_eq!(tokio::time::timeout(Duration::from_secs(20), immediate).await, Ok(written));

    let second = cluster.add(NodeRole::Voter).await;
    cluster.node_mut(second).stop().await;
    assert!(leader.read_barrier().await.is_err());
    drop(leader);
    cluster.stop().await;
}
