//! Tests of peers with stolen or insufficient credentials: a real node refuses them, and records the refusal with
//! their address in the audit chain.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use conclave_raft::{
    CallError, Identity, Lane, NodeKey, NodeParts, Peer, Priority, Quic, QuicSettings, RaftHandle,
    Tls, TlsMaterial, Transport,
};
use conclave_server::cluster::join::{JoinResult, join};
use conclave_server::cluster_ca::CertificateWithKey;
use conclave_server::cluster_ca::template::peer_name;
use conclave_server::config::Config;
use conclave_server::data_dir::NodeDir;
use conclave_server::membership::members::known_members;
use conclave_server::membership::seed::Seed;
use conclave_server::running_node::RunningNode;
use conclave_server::startup::master_key::master_key_now;
use conclave_storage::{Datadir, FailPoints, LogStore, StateStore};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tokio::time::Instant;

use crate::{
    issue_follower_seed, run_jobs, start_single_node, verify_chain, wait_until, write_config,
};

/// Time limit until a refusal is in the audit chain, also on a busy machine.
const RECORD_TIMEOUT: Duration = Duration::from_secs(30);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// A cluster of one voter, and a follower that has joined and does not run.
struct Fixture {
    node: Arc<RunningNode>,
    seed: Seed,
    joined: JoinResult,
    config: Config,
    jobs: conclave_control::Supervisor,
    _folders: [tempfile::TempDir; 2],
}

impl Fixture {
    async fn new() -> Self {
        let (folder, node) = start_single_node("", |_| {}).await;
        let jobs = run_jobs(&node, &["audit-shipping", "audit-groups", "membership"]);
        let seed = issue_follower_seed(&node).await;
        let second = tempfile::tempdir().unwrap();
        let config = Config::load(&write_config(second.path(), "f1", "")).unwrap();
        let joined = join(&config, &seed, None).await.unwrap();
        Self { node, seed, joined, config, jobs, _folders: [folder, second] }
    }

    /// The node key and the certificate that the follower has received.
    async fn credentials(&self) -> (NodeKey, CertificateWithKey) {
        let master = master_key_now(&self.config).await.unwrap();
        let dir = NodeDir::new(&self.config.node.data);
        (dir.node_key(&master).unwrap(), dir.cluster_certificate(&master).unwrap())
    }

    async fn connect_as_follower(
        &self,
        (key, own): (NodeKey, CertificateWithKey),
        disk: &Path,
    ) -> (Quic, RaftHandle) {
        let certificates = |pem: &str| {
            CertificateDer::pem_slice_iter(pem.as_bytes()).map(Result::unwrap).collect()
        };
        let material = TlsMaterial {
            chain: certificates(&own.certificate_pem),
            key: PrivateKeyDer::from_pem_slice(own.key_pem.as_bytes()).unwrap(),
            roots: certificates(&self.seed.root_pem),
            names: vec![peer_name(&self.seed.cluster_id)],
        };
        let cluster = conclave_domain::types::digest::unhex(&self.seed.cluster_id).unwrap();
        let node_id = self.joined.node_id;
        let identity = Identity { cluster, node_id, key, disk_state: Bytes::new() };
        let settings = QuicSettings::new(self.config.peer.listen, [7; 32]);
        let quic = Quic::bind(settings, &Tls::new(material).unwrap(), identity).unwrap();
        let datadir = Datadir::open(disk, FailPoints::new()).unwrap();
        let mut config = self.config.raft.raft_config(node_id);
        let known = known_members(&self.node.core.raft);
        config.known_members = known.iter().map(|one| one.to_known().unwrap()).collect();
        let parts = NodeParts {
            mark_file: None,
            host: None,
            config,
            log: LogStore::open(&datadir).unwrap().0,
            state: StateStore::open(&datadir).unwrap(),
            transport: Arc::new(quic.clone()),
            on_fatal_error: Arc::new(|text| panic!("{text}")),
            check_command: Arc::new(conclave_domain::model::command::codec::validate),
        };
        (quic, RaftHandle::start(parts).await.unwrap())
    }

    fn voter(&self) -> Peer {
        let members = self.node.core.raft.status().members;
        Peer { id: 1, address: members[0].info.peer_address.clone() }
    }

    /// Repeats a request until the response is as expected: the voter may not know the new member yet, and on a busy
    /// machine a connection may close before the reason has arrived.
    async fn call_until(
        &self,
        quic: &Quic,
        request: Bytes,
        wanted: impl Fn(&Result<Bytes, CallError>) -> bool,
    ) -> Result<Bytes, CallError> {
        let end = Instant::now() + RECORD_TIMEOUT;
        loop {
            let answer =
                quic.call(&self.voter(), Priority::High, request.clone(), CALL_TIMEOUT).await;
            if wanted(&answer) || Instant::now() > end {
                return answer;
            }
        }
    }

    /// Waits for the audit record of a refusal.
    async fn wait_for_refusal_record(&self, operation: &str, reason: &str, since: Instant) {
        let who =
            format!("f1 (node {}) from 127.0.0.1 was refused: {operation}", self.joined.node_id);
        let is_it = |text: &str| {
            [who.as_str(), reason, "\"client_ip\":\"127.0.0.1\""]
                .iter()
                .all(|mark| text.contains(mark))
        };
        let chain = || self.node.core.state.audit_records(1, 100, 1 << 20).unwrap();
        wait_until("the record", || chain().iter().any(|(_, record)| is_it(&record.text))).await;
        let took = since.elapsed();
        println!("{operation} is in the chain {took:.2?} after it was tried: {reason}");
        assert!(took < RECORD_TIMEOUT, "{took:?}");
    }

    async fn shutdown(self) {
        drop(verify_chain(&self.node));
        drop(self.jobs);
        self.node.core.stop().await;
    }
}

/// An encoded vote request: version, tag, term, node, no last entry, no transfer.
fn vote_request(term: u64, node: u64) -> Bytes {
    [&[1, 1][..], &term.to_be_bytes(), &node.to_be_bytes(), &[0, 0, 0]].concat().into()
}

/// An encoded heartbeat: version, vote, no previous entry, nothing committed, age, no entries.
fn heartbeat(term: u64, node: u64) -> Bytes {
    let rest = [1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
    [&[1][..], &term.to_be_bytes(), &node.to_be_bytes(), &rest].concat().into()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stolen_cluster_key_without_a_node_key_is_refused_and_recorded() {
    let scene = Fixture::new().await;
    let disk = tempfile::tempdir().unwrap();
    let (key, _) = NodeKey::generate().unwrap();
    let (_, certificate) = scene.credentials().await;
    let (quic, handle) = scene.connect_as_follower((key, certificate), disk.path()).await;
    let is_told = |answer: &Result<Bytes, CallError>| {
        let refused =
            answer.as_ref().map_err(ToString::to_string).expect_err("the peer was accepted");
        refused.contains("has not proven possession")
    };
    let answer = scene.call_until(&quic, vote_request(9, 1), is_told).await;
    assert!(is_told(&answer), "{answer:?}");
    let since = Instant::now();
    scene.wait_for_refusal_record("connect", "has not proven possession", since).await;
    handle.shutdown().await;
    scene.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_asks_for_a_vote_or_appends_is_refused_and_recorded() {
    let scene = Fixture::new().await;
    let disk = tempfile::tempdir().unwrap();
    let (quic, handle) = scene.connect_as_follower(scene.credentials().await, disk.path()).await;
    let term = scene.node.core.raft.status().term;
    let me = scene.joined.node_id;
    let since = Instant::now();
    let answer = scene.call_until(&quic, vote_request(term + 9, me), Result::is_ok).await;
    // The response is a refusal with the reason `forbidden`.
    assert_eq!(answer.unwrap()[..3], [1, 7, 6]);
    scene.wait_for_refusal_record("vote", "certificate cannot vote", since).await;

    let since = Instant::now();
    let mut pipe = quic.open(&scene.voter(), Lane::Append).await.unwrap();
    pipe.outgoing.send(heartbeat(term + 9, me)).await.unwrap();
    let answer = tokio::time::timeout(CALL_TIMEOUT, pipe.incoming.recv()).await.unwrap();
    assert!(!matches!(answer, Some(Ok(_))), "an append was answered: {answer:?}");
    scene.wait_for_refusal_record("append", "certificate cannot vote", since).await;
    let status = scene.node.core.raft.status();
    assert_eq!((status.leader, status.term), (Some(1), term), "the leader was disturbed");
    handle.shutdown().await;
    scene.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_the_certificate_of_a_seed_is_refused_and_recorded() {
    let scene = Fixture::new().await;
    let disk = tempfile::tempdir().unwrap();
    let of_seed = CertificateWithKey {
        certificate_pem: scene.seed.certificate_pem.clone(),
        key_pem: scene.seed.key_pem.clone().into(),
    };
    let (key, _) = scene.credentials().await;
    let (quic, handle) = scene.connect_as_follower((key, of_seed), disk.path()).await;
    let is_told = |answer: &Result<Bytes, CallError>| {
        answer
            .as_ref()
            .expect_err("the peer was accepted")
            .to_string()
            .contains("only permits joining")
    };
    let answer = scene.call_until(&quic, vote_request(9, 1), is_told).await;
    assert!(is_told(&answer), "{answer:?}");
    scene.wait_for_refusal_record("connect", "only permits joining", Instant::now()).await;
    handle.shutdown().await;
    scene.shutdown().await;
}
