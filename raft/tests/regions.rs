//! Simulation of voters in several regions: round trips and failover times are exact, whatever the
//! load of the machine.

#![expect(clippy::unwrap_used, reason = "helpers of tests fail loudly")]

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use conclave_raft::testing::sim;
use conclave_raft::{
    CallError, Config, KnownMember, Lane, Members, NodeInfo, NodeParts, NodeRole, Peer,
    PeerIdentity, PeerKind, PeerServer, Pipe, Priority, RaftHandle, Transport,
};
use conclave_storage::disk::sim::SimDisk;
use conclave_storage::{Datadir, FailPoints, LogStore, StateStore};
use futures::future::BoxFuture;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use conclave_domain::model::command::{self, Actor, Command, Envelope};
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::model::records::RequestId;
use conclave_domain::types::id::Id;
use conclave_domain::types::time::Timestamp;

const FSYNC: Duration = Duration::from_millis(5);

/// A simulated network with the same round trip between any two nodes.
#[derive(Clone)]
struct TestNetwork {
    round_trip: Duration,
    /// How long each node takes to sync its log.
    fsync: Duration,
    servers: Arc<Mutex<BTreeMap<u64, Arc<dyn PeerServer>>>>,
}

/// The transport of one node.
struct TestTransport {
    network: TestNetwork,
    id: u64,
}

impl TestNetwork {
    fn find(&self, id: u64) -> Option<Arc<dyn PeerServer>> {
        self.servers.lock().unwrap().get(&id).cloned()
    }

    /// Delivers frames in order, each after half a round trip.
    fn deliver(&self, mut from: mpsc::Receiver<Bytes>, to: mpsc::Sender<Result<Bytes, CallError>>) {
        let delay = self.round_trip / 2;
        let (leave, mut left) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            while let Some(frame) = from.recv().await {
                drop(leave.send((Instant::now() + delay, frame)));
            }
        });
        tokio::spawn(async move {
            while let Some((at, frame)) = left.recv().await {
                sleep_until(at).await;
                if to.send(Ok(frame)).await.is_err() {
                    return;
                }
            }
        });
    }
}

impl TestTransport {
    fn identity(&self) -> PeerIdentity {
        PeerIdentity { who: PeerKind::Member(self.id), follower_certificate: false, address: None }
    }
}

impl Transport for TestTransport {
    fn serve(&self, server: Arc<dyn PeerServer>, _members: Arc<Members>, _standing: Bytes) {
        self.network.servers.lock().unwrap().insert(self.id, server);
    }

    fn call(
        &self,
        to: &Peer,
        _urgency: Priority,
        request: Bytes,
        within: Duration,
    ) -> BoxFuture<'static, Result<Bytes, CallError>> {
        let (network, id, identity) = (self.network.clone(), to.id, self.identity());
        let late = CallError::Timeout { peer: to.to_string(), waited: within };
        Box::pin(async move {
            let exchange = async {
                sleep(network.round_trip / 2).await;
                let Some(server) = network.find(id) else { return std::future::pending().await };
                let answer = tokio::spawn(async move { server.call(identity, request).await });
                let answer = answer.await.unwrap();
                sleep(network.round_trip / 2).await;
                Ok(answer)
            };
            timeout(within, exchange).await.unwrap_or(Err(late))
        })
    }

    fn open(&self, to: &Peer, lane: Lane) -> BoxFuture<'static, Result<Pipe, CallError>> {
        let (network, identity, peer) = (self.network.clone(), self.identity(), to.clone());
        Box::pin(async move {
            let Some(server) = network.find(peer.id) else {
                sleep(network.round_trip).await;
                let reason = "nobody is there".to_owned();
                return Err(CallError::Unreachable { peer: peer.to_string(), reason });
            };
            let (near_out, from_near) = mpsc::channel(Pipe::DEPTH);
            let (far_out, from_far) = mpsc::channel(Pipe::DEPTH);
            let (to_near, near_in) = mpsc::channel(Pipe::DEPTH);
            let (to_far, far_in) = mpsc::channel(Pipe::DEPTH);
            network.deliver(from_near, to_far);
            network.deliver(from_far, to_near);
            let far = Pipe { outgoing: far_out, incoming: far_in };
            tokio::spawn(async move { server.pipe(identity, lane, far).await });
            Ok(Pipe { outgoing: near_out, incoming: near_in })
        })
    }

    fn record_timeout(&self, _to: &Peer, _lane: Lane) {}

    fn round_trips(&self) -> BTreeMap<u64, Duration> {
        self.network
            .servers
            .lock()
            .unwrap()
            .keys()
            .map(|id| (*id, self.network.round_trip))
            .collect()
    }

    fn close(&self) -> BoxFuture<'static, ()> {
        self.network.servers.lock().unwrap().remove(&self.id);
        Box::pin(std::future::ready(()))
    }
}

fn info(id: u64) -> NodeInfo {
    NodeInfo {
        name: format!("n{id}"),
        role: NodeRole::Voter,
        node_key: [u8::try_from(id).unwrap(); 32],
        peer_address: format!("n{id}:7443"),
        api_url: format!("https://n{id}"),
    }
}

async fn start(network: &TestNetwork, id: u64, known: Vec<KnownMember>) -> RaftHandle {
    let disk = Arc::new(SimDisk::new(id));
    let datadir = Datadir::on_disk(disk, Path::new("/data"), FailPoints::new()).unwrap();
    let parts = NodeParts {
        mark_file: None,
        host: None,
        config: Config { known_members: known, ..Config::new(id) },
        log: LogStore::open(&datadir).unwrap().0,
        state: StateStore::open(&datadir).unwrap(),
        transport: Arc::new(TestTransport { network: network.clone(), id }),
        on_fatal_error: Arc::new(|text: &str| println!("fault: {text}")),
        check_command: Arc::new(conclave_domain::model::command::codec::validate),
    };
    let tweaks = sim::Tweaks { fsync_delay: Some(network.fsync), ..sim::Tweaks::default() };
    sim::start(parts, tweaks).await.unwrap()
}

/// Waits until one of them is a confirmed leader.
async fn leader(nodes: &[RaftHandle]) -> RaftHandle {
    loop {
        for node in nodes.iter().filter(|node| node.is_leader()) {
            if node.read_barrier().await.is_ok() {
                return node.clone();
            }
        }
        sleep(Duration::from_millis(5)).await;
    }
}

/// A command that changes nothing; the number makes it unique.
fn command(number: u128) -> Vec<u8> {
    encoded(
        number,
        Command::ExpireSecret { resource: Id::parse("acct:variable:none", None).unwrap() },
    )
}

fn encoded(number: u128, body: Command) -> Vec<u8> {
    command::codec::encode(&Envelope {
        request_id: RequestId(number.to_be_bytes()),
        actor: Actor::Node,
        at: Timestamp(1_700_000_000_000),
        client_ip: String::new(),
        body,
    })
}

async fn start_voters(count: u64, round_trip: Duration, fsync: Duration) -> Vec<RaftHandle> {
    let network = TestNetwork { round_trip, fsync, servers: Arc::default() };
    let mut nodes = vec![start(&network, 1, Vec::new()).await];
    nodes[0].initialize(info(1)).await.unwrap();
    let raise = encoded(u128::MAX, Command::RaiseLevel { level: NEWEST });
    leader(&nodes).await.propose(raise).await.unwrap();
    for id in 2..=count {
        let first = leader(&nodes).await;
        first.add_follower(id, info(id)).await.unwrap();
        let known = first.members().members.values().cloned().collect();
        nodes.push(start(&network, id, known).await);
        first.promote(id, Duration::from_secs(20)).await.unwrap();
    }
    nodes
}

/// Checks that three voters with this round trip keep their leader under load, and elect a stable
/// new one after it stops. Returns how long there was no leader.
async fn run_failover(round_trip_ms: u64) -> Duration {
    let round_trip = Duration::from_millis(round_trip_ms);
    let mut nodes = start_voters(3, round_trip, FSYNC).await;
    let first = leader(&nodes).await;
    let leadership = first.leadership();
    for number in 0..15 {
        first.propose(command(number)).await.unwrap();
        sleep(Duration::from_millis(300)).await;
        assert!(
            nodes.iter().all(|node| node.leadership() == leadership),
            "{round_trip:?}: elected anew"
        );
    }

    first.shutdown().await;
    let lost = Instant::now();
    nodes.retain(|node| node.status().node_id != first.status().node_id);
    let second = leader(&nodes).await;
    let took = lost.elapsed();
    let leadership = second.leadership();
    sleep(Duration::from_secs(5)).await;
    assert!(
        nodes.iter().all(|node| node.leadership() == leadership),
        "{round_trip:?}: elected anew"
    );
    for node in nodes {
        node.shutdown().await;
    }
    took
}

#[tokio::test(start_paused = true)]
async fn distant_voters_keep_their_leader_and_replace_a_lost_one() {
    for (round_trip, most_ms) in [(1, 1500), (60, 3000), (200, 9000)] {
        for seed in 1..=3 {
            sim::seed(Some(seed));
            let took = run_failover(round_trip).await;
            println!("{round_trip} ms apart, seed {seed}: without a leader for {took:?}");
            assert!(took < Duration::from_millis(most_ms), "{round_trip} ms apart: {took:?}");
        }
    }
    sim::seed(None);
}

/// The longest of many overlapping barriers.
async fn slowest_barrier(node: &RaftHandle) -> Duration {
    let barriers = (0..100).map(async |number| {
        sleep(Duration::from_millis(number)).await;
        let started = Instant::now();
        node.read_barrier().await.unwrap();
        started.elapsed()
    });
    futures::future::join_all(barriers).await.into_iter().max().unwrap()
}

#[tokio::test(start_paused = true)]
async fn barriers_overlap_and_a_standby_of_three_voters_needs_one_round_trip() {
    sim::seed(Some(1));
    let round_trip = Duration::from_millis(30);
    for (voters, at_standby) in [(3, 1), (5, 2)] {
        let nodes = start_voters(voters, round_trip, FSYNC).await;
        sleep(Duration::from_secs(1)).await;
        for node in &nodes {
            let least = round_trip * if node.is_leader() { 1 } else { at_standby };
            let slowest = slowest_barrier(node).await;
            assert!(
                (least..least + round_trip / 3).contains(&slowest),
                "{voters} voters: {slowest:?}"
            );
        }
        for node in nodes {
            node.shutdown().await;
        }
    }
    sim::seed(None);
}

#[tokio::test(start_paused = true)]
async fn write_between_distant_voters_waits_little_for_the_writes_before_it() {
    sim::seed(Some(1));
    // A slow disk would group the writes by itself.
    let nodes = start_voters(3, Duration::from_millis(30), Duration::from_millis(1)).await;
    sleep(Duration::from_secs(5)).await;
    let leader = leader(&nodes).await;
    let write = async |number: u16| {
        sleep(Duration::from_millis(number.into())).await;
        let started = Instant::now();
        leader.propose(command(number.into())).await.unwrap();
        started.elapsed()
    };
    let alone = write(0).await;
    let slowest = futures::future::join_all((1..=200).map(write)).await.into_iter().max().unwrap();
    assert!(slowest < alone + Duration::from_millis(5), "{slowest:?}, but {alone:?} alone");
    for node in nodes {
        node.shutdown().await;
    }
    sim::seed(None);
}
