//! Test clusters in temporary directories: certificate authority, nodes and helper functions.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use conclave_domain::model::command::{self, Actor, Command, Envelope};
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::model::records::{
    Digest, Fingerprint, JoinToken, MemberRole, RequestId, Sealed,
};
use conclave_domain::types::id::Id;
use conclave_domain::types::time::Timestamp;
use conclave_raft::{
    CommittedCommand, Config, Identity, KnownMember, NodeInfo, NodeKey, NodeParts, NodeRole,
    ProposeError, Quic, QuicError, QuicSettings, RaftHandle, Tls, TlsMaterial, Versions,
};
use conclave_storage::disk::sim::SimDisk;
use conclave_storage::{Datadir, FailPoints, LogStore, StateStore};
use conclave_toolbox::relay::{Link, Relay};
use rcgen::{
    BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, SanType,
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

/// The name on every certificate of a test cluster.
pub(crate) const CLUSTER_DNS_NAME: &str = "cluster.test";

/// A certificate authority.
pub(crate) struct TestAuthority {
    issuer: Issuer<'static, KeyPair>,
    root: CertificateDer<'static>,
}

impl TestAuthority {
    pub(crate) fn new() -> Self {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let root = params.self_signed(&key).unwrap().der().clone();
        Self { issuer: Issuer::new(params, key), root }
    }

    /// A certificate for `name` with a SPIFFE id of that role.
    pub(crate) fn material(&self, name: &str, role: &str) -> TlsMaterial {
        self.material_for_years(name, role, 2000..4000)
    }

    pub(crate) fn material_for_years(
        &self,
        name: &str,
        role: &str,
        years: std::ops::Range<i32>,
    ) -> TlsMaterial {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(vec![name.to_owned()]).unwrap();
        params.not_before = rcgen::date_time_ymd(years.start, 1, 1);
        params.not_after = rcgen::date_time_ymd(years.end, 1, 1);
        let uri = format!("spiffe://test.conclave/cluster/{role}");
        params.subject_alt_names.push(SanType::URI(uri.as_str().try_into().unwrap()));
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let leaf = params.signed_by(&key, &self.issuer).unwrap();
        TlsMaterial {
            chain: vec![leaf.der().clone()],
            key: PrivateKeyDer::try_from(key.serialize_der()).unwrap(),
            roots: vec![self.root.clone()],
            names: vec![CLUSTER_DNS_NAME.to_owned()],
        }
    }

    pub(crate) fn tls(&self) -> Tls {
        Tls::new(self.material(CLUSTER_DNS_NAME, "voter")).unwrap()
    }
}

/// A node: the data that survives restarts, and its running member.
pub(crate) struct TestNode {
    pub(crate) id: u64,
    pub(crate) role: NodeRole,
    pub(crate) folder: tempfile::TempDir,
    /// Used instead of the folder.
    pub(crate) disk: Option<SimDisk>,
    pub(crate) fail_points: FailPoints,
    pub(crate) key: NodeKey,
    pub(crate) address: SocketAddr,
    /// The simulated slow link to it, if it has one.
    pub(crate) relay: Option<Relay>,
    /// The protocol versions it offers.
    pub(crate) versions: Versions,
    /// Changes to [`config`].
    pub(crate) settings: fn(&mut Config),
    /// Whether it checks commands before they go into the log; old versions did not.
    pub(crate) checks_commands: bool,
    pub(crate) running: Option<RunningNode>,
}

pub(crate) struct RunningNode {
    pub(crate) handle: RaftHandle,
    pub(crate) state: StateStore,
    pub(crate) tls: Tls,
    /// Its endpoint, for sending invalid requests.
    pub(crate) quic: Quic,
    pub(crate) failed: Arc<AtomicBool>,
}

/// Settings for tests: frequent snapshots and short timeouts.
pub(crate) fn config(id: u64) -> Config {
    Config {
        snapshot_every: 50,
        entries_kept: 20,
        propose_timeout: Duration::from_secs(5),
        search_after: Duration::from_secs(1),
        followers_may_propose: true,
        ..Config::new(id)
    }
}

pub(crate) const CLUSTER: [u8; 16] = *b"a test cluster!!";

impl TestNode {
    pub(crate) fn new(id: u64, role: NodeRole) -> Self {
        let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        let address = socket.local_addr().unwrap();
        let folder = tempfile::tempdir().unwrap();
        let (key, _) = NodeKey::generate().unwrap();
        Self {
            id,
            role,
            folder,
            disk: None,
            fail_points: FailPoints::default(),
            key,
            address,
            relay: None,
            versions: Versions::OURS,
            settings: |_| {},
            checks_commands: true,
            running: None,
        }
    }

    pub(crate) fn info(&self) -> NodeInfo {
        NodeInfo {
            name: format!("node-{}", self.id),
            role: self.role,
            node_key: self.key.public_key(),
            peer_address: self.relay.as_ref().map_or(self.address, |line| line.address).to_string(),
            api_url: format!("https://node-{}", self.id),
        }
    }

    pub(crate) fn identity(&self) -> Identity {
        Identity {
            cluster: CLUSTER,
            node_id: self.id,
            key: self.key.clone(),
            disk_state: Bytes::new(),
        }
    }

    pub(crate) async fn start(&mut self, tls: Tls, known: &[KnownMember]) {
        self.try_start(tls, known).await.unwrap();
    }

    pub(crate) async fn try_start(
        &mut self,
        tls: Tls,
        known: &[KnownMember],
    ) -> Result<(), conclave_raft::StartError> {
        let (root, points) = (self.folder.path(), self.fail_points.clone());
        let datadir = match self.disk.clone() {
            Some(disk) => Datadir::on_disk(Arc::new(disk), root, points).unwrap(),
            None => Datadir::open(root, points).unwrap(),
        };
        let (log, _) = LogStore::open(&datadir).unwrap();
        let state = StateStore::open(&datadir).unwrap();
        let quic = self.bind(&tls).await;
        let failed = Arc::new(AtomicBool::new(false));
        let has_failed = Arc::clone(&failed);
        let mut config = Config { known_members: known.to_vec(), ..config(self.id) };
        (self.settings)(&mut config);
        let reads_first = self.checks_commands;
        let parts = NodeParts {
            mark_file: None,
            host: None,
            config,
            log,
            state: state.clone(),
            transport: Arc::new(quic.clone()),
            on_fatal_error: Arc::new(move |text| {
                eprintln!("fault: {text}");
                has_failed.store(true, Ordering::SeqCst);
            }),
            check_command: Arc::new(move |bytes| {
                if reads_first { command::codec::validate(bytes) } else { Ok(()) }
            }),
        };
        let handle = RaftHandle::start(parts).await?;
        self.running = Some(RunningNode { handle, state, tls, quic, failed });
        Ok(())
    }

    /// Binds the endpoint. The one from before a restart is closed asynchronously, so this retries.
    pub(crate) async fn bind(&self, tls: &Tls) -> Quic {
        for _ in 0..500 {
            let settings = QuicSettings {
                versions: self.versions,
                ..QuicSettings::new(self.address, [self.id as u8; 32])
            };
            match Quic::bind(settings, tls, self.identity()) {
                Err(QuicError::Bind { source, .. })
                    if source.kind() == std::io::ErrorKind::AddrInUse =>
                {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
                bound => return bound.unwrap(),
            }
        }
        panic!("{} stays in use", self.address);
    }

    pub(crate) async fn stop(&mut self) {
        if let Some(running) = self.running.take() {
            running.handle.shutdown().await;
            assert!(!running.failed.load(Ordering::SeqCst), "node {} failed", self.id);
            drop(running);
            // The engine drops the stores asynchronously.
            for _ in 0..500 {
                match Datadir::open(self.folder.path(), FailPoints::default()) {
                    Ok(_) => return,
                    Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
                }
            }
            panic!("node {} still locks its data directory", self.id);
        }
    }

    pub(crate) fn handle(&self) -> &RaftHandle {
        &self.running.as_ref().unwrap().handle
    }

    pub(crate) fn state(&self) -> &StateStore {
        &self.running.as_ref().unwrap().state
    }
}

/// Several nodes with one authority; node ids are positions in `nodes`, starting at 1.
pub(crate) struct TestCluster {
    pub(crate) authority: TestAuthority,
    /// The simulated link to nodes that are added from now on; `None` for a direct connection.
    pub(crate) link: Option<Link>,
    pub(crate) nodes: Vec<TestNode>,
}

impl TestCluster {
    /// A cluster of that many voters.
    pub(crate) async fn start(voters: u64) -> Self {
        Self::create(NEWEST, voters, None).await
    }

    /// Like [`Self::start`], with this link to each voter.
    pub(crate) async fn start_with_link(voters: u64, link: Option<Link>) -> Self {
        Self::create(NEWEST, voters, link).await
    }

    /// A cluster that was created at this feature level, for tests of earlier rules.
    pub(crate) async fn at_level(level: u32, voters: u64) -> Self {
        Self::create(level, voters, None).await
    }

    async fn create(level: u32, voters: u64, link: Option<Link>) -> Self {
        let mut cluster = Self { authority: TestAuthority::new(), link, nodes: Vec::new() };
        let mut first = cluster.next_node(NodeRole::Voter).await;
        first.start(cluster.authority.tls(), &[]).await;
        first.handle().initialize(first.info()).await.unwrap();
        cluster.nodes.push(first);
        cluster.leader().await;
        let raise = encoded(next_tag(), Command::RaiseLevel { level });
        cluster.node(1).handle().propose(raise).await.unwrap();
        for _ in 1..voters {
            cluster.add(NodeRole::Voter).await;
        }
        cluster
    }

    /// Adds a node with this role, and waits until it has caught up.
    pub(crate) async fn add(&mut self, role: NodeRole) -> u64 {
        let node = self.next_node(role).await;
        self.add_node(node).await
    }

    pub(crate) async fn next_node(&self, role: NodeRole) -> TestNode {
        let mut node = TestNode::new(self.nodes.len() as u64 + 1, role);
        if let Some(line) = self.link {
            node.relay = Some(
                Relay::start(([127, 0, 0, 1], 0).into(), node.address, move |_| line)
                    .await
                    .unwrap(),
            );
        }
        node
    }

    /// Adds the given node like [`Self::add`]; its id must be the next one.
    pub(crate) async fn add_node(&mut self, mut node: TestNode) -> u64 {
        let (id, role) = (node.id, node.role);
        let leader = self.leader().await;
        let leader = self.node(leader).handle().clone();
        leader.add_follower(id, node.info()).await.unwrap();
        let known: Vec<KnownMember> = leader.members().members.values().cloned().collect();
        node.start(self.authority.tls(), &known).await;
        self.nodes.push(node);
        let max_wait = Duration::from_secs(20);
        match role {
            NodeRole::Voter => {
                leader.promote(id, max_wait).await.unwrap();
            }
            NodeRole::Follower => leader.wait_caught_up(id, max_wait).await.unwrap(),
        }
        id
    }

    /// Restarts a node with changed settings.
    pub(crate) async fn restart(&mut self, id: u64, change: impl FnOnce(&mut TestNode)) {
        let known: Vec<KnownMember> =
            self.node(id).handle().members().members.values().cloned().collect();
        let tls = self.authority.tls();
        let node = self.node_mut(id);
        node.stop().await;
        change(node);
        node.start(tls, &known).await;
        self.leader().await;
    }

    pub(crate) fn node(&self, id: u64) -> &TestNode {
        &self.nodes[id as usize - 1]
    }

    pub(crate) fn node_mut(&mut self, id: u64) -> &mut TestNode {
        &mut self.nodes[id as usize - 1]
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = &TestNode> {
        self.nodes.iter().filter(|node| node.running.is_some())
    }

    /// Waits until one of the running nodes is a confirmed leader.
    pub(crate) async fn leader(&self) -> u64 {
        for _ in 0..1000 {
            let leader = self
                .running()
                .map(TestNode::handle)
                .filter(|handle| handle.is_leader())
                .max_by_key(|handle| handle.status().term);
            if let Some(leader) = leader
                && leader.read_barrier().await.is_ok()
            {
                return leader.status().node_id;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        panic!("no leader");
    }

    /// Proposes a command on a node and retries until it is committed; the request id makes this safe.
    pub(crate) async fn write(&self, id: u64, tag: u64) -> CommittedCommand {
        for _ in 0..1000 {
            match self.node(id).handle().propose(command(tag)).await {
                Ok(committed) => return committed,
                Err(ProposeError::NoLeader { .. } | ProposeError::Unknown) => {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
                Err(error) => panic!("{error}"),
            }
        }
        panic!("not committed");
    }

    /// Whether a node has applied the command with that tag.
    pub(crate) fn has_write(&self, id: u64, tag: u64) -> bool {
        self.node(id).state().read(|view| view.state.join_token(&digest(tag)).is_some())
    }

    pub(crate) async fn wait_converged(&self) {
        let leader = self.leader().await;
        let index = self.node(leader).handle().read_barrier().await.unwrap();
        for node in self.running() {
            node.handle().wait_applied(index, Duration::from_secs(20)).await.unwrap();
        }
    }

    pub(crate) async fn stop(mut self) {
        for node in &mut self.nodes {
            node.stop().await;
        }
    }
}

/// A number that is unique in this process.
pub(crate) fn next_tag() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    NEXT.fetch_add(1, Ordering::SeqCst)
}

fn digest(tag: u64) -> Digest {
    let mut digest = [0; 32];
    digest[..8].copy_from_slice(&tag.to_be_bytes());
    Digest(digest)
}

/// A command that any state accepts, identified by its tag.
pub(crate) fn command(tag: u64) -> Vec<u8> {
    let token = JoinToken {
        name: format!("node-{tag}"),
        role: MemberRole::Follower,
        expires_at: Timestamp(2_000_000_000_000),
        cidr: Vec::new(),
    };
    encoded(tag, Command::IssueJoinToken { digest: digest(tag), token })
}

/// A command with at least this many bytes, which changes nothing.
pub(crate) fn large_command(tag: u64, bytes: usize) -> Vec<u8> {
    let resource = Id::parse("acct:variable:none", None).unwrap();
    let value = Sealed(vec![7; bytes]);
    encoded(tag, Command::SetSecret { resource, value, fingerprint: Fingerprint([0; 16]) })
}

fn encoded(tag: u64, body: Command) -> Vec<u8> {
    command::codec::encode(&envelope(tag, body))
}

pub(crate) fn envelope(tag: u64, body: Command) -> Envelope {
    let mut request = [0; 16];
    request[..8].copy_from_slice(&tag.to_be_bytes());
    Envelope {
        request_id: RequestId(request),
        actor: Actor::Node,
        at: Timestamp(1_700_000_000_000),
        client_ip: String::new(),
        body,
    }
}
