//! Tests of members with slow or lossy links, and of members that were down for long.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use conclave_raft::{KnownMember, Lane, NodeInfo, NodeRole, Peer, Transport};
use tokio::time::{Instant, sleep};

use crate::slow_link::Link;
use crate::support::{TestCluster, TestNode, large_command, next_tag};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_replicates_over_slow_lossy_link() {
    let mut cluster = TestCluster::start(1).await;
    cluster.link = Some(Link::distant(400, 10));
    let follower = cluster.add(NodeRole::Follower).await;
    let tags: Vec<u64> = (0..20).map(|_| next_tag()).collect();
    for tag in &tags {
        cluster.write(1, *tag).await;
    }
    cluster.wait_converged().await;
    assert!(tags.iter().all(|tag| cluster.has_write(follower, *tag)));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_behind_a_congested_link_never_understates_its_staleness() {
    let mut cluster = TestCluster::start(1).await;
    cluster.link = Some(Link { rate: 200_000, ..Link::distant(150, 0) });
    let follower = cluster.add(NodeRole::Follower).await;
    let (leader, follower) = (cluster.node(1).handle(), cluster.node(follower).handle());
    while follower.staleness().is_none() {
        sleep(Duration::from_millis(10)).await;
    }
    // The link needs four seconds for these.
    let mut acknowledged = Vec::new();
    for _ in 0..30 {
        let committed = leader.propose(large_command(next_tag(), 27_000)).await.unwrap();
        acknowledged.push((committed.index, Instant::now()));
    }
    let (give_up, mut compared) = (Instant::now() + Duration::from_mins(1), 0);
    loop {
        // In this order, a delay between the readings cannot fail the test.
        let (now, staleness, applied) =
            (Instant::now(), follower.staleness(), follower.applied_index());
        match (acknowledged.iter().find(|(index, _)| *index > applied), staleness) {
            (Some((index, at)), Some(staleness)) => {
                assert!(
                    staleness >= now - *at,
                    "{staleness:?} without {index} for {:?}",
                    now - *at
                );
                compared += 1;
            }
            (None, Some(staleness)) if staleness < Duration::from_secs(1) => break,
            _ => {}
        }
        assert!(now < give_up, "the follower does not get in sync");
        sleep(Duration::from_millis(10)).await;
    }
    assert!(compared > 0);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_command_is_sent_once_over_slow_link() {
    const BYTES: usize = 6_000_000;
    let mut cluster = TestCluster::start(1).await;
    cluster.link = Some(Link { rate: 1_500_000, ..Link::distant(20, 0) });
    let follower = cluster.add(NodeRole::Follower).await;
    let committed =
        cluster.node(1).handle().propose(large_command(next_tag(), BYTES)).await.unwrap();
    let arrived = cluster.node(follower);
    arrived.handle().wait_applied(committed.index, Duration::from_mins(1)).await.unwrap();
    // Lost packets are sent again.
    let sent = arrived.relay.as_ref().unwrap().sent.load(Ordering::Relaxed);
    assert!(sent < BYTES as u64 * 3 / 2, "{sent} bytes");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_leader_does_not_resend_the_log_to_a_member_that_has_it() {
    const BYTES: usize = 50_000;
    let mut cluster = TestCluster::start(2).await;
    cluster.link = Some(Link::distant(20, 0));
    let follower = cluster.add(NodeRole::Follower).await;
    // Too few for a snapshot, which would shorten the log.
    for _ in 0..36 {
        let leader = cluster.node(cluster.leader().await).handle();
        leader.propose(large_command(next_tag(), BYTES)).await.unwrap();
    }
    cluster.wait_converged().await;
    let sent = || cluster.node(follower).relay.as_ref().unwrap().sent.load(Ordering::Relaxed);
    let before = sent();
    let new = cluster.node(cluster.leader().await).handle().transfer_leader(None).await.unwrap();
    let tag = next_tag();
    cluster.write(new, tag).await;
    cluster.wait_converged().await;
    assert!(cluster.has_write(follower, tag));
    assert!(sent() - before < 8 * BYTES as u64, "{} bytes", sent() - before);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bursts_over_64_kib_lose_no_packets_on_a_link_with_jumbo_frames() {
    let mut cluster = TestCluster::start(1).await;
    let id = cluster.add(NodeRole::Follower).await;
    let (leader, follower) = (cluster.node(1), cluster.node(id));
    let peer = Peer { id, address: follower.info().peer_address };
    let quic = &leader.running.as_ref().unwrap().quic;
    let packets_lost = || quic.path_stats(&peer, Lane::Append).unwrap().packets_lost;
    // The first packets were sent before the follower listened.
    let before = packets_lost();
    // Enough for the congestion window to grow beyond one command.
    for _ in 0..40 {
        let committed = leader.handle().propose(large_command(next_tag(), 90_000)).await.unwrap();
        follower.handle().wait_applied(committed.index, Duration::from_mins(1)).await.unwrap();
    }
    assert_eq!(packets_lost(), before);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_catches_up_after_all_voters_were_replaced() {
    let mut cluster = TestCluster::start(1).await;
    let follower = cluster.add(NodeRole::Follower).await;
    cluster.wait_converged().await;
    cluster.node_mut(follower).stop().await;

    let voter = cluster.add(NodeRole::Voter).await;
    cluster.node(1).handle().transfer_leader(Some(voter)).await.unwrap();
    assert_eq!(cluster.leader().await, voter);
    cluster.node(voter).handle().remove_member(1).await.unwrap();
    cluster.node_mut(1).stop().await;
    let tag = next_tag();
    cluster.write(voter, tag).await;

    let tls = cluster.authority.tls();
    cluster.node_mut(follower).start(tls, &[]).await;
    cluster.wait_converged().await;
    assert!(cluster.has_write(follower, tag));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn isolated_follower_finds_voters_at_known_addresses() {
    let cluster = TestCluster::start(1).await;
    // Its address in the member list is wrong, so it must find the others.
    let mut moved = TestNode::new(2, NodeRole::Follower);
    let hidden = TestNode::new(2, NodeRole::Follower).info();
    let info = NodeInfo { peer_address: hidden.peer_address, ..moved.info() };
    cluster.node(1).handle().add_follower(2, info).await.unwrap();
    let absent = TestNode::new(77, NodeRole::Voter);
    let known = KnownMember { id: 77, info: absent.info(), voter: true };
    let me = KnownMember { id: 2, info: moved.info(), voter: false };
    moved.start(cluster.authority.tls(), &[known, me]).await;
    let has = |node: &TestNode, id: u64| node.handle().members().members.contains_key(&id);
    assert!(has(&moved, 77) && !has(&moved, 1));
    let address = cluster.node(1).address.to_string();
    moved.handle().add_known_addresses(["127.0.0.1:1".to_owned(), address]);
    let deadline = Instant::now() + Duration::from_secs(30);
    while !has(&moved, 1) {
        assert!(Instant::now() < deadline, "nobody was found");
        sleep(Duration::from_millis(50)).await;
    }
    assert!(!has(&moved, 77));
    moved.stop().await;

    // A node with an unknown key gets no member list.
    let stranger = TestNode::new(2, NodeRole::Follower).bind(&cluster.authority.tls()).await;
    let (address, members) = (cluster.node(1).address.to_string(), Bytes::from_static(&[1, 6]));
    let answers = stranger.call_address(&address, members, Duration::from_secs(5)).await;
    // A refusal, tag 7, and forbidden, tag 6.
    assert_eq!(answers[0].0[..3], [1, 7, 6]);
    cluster.stop().await;
}
