//! Tests of members with slow or lossy links, and of members that were down for long.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use conclave_raft::{KnownMember, Lane, NodeInfo, NodeRole, Peer, Transport};
use conclave_toolbox::relay::Link;
use tokio::time::{Instant, sleep};

use crate::support::{TestCluster, TestNode, command, large_command, next_tag};

async fn wait_until(what: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(30);
    while !condition() {
        assert!(Instant::now() < deadline, "timed out: {what}");
        sleep(Duration::from_millis(10)).await;
    }
}

/// Runs the current test in a new process, unless this is that process.
fn has_run_in_own_process() -> bool {
    const MARKER: &str = "CONCLAVE_TEST_OWN_PROCESS";
    if std::env::var_os(MARKER).is_some() {
        return false;
    }
    let mut test = std::process::Command::new(std::env::current_exe().unwrap());
    test.args(["--exact", std::thread::current().name().unwrap()]).env(MARKER, "1");
    let report = String::from_utf8(test.output().unwrap().stdout).unwrap();
    assert!(report.contains("ok. 1 passed"), "{report}");
    true
}

/// Every write succeeds at the first attempt, in one term.
async fn assert_steady_commits(cluster: &TestCluster) {
    let leader = cluster.node(cluster.leader().await).handle();
    let term = leader.status().term;
    // These take longer than the leader's lease, which is nine round trips.
    for _ in 0..12 {
        leader.propose(command(next_tag())).await.unwrap();
    }
    assert_eq!(leader.status().term, term);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn distant_voters_keep_committing_before_and_after_a_lost_quorum() {
    // The voters slow down the engine's clock, which all clusters in a process share.
    if has_run_in_own_process() {
        return;
    }
    let link = Link::distant(300, 0);
    let mut cluster = TestCluster::start_with_link(3, Some(link)).await;
    assert_steady_commits(&cluster).await;

    let leader = cluster.leader().await;
    let others = [leader % 3 + 1, (leader + 1) % 3 + 1];
    for id in others {
        cluster.node_mut(id).stop().await;
    }
    // By then, the lease has expired and the engine has paused replication.
    wait_until("the quorum is lost", || {
        let status = cluster.node(leader).handle().status();
        status.since_quorum.is_none_or(|age| age > 12 * link.round_trip)
    })
    .await;

    let tls = cluster.authority.tls();
    cluster.node_mut(others[0]).start(tls, &[]).await;
    let write = tokio::time::timeout(Duration::from_mins(1), cluster.write(leader, next_tag()));
    write.await.unwrap();
    assert_steady_commits(&cluster).await;
    cluster.wait_converged().await;
    cluster.stop().await;
}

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
    wait_until("the follower is in sync", || follower.staleness().is_some()).await;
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
async fn member_needs_one_snapshot_although_the_leader_builds_others_during_the_transfer() {
    let mut cluster = TestCluster::start(1).await;
    let leader = cluster.node(1).handle().clone();
    for _ in 0..60 {
        leader.propose(large_command(next_tag(), 10)).await.unwrap();
    }
    wait_until("the log is purged", || leader.status().purged.is_some()).await;
    // The handshake and the transfer take several round trips each.
    cluster.link = Some(Link::distant(300, 0));
    let follower = cluster.next_node(NodeRole::Follower).await;
    let points = follower.fail_points.clone();
    let write = async {
        let mut snapshots = std::collections::BTreeSet::new();
        // Each snapshot purges the entries after the previous one.
        while points.hits("snapshot.install.after") == 0 || snapshots.len() < 3 {
            leader.propose(command(next_tag())).await.unwrap();
            snapshots.insert(leader.status().snapshot);
            sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::join!(cluster.add_node(follower), write);
    cluster.wait_converged().await;
    assert_eq!(points.hits("snapshot.install.after"), 1);
    wait_until("the log is purged again", || {
        let status = leader.status();
        status.purged >= status.snapshot.map(|index| index - 20)
    })
    .await;
    drop(leader);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_barrier_does_not_wait_for_forwarded_proposals() {
    let mut cluster =
        TestCluster::start_with_link(1, Some(Link { rate: 300_000, ..Link::distant(20, 0) })).await;
    let follower = cluster.add(NodeRole::Follower).await;
    let (follower, relay) =
        (cluster.node(follower).handle(), cluster.node(1).relay.as_ref().unwrap());
    // Together they exceed the send buffer of a connection, and the link needs minutes for them.
    let proposals = (0..4).map(|_| follower.propose(large_command(next_tag(), 12_000_000)));
    let reads = async {
        let before = relay.sent.load(Ordering::Relaxed);
        wait_until("they are under way", || relay.sent.load(Ordering::Relaxed) > before + 300_000)
            .await;
        for _ in 0..5 {
            follower.read_barrier().await.unwrap();
        }
    };
    tokio::select! {
        outcomes = futures::future::join_all(proposals) => panic!("{outcomes:?}"),
        () = reads => {}
    }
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
    wait_until("the voter is found", || has(&moved, 1)).await;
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scrub_keeps_the_entries_that_are_on_their_way_to_a_member() {
    let mut cluster = TestCluster::start(1).await;
    cluster.link = Some(Link { rate: 200_000, ..Link::distant(20, 0) });
    let follower = cluster.add(NodeRole::Follower).await;
    let leader = cluster.node(1).handle();
    for _ in 0..30 {
        leader.propose(large_command(next_tag(), 20_000)).await.unwrap();
    }
    let last = leader.applied_index();
    leader.scrub().await.unwrap();
    assert!(cluster.node(follower).handle().status().last_log >= Some(last));
    cluster.wait_converged().await;
    assert_eq!(cluster.node(follower).fail_points.hits("snapshot.install.after"), 0);
    cluster.stop().await;
}
