//! The simulated network: delay, loss, duplication, narrow links, and cuts in one or both directions, all chosen by
//! the seed.
//!
//! Like QUIC it carries requests with a response, and ordered pipes. On a pipe, loss only delays
//! frames; if the peer stays unreachable, both ends break. A request may arrive twice, as after a
//! retry of its sender, except a proposal: QUIC delivers at most once, and proposals are not retried.
//!
//! It also tracks which terms nodes have promised to peers: see [`SimNetwork::promised_term`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use conclave_raft::testing::sim as raft_sim;
use conclave_raft::testing::sim::CallKind;
use conclave_raft::transport::Origin;
use conclave_raft::transport::Question;
use conclave_raft::{
    AdmissionError, CallError, Identity, Lane, Members, NodeKey, Peer, PeerIdentity, PeerKind,
    PeerServer, Pipe, Priority, Transport,
};
use futures::future::BoxFuture;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::trace::Trace;
use crate::rng::Rng;

/// How long a pipe keeps frames for an unreachable peer before it breaks.
const PIPE_TIMEOUT: Duration = Duration::from_millis(1500);
/// QUIC repeats a lost message or breaks the connection, so no loss makes a call wait for a deadline of minutes.
const CALL_TIME_MAX: Duration = Duration::from_secs(30);
/// Checks per thousand that find a refusal whether or not the peer runs.
const FORGED_REFUSALS: u64 = 20;
/// Pause between two transmissions of a frame.
const RETRANSMIT_INTERVAL: Duration = Duration::from_millis(40);

/// The current network conditions.
#[derive(Debug, Clone, Copy)]
pub struct NetworkConditions {
    /// Lost messages per thousand.
    pub loss: u64,
    /// Duplicated requests per thousand.
    pub duplicates: u64,
    /// Minimum delay in microseconds.
    pub delay_min_us: u64,
    /// Maximum delay in microseconds.
    pub delay_max_us: u64,
}

impl NetworkConditions {
    /// No loss, delays below a millisecond.
    pub const GOOD: Self = Self { loss: 0, duplicates: 0, delay_min_us: 100, delay_max_us: 900 };
}

/// The network of one simulation. Clones share it.
#[derive(Clone)]
pub struct SimNetwork(Arc<Mutex<NetworkState>>);

/// Whether the second node accepts the certificate of the first.
type CertificateCheck = Arc<dyn Fn(u64, u64) -> bool + Send + Sync>;

struct NetworkState {
    rng: Rng,
    conditions: NetworkConditions,
    /// Cut links, as (from, to).
    cut: BTreeSet<(u64, u64)>,
    /// A node that receives entries and snapshots at this many bytes per second.
    narrow_link: Option<(u64, u64)>,
    /// The nodes at the second site, and the additional delay between the sites; `None` while that link is down.
    far: (BTreeSet<u64>, Option<Duration>),
    /// By node and timeline number: when it last received a vote request or a pipe to which it then responded.
    responses: BTreeMap<(u64, u64), Instant>,
    attached: BTreeMap<u64, AttachedNode>,
    /// By node: the node that has taken over its address.
    heirs: BTreeMap<u64, u64>,
    /// Pairs of processes that have completed the handshake.
    handshakes: BTreeSet<[(u64, u64); 2]>,
    accepts_certificate: Option<CertificateCheck>,
    /// The highest term that each node has promised.
    promised_terms: BTreeMap<u64, u64>,
    start: Instant,
    trace: Trace,
}

#[derive(Clone)]
struct AttachedNode {
    incarnation: u64,
    server: Arc<dyn PeerServer>,
    members: Arc<Members>,
    disk_state: Bytes,
}

impl SimNetwork {
    /// A network without nodes or faults. Must be created inside the simulation's runtime.
    pub fn new(rng: Rng, trace: Trace) -> Self {
        Self(Arc::new(Mutex::new(NetworkState {
            rng,
            conditions: NetworkConditions::GOOD,
            cut: BTreeSet::new(),
            narrow_link: None,
            far: (BTreeSet::new(), None),
            responses: BTreeMap::new(),
            attached: BTreeMap::new(),
            heirs: BTreeMap::new(),
            handshakes: BTreeSet::new(),
            accepts_certificate: None,
            promised_terms: BTreeMap::new(),
            start: Instant::now(),
            trace,
        })))
    }

    /// The transport of one process of a node.
    pub fn transport(&self, node: u64, life: u64) -> Arc<dyn Transport> {
        Arc::new(SimTransport {
            network: self.clone(),
            node,
            incarnation: life,
            key: OnceLock::new(),
        })
    }

    /// Changes the network conditions.
    pub fn set_conditions(&self, weather: NetworkConditions) {
        self.lock().conditions = weather;
    }

    /// Limits the bytes per second of the entries and snapshots for one node. As in QUIC, its other messages overtake them.
    pub(super) fn set_narrow_link(&self, node_and_rate: Option<(u64, u64)>) {
        self.lock().narrow_link = node_and_rate;
    }

    /// How long a frame occupies the link to a node.
    fn transfer_time(&self, to: u64, lane: Lane, frame: &Bytes) -> Duration {
        let link = self.lock().narrow_link.filter(|(node, _)| *node == to && lane != Lane::Control);
        link.map_or(Duration::ZERO, |(_, rate)| {
            Duration::from_micros(frame.len() as u64 * 1_000_000 / rate)
        })
    }

    /// Cuts the link in one direction.
    pub fn cut(&self, from: u64, to: u64) {
        self.lock().cut.insert((from, to));
    }

    /// Sets the delay between these nodes and all others; `None` cuts them off.
    pub(super) fn set_site_link(&self, far: BTreeSet<u64>, delay: Option<Duration>) {
        self.lock().far = (far, delay);
    }

    /// Whether a node has responded to a Raft message that arrived after `since`, from a timeline below `number`.
    pub(super) fn has_responded_below(&self, node: u64, number: u64, since: Instant) -> bool {
        self.lock().responses.range((node, 0)..(node, number)).any(|(_, at)| *at > since)
    }

    fn note_response(&self, node: u64, timeline: u64, received_at: Instant) {
        let mut inner = self.lock();
        let last = inner.responses.entry((node, timeline)).or_insert(received_at);
        *last = received_at.max(*last);
    }

    /// Restores all links, except the one between sites.
    pub fn heal(&self) {
        self.lock().cut.clear();
    }

    /// Checks certificates in each handshake from now on.
    pub(super) fn check_certificates(&self, check: CertificateCheck) {
        self.lock().accepts_certificate = Some(check);
    }

    /// Makes all further calls and pipes start with a new handshake.
    pub(super) fn forget_handshakes(&self) {
        self.lock().handshakes.clear();
    }

    /// Sends the inquiries for one node to another. Any other call would be refused there.
    pub(super) fn take_over_address(&self, of: u64, heir: u64) {
        self.lock().heirs.insert(of, heir);
    }

    /// Removes a node whose process has ended.
    pub fn detach(&self, node: u64) {
        self.lock().attached.remove(&node);
    }

    /// The highest term in which a node has granted a vote, led, or accepted entries. The node must
    /// never forget that term.
    pub fn promised_term(&self, node: u64) -> u64 {
        self.lock().promised_terms.get(&node).copied().unwrap_or(0)
    }

    fn note_promise(&self, node: u64, term: u64) {
        let mut inner = self.lock();
        let promised = inner.promised_terms.entry(node).or_default();
        *promised = term.max(*promised);
    }

    fn lock(&self) -> MutexGuard<'_, NetworkState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The delay of a message; none when it is lost.
    fn draw_delay(&self, from: u64, to: u64) -> Option<Duration> {
        let mut inner = self.lock();
        let NetworkConditions { loss, delay_min_us, delay_max_us, .. } = inner.conditions;
        let delay = inner.rng.between(delay_min_us, delay_max_us);
        let is_lost = inner.rng.chance(loss);
        let arrives = !is_lost && !inner.cut.contains(&(from, to));
        let (far, distance) = &inner.far;
        let distance =
            if far.contains(&from) == far.contains(&to) { Duration::ZERO } else { (*distance)? };
        arrives.then(|| distance + Duration::from_micros(delay))
    }

    /// Delivers one message. Returns when it has arrived; if it is lost, never.
    async fn transmit(&self, from: u64, to: u64, what: &str, bytes: &[u8]) {
        match self.draw_delay(from, to) {
            Some(delay) => sleep(delay).await,
            None => std::future::pending().await,
        }
        let inner = self.lock();
        let at = u64::try_from(inner.start.elapsed().as_millis()).unwrap_or(u64::MAX);
        inner.trace.event(at, what, &[from, to], bytes);
    }

    fn find(&self, node: u64) -> Option<AttachedNode> {
        self.lock().attached.get(&node).cloned()
    }

    /// Whether both processes are still running.
    fn are_running(&self, ends: [(u64, u64); 2]) -> bool {
        let inner = self.lock();
        ends.iter()
            .all(|(node, life)| inner.attached.get(node).is_some_and(|at| at.incarnation == *life))
    }

    /// Checks membership and the disk state of both ends, once for each pair of processes.
    async fn handshake(&self, from: (u64, u64), peer: &Peer) -> Result<AttachedNode, CallError> {
        let unreachable = |reason: &str| CallError::Unreachable {
            peer: peer.to_string(),
            reason: reason.to_owned(),
        };
        let target = self.find(peer.id).ok_or_else(|| unreachable("nobody listens there"))?;
        let sender = self
            .find(from.0)
            .filter(|attached| attached.incarnation == from.1)
            .ok_or_else(|| unreachable("this process is gone"))?;
        if target.members.get(from.0).is_none() {
            target.members.report_maybe_outdated();
            return Err(unreachable("not a member there"));
        }
        let ends = [from, (peer.id, target.incarnation)];
        if !self.lock().handshakes.contains(&ends) {
            let accepts = self.lock().accepts_certificate.clone();
            if accepts.is_some_and(|accepts| !accepts(from.0, peer.id) || !accepts(peer.id, from.0))
            {
                return Err(unreachable("invalid certificate"));
            }
            let refused = |error: AdmissionError| unreachable(&format!("refused: {error}"));
            target
                .server
                .admit(from.0, sender.disk_state.clone(), Origin::MemberAddress)
                .await
                .map_err(refused)?;
            sender
                .server
                .admit(peer.id, target.disk_state.clone(), Origin::MemberAddress)
                .await
                .map_err(refused)?;
            self.lock().handshakes.insert(ends);
        }
        Ok(target)
    }
}

/// The transport of one process of a node.
struct SimTransport {
    network: SimNetwork,
    node: u64,
    incarnation: u64,
    key: OnceLock<Option<NodeKey>>,
}

/// The key of a simulated node follows from its ID.
pub(super) fn node_key(node: u64) -> Option<NodeKey> {
    /// An Ed25519 key in PKCS#8, up to its seed (RFC 8410 section 7).
    const PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";
    NodeKey::from_pkcs8(&[PREFIX, node.to_be_bytes().repeat(4).as_slice()].concat()).ok()
}

impl SimTransport {
    fn peer_identity(&self) -> PeerIdentity {
        PeerIdentity {
            who: PeerKind::Member(self.node),
            follower_certificate: false,
            address: None,
        }
    }
}

impl Transport for SimTransport {
    fn serve(&self, server: Arc<dyn PeerServer>, members: Arc<Members>, disk_state: Bytes) {
        let attached = AttachedNode { incarnation: self.incarnation, server, members, disk_state };
        self.network.lock().attached.insert(self.node, attached);
    }

    fn call(
        &self,
        to: &Peer,
        _urgency: Priority,
        request: Bytes,
        within: Duration,
    ) -> BoxFuture<'static, Result<Bytes, CallError>> {
        let (network, from, identity) =
            (self.network.clone(), (self.node, self.incarnation), self.peer_identity());
        let to = to.clone();
        let peer = to.to_string();
        let exchange = async move {
            network.transmit(from.0, to.id, "ask", &request).await;
            let target = network.handshake(from, &to).await?;
            let kind = raft_sim::call_kind(&request);
            let (timeline, received_at) = (raft_sim::timeline_number(&request), Instant::now());
            let again = {
                let mut inner = network.lock();
                let duplicates = inner.conditions.duplicates;
                inner.rng.chance(duplicates)
            };
            if again && kind != CallKind::Proposal {
                let (server, request) = (Arc::clone(&target.server), request.clone());
                let (network, to) = (network.clone(), to.id);
                tokio::spawn(async move {
                    network.transmit(from.0, to, "ask again", &request).await;
                    // The sender of a duplicate gets only one response.
                    drop(server.call(identity, request).await);
                });
            }
            // The request is processed even when the sender has given up.
            let server = Arc::clone(&target.server);
            let task = tokio::spawn(async move { server.call(identity, request).await });
            let broken = |reason: &str| CallError::Broken {
                peer: to.to_string(),
                reason: reason.to_owned(),
            };
            let answer = task.await.map_err(|error| broken(&error.to_string()))?;
            if let CallKind::Vote(term) = kind
                && raft_sim::grants(&answer)
            {
                network.note_promise(to.id, term);
                network.note_response(to.id, timeline, received_at);
            }
            network.transmit(to.id, from.0, "answer", &answer).await;
            if network.are_running([from, (to.id, target.incarnation)]) {
                Ok(answer)
            } else {
                Err(broken("a process is gone"))
            }
        };
        Box::pin(async move {
            let waited = within.min(CALL_TIME_MAX);
            timeout(waited, exchange).await.unwrap_or(Err(CallError::Timeout { peer, waited }))
        })
    }

    fn open(&self, to: &Peer, lane: Lane) -> BoxFuture<'static, Result<Pipe, CallError>> {
        let (network, from, identity) =
            (self.network.clone(), (self.node, self.incarnation), self.peer_identity());
        let to = to.clone();
        Box::pin(async move {
            let shake = async {
                network.transmit(from.0, to.id, "open", &[]).await;
                let target = network.handshake(from, &to).await?;
                network.transmit(to.id, from.0, "opened", &[]).await;
                Ok(target)
            };
            let too_late = CallError::Timeout { peer: to.to_string(), waited: PIPE_TIMEOUT };
            let target = timeout(PIPE_TIMEOUT, shake).await.unwrap_or(Err(too_late))?;
            let ends = [from, (to.id, target.incarnation)];
            let (near, far) = pipe(&network, ends, lane);
            tokio::spawn(async move { target.server.pipe(identity, lane, far).await });
            Ok(near)
        })
    }

    fn take_refusal(&self, peer: u64) -> Option<Instant> {
        // A third of the processes is behind a firewall, and depends on election timeouts.
        let is_filtered = (self.node + self.incarnation).is_multiple_of(3);
        let is_closed = self.network.find(peer).is_none();
        let is_forged = self.network.lock().rng.chance(FORGED_REFUSALS);
        (is_forged || is_closed && !is_filtered).then(Instant::now)
    }

    fn identity(&self) -> Option<Identity> {
        let key = self.key.get_or_init(|| node_key(self.node)).clone()?;
        Some(Identity { cluster: [0; 16], node_id: self.node, key, disk_state: Bytes::new() })
    }

    fn inquire(
        &self,
        to: &Peer,
        question: Question,
    ) -> BoxFuture<'static, Option<(Bytes, [u8; 32])>> {
        let (network, from) = (self.network.clone(), (self.node, self.incarnation));
        let to = network.lock().heirs.get(&to.id).copied().unwrap_or(to.id);
        Box::pin(async move {
            network.find(to)?;
            network.transmit(from.0, to, "connect", &[]).await;
            network.transmit(to, from.0, "connected", &[]).await;
            let binding: [u8; 32] = network.lock().rng.bytes();
            let question = question(&binding);
            network.transmit(from.0, to, "inquire", &question).await;
            let target = network.find(to)?;
            let ends = [from, (to, target.incarnation)];
            network.are_running(ends).then_some(())?;
            let answer = target.server.answer_inquiry(None, &binding, &question)?;
            network.transmit(to, from.0, "answer", &answer).await;
            network.are_running(ends).then_some((answer, binding))
        })
    }

    fn record_timeout(&self, _to: &Peer, _lane: Lane) {
        // Connections never become stale here: each new process does a new handshake.
    }

    fn close(&self) -> BoxFuture<'static, ()> {
        let mut inner = self.network.lock();
        if inner
            .attached
            .get(&self.node)
            .is_some_and(|attached| attached.incarnation == self.incarnation)
        {
            inner.attached.remove(&self.node);
        }
        Box::pin(async {})
    }
}

/// Tracks the terms promised by the frames of one pipe.
#[derive(Clone)]
struct PromisedTerms {
    lane: Lane,
    /// The node that opened the pipe: a leader, if the pipe carries appends.
    leader: u64,
    /// Terms of unacknowledged appends, in order.
    unanswered: Arc<Mutex<VecDeque<u64>>>,
    /// The timeline number in the first frame, and when that was sent.
    first: Arc<OnceLock<(u64, Instant)>>,
}

impl PromisedTerms {
    fn note(&self, network: &SimNetwork, from: u64, frame: &Bytes) {
        let (timeline, sent_at) =
            *self.first.get_or_init(|| (raft_sim::timeline_number(frame), Instant::now()));
        if from != self.leader {
            network.note_response(from, timeline, sent_at);
        }
        if !matches!(self.lane, Lane::Control | Lane::Append) {
            return;
        }
        let mut unanswered = self.unanswered.lock().unwrap_or_else(PoisonError::into_inner);
        if from == self.leader {
            let Some(term) = raft_sim::leader_term(frame) else { return };
            network.note_promise(from, term);
            unanswered.push_back(term);
        } else if let Some(term) = unanswered.pop_front()
            && raft_sim::takes_entries(frame)
        {
            network.note_promise(from, term);
        }
    }
}

/// Two ends of one pipe, and the tasks that carry frames between them.
fn pipe(network: &SimNetwork, ends: [(u64, u64); 2], lane: Lane) -> (Pipe, Pipe) {
    let (near_out, from_near) = mpsc::channel(Pipe::DEPTH);
    let (far_out, from_far) = mpsc::channel(Pipe::DEPTH);
    let (to_near, near_in) = mpsc::channel(Pipe::DEPTH);
    let (to_far, far_in) = mpsc::channel(Pipe::DEPTH);
    let broken = Arc::new(watch::Sender::new(false));
    let [near, far] = ends;
    let promises =
        PromisedTerms { lane, leader: near.0, unanswered: Arc::default(), first: Arc::default() };
    for (frames, deliver, ends) in
        [(from_near, to_far, [near, far]), (from_far, to_near, [far, near])]
    {
        let (stamped, arriving) = mpsc::channel(Pipe::DEPTH);
        let sent = (frames, promises.clone());
        tokio::spawn(send_frames(network.clone(), ends, sent, stamped, Arc::clone(&broken)));
        tokio::spawn(deliver_frames(network.clone(), ends, arriving, deliver, Arc::clone(&broken)));
    }
    (Pipe { outgoing: near_out, incoming: near_in }, Pipe { outgoing: far_out, incoming: far_in })
}

/// Assigns each frame its arrival time, never before that of the previous one.
async fn send_frames(
    network: SimNetwork,
    ends: [(u64, u64); 2],
    (mut frames, promises): (mpsc::Receiver<Bytes>, PromisedTerms),
    stamped: mpsc::Sender<(Instant, Bytes)>,
    broken: Arc<watch::Sender<bool>>,
) {
    let [from, to] = ends;
    let mut last = Instant::now();
    while let Some(frame) = frames.recv().await {
        promises.note(&network, from.0, &frame);
        let first_try = Instant::now();
        let delay = loop {
            if let Some(delay) = network.draw_delay(from.0, to.0) {
                break delay;
            }
            if first_try.elapsed() > PIPE_TIMEOUT || !network.are_running(ends) {
                broken.send_replace(true);
                return;
            }
            sleep(RETRANSMIT_INTERVAL).await;
        };
        last =
            last.max(Instant::now() + delay) + network.transfer_time(to.0, promises.lane, &frame);
        if stamped.send((last, frame)).await.is_err() {
            return;
        }
    }
}

/// Delivers frames at their arrival time, or an error when the pipe has broken.
async fn deliver_frames(
    network: SimNetwork,
    ends: [(u64, u64); 2],
    mut arriving: mpsc::Receiver<(Instant, Bytes)>,
    deliver: mpsc::Sender<Result<Bytes, CallError>>,
    broken: Arc<watch::Sender<bool>>,
) {
    let [from, to] = ends;
    let mut breaks = broken.subscribe();
    loop {
        let next = tokio::select! {
            biased;
            _ = breaks.wait_for(|broken| *broken) => None,
            next = arriving.recv() => next.map(Ok).or(Some(Err(()))),
        };
        match next {
            Some(Ok((at, frame))) => {
                sleep_until(at).await;
                if !network.are_running(ends) {
                    broken.send_replace(true);
                    continue;
                }
                {
                    let inner = network.lock();
                    let now = u64::try_from(inner.start.elapsed().as_millis()).unwrap_or(u64::MAX);
                    inner.trace.event(now, "frame", &[from.0, to.0], &frame);
                }
                if deliver.send(Ok(frame)).await.is_err() {
                    return;
                }
            }
            // The sending half was dropped: the stream has ended in order.
            Some(Err(())) => return,
            None => {
                let reason = "out of reach".to_owned();
                let error = CallError::Broken { peer: format!("node {}", from.0), reason };
                // The receiver may be gone itself.
                deliver.send(Err(error)).await.ok();
                return;
            }
        }
    }
}
