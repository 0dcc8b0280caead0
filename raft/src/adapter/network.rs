//! Implements openraft's network over a [`Transport`]: which lane each message uses, and when a
//! silent peer counts as unreachable.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt};
use openraft::base::BoxFuture;
use openraft::entry::RaftEntry;
use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use tokio::time::Instant;

use super::catch_up::CatchUps;
use super::common_prefix::CommonPrefix;
use super::convert;
use super::election_floor::ElectionFloor;
use super::quorum::QuorumTracker;
use super::snapshot::{SnapshotHandle, send_snapshot};
use crate::engine::clock::to_real_time;
use crate::engine::runtime::run_blocking;
use crate::engine::types::{EngineLogId, EngineVote, TypeConfig};
use crate::error::CallError;
use crate::timeline::fence::Fence;
use crate::transport::members::Members;
use crate::transport::{Lane, Peer, Pipe, Priority, Transport};
use crate::wire::node_info::NodeInfo;
use crate::wire::{latest as wire, transfer_time_max};

type RpcError = RPCError<TypeConfig>;

/// Maximum number of appends in flight to one peer.
const APPENDS_IN_FLIGHT_MAX: usize = 64;
/// How long a peer may be silent while appends are in flight, in addition to [`STALL_ROUND_TRIPS`].
const APPEND_STALL: Duration = Duration::from_secs(1);
const STALL_ROUND_TRIPS: u32 = 4;
/// How long a peer that still sends packets may take for the oldest append, because its disk may be
/// slow. Long appends get more time.
const APPEND_MAX: Duration = Duration::from_mins(1);

/// A session is busy while it has sent entries twice within this time.
const BUSY_WITHIN: Duration = Duration::from_millis(15);
/// How long a busy session waits for entries to announce a commit with. A peer's reads may wait that much longer.
const COMMIT_HOLD: Duration = Duration::from_millis(1);

/// Creates clients for the engine, one for each peer and lane.
pub(crate) struct Network {
    pub(crate) node_id: u64,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) members: Arc<Members>,
    pub(crate) fence: Arc<Fence>,
    pub(crate) quorum: Arc<QuorumTracker>,
    pub(crate) election_floor: Arc<ElectionFloor>,
    pub(crate) catch_ups: Arc<CatchUps>,
    pub(crate) snapshot_stall: Duration,
    /// Called with what a peer has acknowledged as durable: its id, the vote's term, and the log id.
    pub(crate) acknowledged: Arc<dyn Fn(u64, u64, EngineLogId) + Send + Sync>,
    /// Seeded bug: this peer is assumed to accept all entries and votes.
    #[cfg(feature = "simulation")]
    pub(crate) phantom: Option<u64>,
}

/// A client for one peer and lane.
pub(crate) struct PeerClient {
    node_id: u64,
    peer: Peer,
    members: Arc<Members>,
    lane: Lane,
    transport: Arc<dyn Transport>,
    fence: Arc<Fence>,
    quorum: Arc<QuorumTracker>,
    election_floor: Arc<ElectionFloor>,
    catch_ups: Arc<CatchUps>,
    snapshot_stall: Duration,
    acknowledged: Arc<dyn Fn(u64, u64, EngineLogId) + Send + Sync>,
    /// Reused by the next session if nothing is in flight on it.
    pipe: Option<Pipe>,
    prefix: CommonPrefix,
    is_phantom: bool,
}

impl Network {
    fn client(&self, target: u64, node: &NodeInfo, lane: Lane) -> PeerClient {
        #[cfg(feature = "simulation")]
        let is_phantom = self.phantom == Some(target);
        #[cfg(not(feature = "simulation"))]
        let is_phantom = false;
        PeerClient {
            node_id: self.node_id,
            peer: Peer { id: target, address: node.peer_address.clone() },
            members: Arc::clone(&self.members),
            lane,
            transport: Arc::clone(&self.transport),
            fence: Arc::clone(&self.fence),
            quorum: Arc::clone(&self.quorum),
            election_floor: Arc::clone(&self.election_floor),
            catch_ups: Arc::clone(&self.catch_ups),
            snapshot_stall: self.snapshot_stall,
            acknowledged: Arc::clone(&self.acknowledged),
            pipe: None,
            prefix: CommonPrefix::Unknown,
            is_phantom,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = PeerClient;

    async fn new_client(&mut self, target: u64, node: &NodeInfo) -> PeerClient {
        let prefix = CommonPrefix::applied(&self.fence.state);
        PeerClient { prefix, ..self.client(target, node, Lane::Append) }
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &NodeInfo) -> PeerClient {
        self.client(target, node, Lane::Control)
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &NodeInfo) -> PeerClient {
        self.client(target, node, Lane::Snapshot)
    }
}

impl PeerClient {
    /// The engine keeps a client when its member moves.
    fn follow_move(&mut self) {
        if let Some(address) =
            self.members.address_of(self.peer.id).filter(|address| *address != self.peer.address)
        {
            (self.peer.address, self.pipe) = (address, None);
        }
    }

    fn round_trip(&self, lane: Lane) -> Duration {
        self.transport.path_stats(&self.peer, lane).map_or(Duration::ZERO, |route| route.round_trip)
    }

    async fn send_request(
        &mut self,
        request: wire::Request,
        within: Duration,
    ) -> Result<wire::Response, RpcError> {
        self.follow_move();
        let call = self.fence.call(&self.peer, Priority::High, request.encode(), within);
        let answer = call.await.map_err(|error| {
            if matches!(error, CallError::Timeout { .. }) {
                self.transport.record_timeout(&self.peer, Lane::Control);
            }
            self.rpc_error(&error, RPCTypes::Vote, within)
        })?;
        let response = wire::Response::decode(answer)
            .map_err(|error| RPCError::Unreachable(Unreachable::new(&error)))?;
        if let wire::Response::Refused { text, .. } = response {
            return Err(RPCError::Unreachable(Unreachable::from_string(text)));
        }
        Ok(response)
    }

    /// Uses a pipe of its own, because a peer closes the pipe after it refuses an append.
    async fn confirm_prefix(
        &mut self,
        request: &AppendEntriesRequest<TypeConfig>,
        within: Duration,
    ) {
        let Some(probe) = self.prefix.take_probe(request) else { return };
        let (opened, frame) = (
            self.fence.open(&self.peer, self.lane),
            convert::append(&probe, self.quorum.age_millis()).encode(),
        );
        let exchange = async {
            let mut pipe = opened.await.ok()?;
            pipe.outgoing.send(frame).await.ok()?;
            let reply = wire::AppendReply::decode(pipe.incoming.recv().await?.ok()?).ok()?;
            convert::engine_append_reply(reply).ok().and(probe.prev_log_id)
        };
        if let Ok(Some(end)) = tokio::time::timeout(within, exchange).await {
            self.prefix = CommonPrefix::Confirmed(end);
        }
    }

    fn rpc_error(&self, error: &CallError, action: RPCTypes, timeout: Duration) -> RpcError {
        if matches!(error, CallError::Timeout { .. }) {
            RPCError::Timeout(Timeout { action, id: self.node_id, target: self.peer.id, timeout })
        } else {
            // The engine backs off before it retries after any other error.
            RPCError::Unreachable(Unreachable::new(error))
        }
    }

    fn unexpected_response(&self) -> RpcError {
        let text = format!("unexpected response from {}", self.peer);
        RPCError::Network(NetworkError::from_string(text))
    }
}

/// One session of appends: requests in, replies out, in order.
struct AppendSession<'s, S> {
    client: &'s mut PeerClient,
    pipe: Option<Pipe>,
    input: Option<S>,
    /// Requests whose replies are pending.
    in_flight: std::collections::VecDeque<InFlight>,
    /// How long the peer may be silent while a reply is pending.
    reply_timeout: Duration,
    /// The last known number of packets from the peer, and when it was read.
    last_heard: (u64, Instant),
    /// An append that only announces a commit, and when to send it unless one with entries comes first.
    held: Option<(AppendEntriesRequest<TypeConfig>, Instant)>,
    /// When the last two appends with entries were sent, the older first.
    entries_sent_at: [Option<Instant>; 2],
}

struct InFlight {
    term: u64,
    sent_at: Instant,
    bytes: usize,
}

impl<S> Drop for AppendSession<'_, S> {
    fn drop(&mut self) {
        if self.in_flight.is_empty() {
            // Nothing is in flight, so the next session can reuse the pipe.
            self.client.pipe = self.pipe.take();
        } else if self
            .in_flight
            .front()
            .is_some_and(|oldest| oldest.sent_at.elapsed() >= self.reply_timeout / 2)
        {
            self.client.transport.record_timeout(&self.client.peer, self.client.lane);
        }
    }
}

enum Step {
    Request(Option<AppendEntriesRequest<TypeConfig>>),
    Reply(Option<Result<Bytes, CallError>>),
    HoldEnded,
    Late,
}

impl<S> AppendSession<'_, S>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
{
    async fn next(&mut self) -> Option<Result<AppendResult<TypeConfig>, RpcError>> {
        loop {
            if self.input.is_none() && self.in_flight.is_empty() && self.held.is_none() {
                return None;
            }
            match self.step().await {
                Step::Request(None) => self.input = None,
                Step::Request(Some(request)) if self.may_hold(&request) => {
                    let until = self.held.take().map(|(_, until)| until);
                    let until = until.unwrap_or_else(|| Instant::now() + COMMIT_HOLD);
                    self.held = Some((request, until));
                }
                Step::Request(Some(mut request)) => {
                    self.client.confirm_prefix(&request, self.reply_timeout).await;
                    // A local response must not overtake those of the peer.
                    if self.client.prefix.trim(&mut request) && self.in_flight.is_empty() {
                        return Some(Ok(Ok(request.prev_log_id)));
                    }
                    // It announces the same commit, or a later one.
                    self.held = None;
                    if let Some(assent) = self.send(&request).await {
                        return Some(assent);
                    }
                }
                Step::HoldEnded => {
                    if let Some((request, _)) = self.held.take()
                        && let Some(assent) = self.send(&request).await
                    {
                        return Some(assent);
                    }
                }
                Step::Reply(Some(Ok(frame))) => {
                    if let Some(result) = self.reply(frame) {
                        return Some(result);
                    }
                }
                Step::Reply(Some(Err(error))) => return Some(Err(self.fail(&error))),
                Step::Reply(None) => {
                    let reason = "the peer closed the stream".to_owned();
                    let peer = self.client.peer.to_string();
                    return Some(Err(self.fail(&CallError::Broken { peer, reason })));
                }
                Step::Late if self.is_progressing() => {}
                Step::Late => {
                    self.client.transport.record_timeout(&self.client.peer, self.client.lane);
                    let (peer, waited) = (self.client.peer.to_string(), self.reply_timeout);
                    return Some(Err(self.fail(&CallError::Timeout { peer, waited })));
                }
            }
        }
    }

    /// Whether an append only announces a commit, while entries are likely to follow that will do the same.
    fn may_hold(&self, request: &AppendEntriesRequest<TypeConfig>) -> bool {
        let is_busy = self.entries_sent_at[0].is_some_and(|at| at.elapsed() < BUSY_WITHIN);
        request.entries.is_empty() && is_busy
    }

    /// Whether the oldest append is late but still in progress, because the peer still sends
    /// packets. Late heartbeats are useless, so they always time out.
    fn is_progressing(&mut self) -> bool {
        if self.client.lane == Lane::Control {
            return false;
        }
        let Some(oldest) = self.in_flight.front() else { return true };
        let most = APPEND_MAX + transfer_time_max(oldest.bytes);
        let packets = self.packets_received();
        let is_heard = packets != self.last_heard.0 && oldest.sent_at.elapsed() < most;
        self.last_heard = (packets, Instant::now());
        is_heard
    }

    /// Number of packets received from the peer; 0 if the transport does not count them.
    fn packets_received(&self) -> u64 {
        let PeerClient { transport, peer, lane, .. } = &*self.client;
        transport.path_stats(peer, *lane).map_or(0, |route| route.packets_received)
    }

    async fn step(&mut self) -> Step {
        let may_send = self.in_flight.len() < APPENDS_IN_FLIGHT_MAX;
        let heard_at = self.last_heard.1;
        let deadline =
            self.in_flight.front().map(|oldest| oldest.sent_at.max(heard_at) + self.reply_timeout);
        let Some(pipe) = self.pipe.as_mut() else { return Step::Reply(None) };
        let input = &mut self.input;
        let next_request = async {
            match input {
                Some(input) if may_send => input.next().await,
                _ => std::future::pending().await,
            }
        };
        let held_until = self.held.as_ref().map(|(_, until)| *until);
        tokio::select! {
            biased;
            reply = pipe.incoming.recv() => Step::Reply(reply),
            request = next_request => Step::Request(request),
            () = sleep_until(held_until) => Step::HoldEnded,
            () = sleep_until(deadline) => Step::Late,
        }
    }

    async fn send(
        &mut self,
        request: &AppendEntriesRequest<TypeConfig>,
    ) -> Option<Result<AppendResult<TypeConfig>, RpcError>> {
        // Take the time before sending: the reply proves the leadership for this moment.
        let sent_at = Instant::now();
        if self.in_flight.is_empty() {
            self.last_heard = (self.packets_received(), sent_at);
        }
        if !request.entries.is_empty() {
            self.entries_sent_at = [self.entries_sent_at[1], Some(sent_at)];
        }
        let frame = convert::append(request, self.client.quorum.age_millis()).encode();
        let bytes = frame.len();
        let sent = match &self.pipe {
            Some(pipe) => pipe.outgoing.send(frame).await.is_ok(),
            None => false,
        };
        if self.client.is_phantom {
            let last = request.entries.last().map(RaftEntry::log_id).or(request.prev_log_id);
            return Some(Ok(Ok(last)));
        }
        if !sent {
            let peer = self.client.peer.to_string();
            let reason = "the stream was closed".to_owned();
            return Some(Err(self.fail(&CallError::Broken { peer, reason })));
        }
        let term = convert::term(&request.vote);
        self.in_flight.push_back(InFlight { term, sent_at, bytes });
        None
    }

    fn reply(&mut self, frame: Bytes) -> Option<Result<AppendResult<TypeConfig>, RpcError>> {
        let reply = match wire::AppendReply::decode(frame) {
            Ok(reply) => reply,
            Err(error) => {
                let (peer, reason) = (self.client.peer.to_string(), error.to_string());
                return Some(Err(self.fail(&CallError::Malformed { peer, reason })));
            }
        };
        let answered = self.in_flight.pop_front();
        let result = convert::engine_append_reply(reply);
        if let (Ok(_), Some(answered)) = (&result, &answered) {
            self.client.quorum.record_ack(self.client.peer.id, answered.term, answered.sent_at);
        }
        match (&result, answered) {
            (Ok(_), None) => return None,
            (Ok(Some(matched)), Some(answered)) => {
                (self.client.acknowledged)(self.client.peer.id, answered.term, *matched);
            }
            (Ok(None), Some(_)) => {}
            // After a refusal the engine starts a new session, which needs a new stream.
            (Err(_), _) => self.abandon(),
        }
        Some(Ok(result))
    }

    fn abandon(&mut self) {
        self.pipe = None;
        self.input = None;
        self.held = None;
        self.in_flight.clear();
        self.client.prefix = CommonPrefix::Unknown;
    }

    fn fail(&mut self, error: &CallError) -> RpcError {
        let failure = self.client.rpc_error(error, RPCTypes::AppendEntries, self.reply_timeout);
        self.abandon();
        failure
    }
}

/// Sleeps for ever without a deadline.
async fn sleep_until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

impl RaftNetworkV2<TypeConfig> for PeerClient {
    type SnapshotData = SnapshotHandle;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RpcError> {
        let input = stream::iter([rpc]);
        let mut replies = self.stream_append(input, option).await?;
        match replies.next().await {
            Some(result) => result,
            None => Err(RPCError::Network(NetworkError::from_string("no reply"))),
        }
    }

    fn stream_append<S>(
        &mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'_, Result<BoxStream<'_, Result<AppendResult<TypeConfig>, RpcError>>, RpcError>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            self.follow_move();
            // Late heartbeats are useless, late entries are not.
            let reply_timeout = if self.lane == Lane::Control {
                to_real_time(option.hard_ttl()) * 15 / 16
            } else {
                APPEND_STALL + self.round_trip(self.lane) * STALL_ROUND_TRIPS
            };
            let pipe = match self.pipe.take() {
                Some(pipe) if !pipe.outgoing.is_closed() => Some(pipe),
                _ => {
                    let opened = self.fence.open(&self.peer, self.lane);
                    let peer = self.peer.to_string();
                    let opened = tokio::time::timeout(reply_timeout, opened)
                        .await
                        .unwrap_or(Err(CallError::Timeout { peer, waited: reply_timeout }));
                    match opened {
                        Ok(pipe) => Some(pipe),
                        Err(_) if self.is_phantom => None,
                        Err(error) => {
                            return Err(self.rpc_error(
                                &error,
                                RPCTypes::AppendEntries,
                                reply_timeout,
                            ));
                        }
                    }
                }
            };
            let session = AppendSession {
                client: self,
                pipe,
                input: Some(input),
                in_flight: std::collections::VecDeque::new(),
                reply_timeout,
                last_heard: (0, Instant::now()),
                held: None,
                entries_sent_at: [None; 2],
            };
            let replies = stream::unfold(session, |mut session| async move {
                session.next().await.map(|result| (result, session))
            });
            Ok(replies.boxed())
        })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let request = wire::Request::Vote(convert::vote_request(&rpc));
        let response = self.send_request(request, to_real_time(option.hard_ttl())).await;
        self.vote_response(response, &rpc)
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let request = wire::Request::PreVote(convert::vote_request(&rpc));
        let response = self.send_request(request, to_real_time(option.hard_ttl())).await;
        let response = self.vote_response(response, &rpc)?;
        if response.vote_granted && !self.election_floor.admits(rpc.last_log_id) {
            return Err(RPCError::Network(NetworkError::from_string(
                "another voter may have a longer log",
            )));
        }
        Ok(response)
    }

    async fn full_snapshot(
        &mut self,
        vote: EngineVote,
        snapshot: openraft::alias::SnapshotOf<TypeConfig, SnapshotHandle>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        self.follow_move();
        let transfer = send_snapshot(
            &self.fence,
            &self.peer,
            &vote,
            &snapshot.meta,
            &snapshot.snapshot,
            self.snapshot_stall,
            &self.catch_ups,
        );
        let sent = tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            result = transfer => match result {
                Ok(vote) => Ok(SnapshotResponse::new(vote)),
                Err(error) => {
                    tracing::warn!(peer = %self.peer, %error, "cannot send a snapshot");
                    Err(StreamingError::Unreachable(Unreachable::new(&error)))
                }
            },
        };
        // The last reader of an old snapshot removes its files.
        drop(run_blocking(move || drop(snapshot)).await);
        sent
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RpcError> {
        let response =
            self.send_request(convert::transfer(&request), to_real_time(option.hard_ttl())).await?;
        let wire::Response::Transfer(reply) = response else {
            return Err(self.unexpected_response());
        };
        Ok(convert::engine_transfer_reply(reply))
    }
}

impl PeerClient {
    fn vote_response(
        &self,
        response: Result<wire::Response, RpcError>,
        request: &VoteRequest<TypeConfig>,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        if self.is_phantom {
            return Ok(VoteResponse::new(request.vote, None, true));
        }
        let wire::Response::Vote { vote, granted, last } = response? else {
            return Err(self.unexpected_response());
        };
        let last = last.map(convert::engine_log_id);
        Ok(VoteResponse::new(convert::engine_vote(vote), last, granted))
    }
}
