//! Refused peers are reported to the registered service, with their address.

use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use conclave_raft::{
    CallError, Lane, NodeRole, Peer, PeerIdentity, Priority, RefusedOperation, RefusedPeer,
    Service, ServiceError, Tls, Transport,
};
use futures::future::BoxFuture;

use crate::identity::{assert_refused_with, start_impostor};
use crate::support::{CLUSTER_DNS_NAME, TestCluster, TestNode, next_tag};

/// Collects the reported refusals.
#[derive(Default)]
struct Collector(Mutex<Vec<RefusedPeer>>);

impl Service for Collector {
    fn call(
        &self,
        _from: PeerIdentity,
        _kind: u8,
        _body: Vec<u8>,
    ) -> BoxFuture<'_, Result<Vec<u8>, ServiceError>> {
        Box::pin(async { Err(ServiceError("no".to_owned())) })
    }

    fn on_refused(&self, refused: RefusedPeer) {
        self.0.lock().unwrap().push(refused);
    }
}

impl Collector {
    /// Waits up to five seconds for the refusal of that member and attempt, and checks its address.
    async fn wait(&self, member: Option<u64>, attempt: RefusedOperation) -> RefusedPeer {
        for _ in 0..500 {
            let found = self
                .0
                .lock()
                .unwrap()
                .iter()
                .find(|one| (one.member, one.attempt) == (member, attempt))
                .cloned();
            if let Some(found) = found {
                let loopback = IpAddr::from([127, 0, 0, 1]);
                assert_eq!(found.address.map(|address| address.ip()), Some(loopback), "{found:?}");
                return found;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        panic!("{member:?} {attempt:?} was not told: {:?}", self.0.lock().unwrap());
    }
}

/// A vote request of a node: version, tag, term, node, committed, no last entry, no transfer.
fn vote_request_bytes(term: u64, node: u64) -> Bytes {
    let mut bytes = vec![1, 1];
    bytes.extend_from_slice(&term.to_be_bytes());
    bytes.extend_from_slice(&node.to_be_bytes());
    bytes.extend_from_slice(&[0, 0, 0]);
    bytes.into()
}

/// A heartbeat of a leader: version, vote, nothing before, nothing committed, age, no entries.
fn heartbeat_bytes(term: u64, node: u64) -> Bytes {
    let mut bytes = vec![1];
    bytes.extend_from_slice(&term.to_be_bytes());
    bytes.extend_from_slice(&node.to_be_bytes());
    bytes.extend_from_slice(&[1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
    bytes.into()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn vote_requests_and_appends_of_follower_are_refused_and_reported() {
    let mut cluster = TestCluster::start(1).await;
    let follower = cluster.add(NodeRole::Follower).await;
    let known: Vec<_> = cluster.node(1).handle().members().members.values().cloned().collect();
    let collector = Arc::new(Collector::default());
    cluster.node(1).handle().set_service(collector.clone());
    let to = Peer { id: 1, address: cluster.node(1).address.to_string() };
    let term = cluster.node(1).handle().status().term;

    // Once with a follower certificate, and once with a voter certificate, where the member list decides.
    for (role, reason) in [("follower", "certificate cannot vote"), ("voter", "is not a voter")] {
        let tls = Tls::new(cluster.authority.material(CLUSTER_DNS_NAME, role)).unwrap();
        cluster.node_mut(follower).stop().await;
        cluster.node_mut(follower).start(tls, &known).await;
        let quic = cluster.node(follower).running.as_ref().unwrap().quic.clone();
        let max_wait = Duration::from_secs(5);
        let answer =
            quic.call(&to, Priority::High, vote_request_bytes(term + 9, follower), max_wait).await;
        // A refusal, tag 7, and forbidden, tag 6: no vote.
        assert_eq!(answer.unwrap()[..3], [1, 7, 6]);
        let refused = collector.wait(Some(follower), RefusedOperation::Vote).await;
        assert!(refused.reason.contains(reason), "{refused:?}");

        let mut pipe = quic.open(&to, Lane::Append).await.unwrap();
        pipe.outgoing.send(heartbeat_bytes(term + 9, follower)).await.unwrap();
        let answer = tokio::time::timeout(max_wait, pipe.incoming.recv()).await.unwrap();
        assert!(!matches!(answer, Some(Ok(_))), "an append was answered: {answer:?}");
        let refused = collector.wait(Some(follower), RefusedOperation::Append).await;
        assert!(refused.reason.contains(reason), "{refused:?}");
        // With the leader's node id it is refused too.
        let answer =
            quic.call(&to, Priority::High, vote_request_bytes(term + 9, 1), max_wait).await;
        assert_eq!(answer.unwrap()[..3], [1, 7, 6]);
        collector.0.lock().unwrap().clear();
    }
    let status = cluster.node(1).handle().status();
    assert_eq!((status.leader, status.term), (Some(1), term), "the leader was disturbed");
    drop(cluster.write(1, next_tag()).await);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn append_with_commit_of_later_term_is_refused_and_replication_continues() {
    let mut cluster = TestCluster::start(1).await;
    let follower = cluster.add(NodeRole::Follower).await;
    let term = cluster.node(1).handle().status().term;
    let quic = cluster.node(1).running.as_ref().unwrap().quic.clone();
    let to = Peer { id: follower, address: cluster.node(follower).address.to_string() };

    // Version, vote, no previous entry, commit, age, no entries.
    let mut append = vec![1];
    append.extend([term, 1].map(u64::to_be_bytes).concat());
    append.extend([1, 0, 1]);
    append.extend([term + 1, 1000].map(u64::to_be_bytes).concat());
    append.extend([0; 8]);
    let mut pipe = quic.open(&to, Lane::Append).await.unwrap();
    pipe.outgoing.send(heartbeat_bytes(term, 1)).await.unwrap();
    pipe.outgoing.send(append.into()).await.unwrap();
    assert!(matches!(pipe.incoming.recv().await, Some(Ok(_))), "the valid append was refused");
    let reply = pipe.incoming.recv().await;
    assert!(!matches!(reply, Some(Ok(_))), "the invalid append was accepted: {reply:?}");

    let tag = next_tag();
    drop(cluster.write(1, tag).await);
    cluster.wait_converged().await;
    assert!(cluster.has_write(follower, tag));
    drop((pipe, quic));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshot_from_outdated_leader_is_removed_from_disk() {
    let cluster = TestCluster::start(3).await;
    let leader = cluster.leader().await;
    drop(cluster.write(leader, next_tag()).await);
    cluster.wait_converged().await;
    let mut standbys = (1..=3).filter(|id| *id != leader);
    let (from, to) = (standbys.next().unwrap(), standbys.next().unwrap());
    let snapshot = cluster.node(from).state().build_snapshot().unwrap();
    let quic = cluster.node(from).running.as_ref().unwrap().quic.clone();
    let peer = Peer { id: to, address: cluster.node(to).address.to_string() };
    let mut pipe = quic.open(&peer, Lane::Snapshot).await.unwrap();

    // From an outdated leader: version, tag, term, node, committed, manifest.
    let manifest = snapshot.manifest().encode();
    let mut header = vec![1, 1];
    header.extend_from_slice(&0_u64.to_be_bytes());
    header.extend_from_slice(&from.to_be_bytes());
    header.push(1);
    header.extend_from_slice(&(manifest.len() as u32).to_be_bytes());
    header.extend_from_slice(&manifest);
    pipe.outgoing.send(header.into()).await.unwrap();
    assert_eq!(pipe.incoming.recv().await.unwrap().unwrap()[..2], [1, 2], "it wants the files");
    for (file, described) in snapshot.manifest().files.iter().enumerate() {
        let mut offset = 0;
        while offset < described.len {
            let bytes = snapshot.read_chunk(file, offset, 1 << 16).unwrap();
            let mut chunk = vec![1, 3];
            chunk.extend_from_slice(&(file as u32).to_be_bytes());
            chunk.extend_from_slice(&offset.to_be_bytes());
            chunk.extend_from_slice(&(bytes.len() as u32).to_be_bytes());
            chunk.extend_from_slice(&bytes);
            offset += bytes.len() as u64;
            pipe.outgoing.send(chunk.into()).await.unwrap();
        }
    }
    pipe.outgoing.send(Bytes::from_static(&[1, 4])).await.unwrap();
    let answer = pipe.incoming.recv().await.unwrap().unwrap();
    let term = u64::from_be_bytes(answer[2..10].try_into().unwrap());
    assert!(answer[1] == 5 && term > 0, "{answer:?}");

    let folder = cluster.node(to).folder.path().join("snapshots");
    let left = || std::fs::read_dir(&folder).unwrap().count();
    for _ in 0..500 {
        if left() == 0 {
            break;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(left(), 0);
    drop((snapshot, pipe, quic));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removed_member_and_stolen_certificate_are_refused_and_reported() {
    let cluster = TestCluster::start(3).await;
    let leader = cluster.leader().await;
    let collector = Arc::new(Collector::default());
    cluster.node(leader).handle().set_service(collector.clone());
    let removed = (1..=3).find(|id| *id != leader).unwrap();
    cluster.node(removed).handle().read_barrier().await.unwrap();
    cluster.node(leader).handle().remove_member(removed).await.unwrap();
    let closed = collector.wait(Some(removed), RefusedOperation::Connect).await;
    assert!(closed.reason.contains("is not a member") && !closed.maybe_outdated, "{closed:?}");
    let refused = |result: Result<Vec<u8>, CallError>| match result {
        Err(CallError::Unreachable { reason, .. } | CallError::Broken { reason, .. }) => reason,
        other => panic!("was let in: {other:?}"),
    };
    // Its certificate is still valid, but its key is not in the member list any more.
    let call =
        || cluster.node(removed).handle().call(leader, 9, Vec::new(), Duration::from_secs(2));
    // The first call may still find the connection that the leader has closed.
    drop(refused(call().await));
    collector.0.lock().unwrap().clear();
    drop(refused(call().await));
    let noted = collector.wait(Some(removed), RefusedOperation::Connect).await;
    assert!(noted.reason.contains("is not a member") && noted.maybe_outdated, "{noted:?}");

    // A stolen certificate with its private key is useless without a node key.
    let mut thief = start_impostor(&cluster, removed, cluster.authority.tls()).await;
    drop(refused(thief.handle().call(leader, 9, Vec::new(), Duration::from_secs(2)).await));
    let standby = (1..=3).find(|id| *id != leader && *id != removed).unwrap();
    let mut impostor = start_impostor(&cluster, standby, cluster.authority.tls()).await;
    assert_refused_with(&impostor, leader, "has not proven possession").await;
    let noted = collector.wait(Some(standby), RefusedOperation::Connect).await;
    assert!(!noted.maybe_outdated, "{noted:?}");
    drop(cluster.write(leader, next_tag()).await);
    thief.stop().await;
    impostor.stop().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn urge_to_stand_does_not_end_the_lease_of_a_running_leader() {
    let (mut cluster, leader) = (TestCluster::start(1).await, 1);
    let send_few_heartbeats = |node: &mut TestNode| {
        node.settings = |config| {
            config.heartbeat = Duration::from_millis(200);
            config.election_min = Duration::from_secs(2);
            config.election_max = Duration::from_secs(3);
        };
    };
    cluster.restart(leader, send_few_heartbeats).await;
    cluster.leader().await;
    for _ in 0..2 {
        let mut node = cluster.next_node(NodeRole::Voter).await;
        node.settings = |config| {
            config.election_min = Duration::from_hours(1);
            config.election_max = Duration::from_hours(2);
        };
        cluster.add_node(node).await;
    }
    cluster.wait_converged().await;
    let (urged, sender) = (2, 3);
    let quic = cluster.node(sender).running.as_ref().unwrap().quic.clone();
    let to = Peer { id: urged, address: cluster.node(urged).address.to_string() };
    let term = cluster.node(leader).handle().status().term;
    let is_granted = async |asked: u64| {
        // Version, tag, term, node, not committed, a last entry beyond the log, no transfer.
        let vote = [&[1, 2][..], &asked.to_be_bytes(), &sender.to_be_bytes(), &[0]].concat();
        let last = [&[1][..], &term.to_be_bytes(), &1_000_000_u64.to_be_bytes()].concat();
        let request = [vote, last, vec![0]].concat().into();
        quic.call(&to, Priority::High, request, Duration::from_secs(5)).await.unwrap()[19] == 1
    };

    let mut late_urges = 0;
    while late_urges < 5 {
        let silence = cluster.node(urged).handle().leader_silence();
        late_urges += u32::from(silence > Duration::from_millis(150));
        assert!(!is_granted(0).await);
    }
    drop(cluster.write(leader, next_tag()).await);
    cluster.wait_converged().await;
    assert!(!is_granted(term + 1).await);
    cluster.stop().await;
}
