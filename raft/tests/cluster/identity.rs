//! Tests of authentication: only members with a valid node key and certificate can connect, and all
//! others are refused without disturbing the cluster.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use conclave_raft::{
    CallError, Identity, KnownMember, NodeKey, NodeRole, PeerIdentity, PeerKind, SERVICE_JOIN,
    Service, ServiceError, Tls, join_call,
};
use conclave_storage::{Datadir, FailPoints, LogStore};
use futures::future::BoxFuture;

use crate::support::{
    CLUSTER, CLUSTER_DNS_NAME, TestAuthority, TestCluster, TestNode, command, next_tag,
};

/// Starts a node that claims to be member `id`, and knows the addresses of the real members.
pub(crate) async fn start_impostor(cluster: &TestCluster, id: u64, tls: Tls) -> TestNode {
    let mut node = TestNode::new(id, NodeRole::Voter);
    let mut known: Vec<KnownMember> =
        cluster.node(1).handle().members().members.values().cloned().collect();
    known.retain(|member| member.id != id);
    known.push(KnownMember { id, info: node.info(), voter: true });
    node.start(tls, &known).await;
    node
}

async fn call_refusal(node: &TestNode, to: u64) -> String {
    let call = node.handle().call(to, 9, Vec::new(), Duration::from_secs(2));
    match call.await {
        Err(CallError::Unreachable { reason, .. } | CallError::Broken { reason, .. }) => reason,
        other => panic!("was let in: {other:?}"),
    }
}

/// Checks that a call of `node` is refused with the reason `why`. Retries, because on a busy
/// machine the connection may close before the reason arrives.
pub(crate) async fn assert_refused_with(node: &TestNode, to: u64, reason: &str) {
    let mut refusals = Vec::new();
    while refusals.len() < 20 {
        let text = call_refusal(node, to).await;
        if text.contains(reason) {
            return;
        }
        refusals.push(text);
    }
    panic!("was not told {reason:?}: {refusals:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_without_valid_key_membership_or_certificate_are_refused() {
    let cluster = TestCluster::start(2).await;

    let mut foreign_key = start_impostor(&cluster, 2, cluster.authority.tls()).await;
    assert_refused_with(&foreign_key, 1, "has not proven possession").await;

    let mut unknown = start_impostor(&cluster, 77, cluster.authority.tls()).await;
    assert_refused_with(&unknown, 1, "node 77 is not a member").await;

    // A certificate of an authority that the cluster does not trust.
    let mut material = TestAuthority::new().material(CLUSTER_DNS_NAME, "voter");
    material.roots = cluster.authority.material(CLUSTER_DNS_NAME, "voter").roots;
    let mut other_authority = start_impostor(&cluster, 2, Tls::new(material).unwrap()).await;
    drop(call_refusal(&other_authority, 1).await);

    // A certificate of the cluster's authority, but for another name.
    let mut material = cluster.authority.material("elsewhere.test", "voter");
    material.names = vec![CLUSTER_DNS_NAME.to_owned()];
    let mut other_name = start_impostor(&cluster, 2, Tls::new(material).unwrap()).await;
    drop(call_refusal(&other_name, 1).await);

    // The cluster still works.
    drop(cluster.write(1, next_tag()).await);
    drop(cluster.write(2, next_tag()).await);
    for node in [&mut foreign_key, &mut unknown, &mut other_authority, &mut other_name] {
        node.stop().await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificate_outside_its_validity_is_accepted_only_with_the_key_of_a_member() {
    let mut cluster = TestCluster::start(2).await;
    let known: Vec<_> = cluster.node(1).handle().members().members.values().cloned().collect();
    let peers = [cluster.node(1).address.to_string()];
    let join = async |tls: Tls| {
        let (key, _) = NodeKey::generate().unwrap();
        let identity = Identity { cluster: CLUSTER, node_id: 0, key, disk_state: Bytes::new() };
        join_call(&tls, identity, &peers, Vec::new(), Duration::from_secs(5)).await.unwrap_err()
    };
    for years in [2001..2002, 3001..3002] {
        let material = |authority: &TestAuthority| {
            authority.material_for_years(CLUSTER_DNS_NAME, "voter", years.clone())
        };
        let invalid = Tls::new(material(&cluster.authority)).unwrap();
        let first = cluster.node(1).running.as_ref().unwrap().tls.clone();

        let error = join(invalid.clone()).await;
        assert!(matches!(error, CallError::Unreachable { .. }), "invalid joiner: {error:?}");
        first.reload(material(&cluster.authority)).unwrap();
        let error = join(cluster.authority.tls()).await;
        assert!(matches!(error, CallError::Unreachable { .. }), "invalid voter: {error:?}");

        for (id, reason) in [(2, "has not proven possession"), (77, "is not a member")] {
            let mut impostor = start_impostor(&cluster, id, invalid.clone()).await;
            assert_refused_with(&impostor, 1, reason).await;
            impostor.stop().await;
        }

        cluster.node_mut(2).stop().await;
        cluster.node_mut(2).start(invalid, &known).await;
        drop(cluster.write(2, next_tag()).await);
        first.reload(cluster.authority.material(CLUSTER_DNS_NAME, "voter")).unwrap();
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificate_authority_is_replaced_without_downtime() {
    let cluster = TestCluster::start(2).await;
    let new_authority = TestAuthority::new();
    let old_root = cluster.authority.material(CLUSTER_DNS_NAME, "voter").roots;
    let new_root = new_authority.material(CLUSTER_DNS_NAME, "voter").roots;
    let both = [old_root.clone(), new_root.clone()].concat();
    let tls = |id: u64| cluster.node(id).running.as_ref().unwrap().tls.clone();
    // The steps of a rotation: trust both, use the new one, drop the old one.
    for id in [1, 2] {
        let mut material = cluster.authority.material(CLUSTER_DNS_NAME, "voter");
        material.roots = both.clone();
        tls(id).reload(material).unwrap();
    }
    for id in [1, 2] {
        let mut material = new_authority.material(CLUSTER_DNS_NAME, "voter");
        material.roots = both.clone();
        tls(id).reload(material).unwrap();
    }
    for id in [1, 2] {
        tls(id).reload(new_authority.material(CLUSTER_DNS_NAME, "voter")).unwrap();
    }
    drop(cluster.write(1, next_tag()).await);
    drop(cluster.write(2, next_tag()).await);
    let mut late = start_impostor(&cluster, 2, cluster.authority.tls()).await;
    drop(call_refusal(&late, 1).await);
    late.stop().await;
    // If certificate and key do not match, the old ones stay active.
    let mut broken = new_authority.material(CLUSTER_DNS_NAME, "voter");
    broken.key = new_authority.material(CLUSTER_DNS_NAME, "voter").key;
    assert!(tls(1).reload(broken).is_err());
    drop(cluster.write(2, next_tag()).await);
    cluster.stop().await;
}

struct TestService;

impl Service for TestService {
    fn call(
        &self,
        from: PeerIdentity,
        kind: u8,
        body: Vec<u8>,
    ) -> BoxFuture<'_, Result<Vec<u8>, ServiceError>> {
        Box::pin(async move {
            match (kind, from.who) {
                (SERVICE_JOIN, PeerKind::Joiner(key)) if body == b"let me in" => Ok(key.to_vec()),
                (9, PeerKind::Member(id)) => Ok(vec![u8::try_from(id).unwrap()]),
                _ => Err(ServiceError("no".to_owned())),
            }
        })
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn joining_node_may_only_call_join_service() {
    let cluster = TestCluster::start(2).await;
    for node in cluster.running() {
        node.handle().set_service(Arc::new(TestService));
    }
    let answer = cluster.node(1).handle().call(2, 9, Vec::new(), Duration::from_secs(2)).await;
    assert_eq!(answer.unwrap(), [1]);

    let (key, _) = NodeKey::generate().unwrap();
    let identity =
        Identity { cluster: CLUSTER, node_id: 0, key: key.clone(), disk_state: Bytes::new() };
    let dead = "127.0.0.1:1".to_owned();
    let peers = [dead, cluster.node(1).address.to_string()];
    let max_wait = Duration::from_secs(3);
    let tls = cluster.authority.tls();
    let answer = join_call(&tls, identity.clone(), &peers, b"let me in".to_vec(), max_wait).await;
    assert_eq!(answer.unwrap(), key.public_key());
    let answer = join_call(&tls, identity.clone(), &peers, b"please".to_vec(), max_wait).await;
    assert!(matches!(answer, Err(CallError::Refused { .. })), "{answer:?}");

    let stranger = Identity { cluster: [0; 16], ..identity };
    let answer = join_call(&tls, stranger, &peers[1..], b"let me in".to_vec(), max_wait).await;
    assert!(matches!(answer, Err(CallError::Unreachable { .. })), "{answer:?}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_datagrams_do_not_disturb_the_cluster() {
    let cluster = TestCluster::start(3).await;
    let leader = cluster.leader().await;
    let term = cluster.node(leader).handle().status().term;
    let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let mut noise = 0x2545_f491_4f6c_dd1d_u64;
    for round in 0..4000_usize {
        let bytes: Vec<u8> = (0..round % 1200)
            .map(|_| {
                noise ^= noise << 13;
                noise ^= noise >> 7;
                noise ^= noise << 17;
                (noise >> 32) as u8
            })
            .collect();
        for node in cluster.running() {
            drop(socket.send_to(&bytes, node.address));
        }
        if round % 500 == 0 {
            drop(cluster.write(1 + (round as u64 / 500) % 3, next_tag()).await);
        }
    }
    let status = cluster.node(leader).handle().status();
    assert_eq!((status.leader, status.term), (Some(leader), term), "an election was provoked");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn original_is_refused_after_its_copy_has_led_the_cluster() {
    let mut cluster = TestCluster::start(2).await;
    let known: Vec<_> = cluster.node(1).handle().members().members.values().cloned().collect();
    let tls = || cluster.authority.tls();
    let (for_copy, for_peer, for_original) = (tls(), tls(), tls());
    cluster.wait_converged().await;
    cluster.node_mut(2).stop().await;
    cluster.node_mut(1).stop().await;
    let mut copy =
        TestNode { key: cluster.node(1).key.clone(), ..TestNode::new(1, NodeRole::Voter) };
    copy_folder(cluster.node(1).folder.path(), copy.folder.path());

    copy.start(for_copy, &known).await;
    let mut original = std::mem::replace(cluster.node_mut(1), copy);
    cluster.node_mut(2).start(for_peer, &known).await;
    drop(cluster.write(1, next_tag()).await);
    cluster.node_mut(1).stop().await;

    original.start(for_original, &known).await;
    assert_refused_with(&original, 2, "old copy").await;
    original.running.take().unwrap().handle.shutdown().await;
    cluster.stop().await;
}

pub(crate) fn copy_folder(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-aT").arg(from).arg(to).status().unwrap().success());
}

/// Waits until a node has failed, and returns the reason.
pub(crate) async fn stop_failed(node: &mut TestNode) -> String {
    let failure = async {
        loop {
            if let Some(failure) = node.handle().status().failure {
                return failure;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let failure = tokio::time::timeout(Duration::from_secs(30), failure).await.unwrap();
    node.running.as_ref().unwrap().failed.store(false, Ordering::SeqCst);
    node.stop().await;
    failure
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_disk_stays_refused_however_often_it_is_restarted() {
    let mut cluster = TestCluster::start(2).await;
    let known: Vec<_> = cluster.node(1).handle().members().members.values().cloned().collect();
    let old = tempfile::tempdir().unwrap();
    cluster.restart(2, |node| copy_folder(node.folder.path(), old.path())).await;
    cluster.node_mut(2).stop().await;
    let current = std::mem::replace(&mut cluster.node_mut(2).folder, old);
    for _ in 0..3 {
        let tls = cluster.authority.tls();
        cluster.node_mut(2).start(tls, &known).await;
        assert!(stop_failed(cluster.node_mut(2)).await.contains("old copy"));
    }
    // A standby sees no acknowledgments, so it has only this count.
    let datadir = Datadir::open(cluster.node(2).folder.path(), FailPoints::default()).unwrap();
    assert_eq!(LogStore::open(&datadir).unwrap().1.open_count, 2);
    drop(datadir);

    cluster.node_mut(2).folder = current;
    let tls = cluster.authority.tls();
    cluster.node_mut(2).start(tls, &known).await;
    drop(cluster.write(2, next_tag()).await);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_disk_of_a_leader_and_a_lagging_standby_do_not_outvote_the_voter_with_the_write() {
    let mut cluster = TestCluster::start(3).await;
    let known: Vec<_> = cluster.node(1).handle().members().members.values().cloned().collect();
    let leader = cluster.leader().await;
    let (current, lagging) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let never_time_out = |node: &mut TestNode| {
        node.settings = |config| {
            config.election_min = Duration::from_hours(1);
            config.election_max = Duration::from_hours(2);
        };
    };
    cluster.restart(current, never_time_out).await;
    cluster.wait_converged().await;
    cluster.node_mut(lagging).stop().await;
    let (old, tag) = (tempfile::tempdir().unwrap(), next_tag());
    // A snapshot of the running machine, which its count of starts does not reveal.
    copy_folder(cluster.node(leader).folder.path(), old.path());
    drop(cluster.write(leader, tag).await);
    cluster.node_mut(leader).stop().await;
    cluster.node_mut(leader).folder = old;
    for id in [leader, lagging] {
        let tls = cluster.authority.tls();
        cluster.node_mut(id).start(tls, &known).await;
    }
    cluster.wait_converged().await;
    assert!(cluster.running().all(|node| cluster.has_write(node.id, tag)));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn panic_of_the_engine_stops_the_node() {
    let mut cluster = TestCluster::start(1).await;
    cluster.node(1).fail_points.arm("log.append.before=panic").unwrap();
    assert!(cluster.node(1).handle().propose(command(next_tag())).await.is_err());
    assert!(stop_failed(cluster.node_mut(1)).await.contains("panicked"));
}
