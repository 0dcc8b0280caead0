//! Handles requests from peers, and checks what each peer may do.
//!
//! | request | current or future voter | other member | joining node |
//! |---|---|---|---|
//! | votes, transfers, appends, snapshots | yes, in its own name only | no | no |
//! | proposals, read indexes, services, a snapshot for a repair | yes | yes | no |
//! | member list, the notice of a fault | yes | yes | with a member's node key |
//! | the join service, the notice of a recovery | yes | yes | yes |
//!
//! A member that knows none of the current voters asks for the member list like a joining node.
//!
//! A peer with a follower certificate never acts as a voter, whatever the list says.
//!
//! A member of another [timeline](crate::timeline) can only make the calls of [`crate::sites`]. A peer without a
//! certificate can only send an inquiry, which changes nothing.
//!
//! Followers are read-only unless the operator allows them to forward writes. A command names its actor, so a node that
//! may propose commands can act as anyone.

use std::net::SocketAddr;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use conclave_storage::Premise;
use conclave_storage::state::logins::is_of_login;
use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use openraft::async_runtime::WatchReceiver;

use crate::adapter::{Engine, convert, disk_state, receive_snapshot, refused_frame};
use crate::engine::runtime::run_blocking;
use crate::engine::types::{EngineVote, TypeConfig};
use crate::error::ReadError;
use crate::node::RaftNode;
use crate::timeline::TimelineId;
use crate::timeline::fence::{first_frame, untag};
use crate::transport::members::MemberList;
use crate::transport::service::{
    SERVICE_CONFIRM_TERM, SERVICE_ENDORSEMENTS, SERVICE_FAULT, SERVICE_FORWARD_IF, SERVICE_HISTORY,
    SERVICE_PREPARE, SERVICE_PREPARE_ALL, SERVICE_READ_INDEX, SERVICE_RETIRE, SERVICE_TIMELINE,
};
use crate::transport::{
    AdmissionError, Lane, Origin, PeerIdentity, PeerKind, PeerServer, Pipe, RefusedOperation,
    RefusedPeer,
};
use crate::wire::SERVICE_JOIN;
use crate::wire::latest::{Append, Refusal, Request, Response, SnapshotFrame, Vote, VoteRequest};

/// The reason given to peers that are not in the member list.
const NOT_A_MEMBER: &str = "not a member of this cluster";
const OTHER_TIMELINE: &str = "this node is in another timeline";

/// Handles the requests of peers for a node.
pub(crate) struct NodeServer(Weak<RaftNode>);

impl NodeServer {
    pub(crate) fn new(node: &Arc<RaftNode>) -> Arc<Self> {
        Arc::new(Self(Arc::downgrade(node)))
    }
}

impl PeerServer for NodeServer {
    fn admit(
        &self,
        id: u64,
        shown: Bytes,
        origin: Origin,
    ) -> BoxFuture<'_, Result<(), AdmissionError>> {
        let node = self.0.upgrade();
        Box::pin(async move {
            let not_checked = |text: String| Err(AdmissionError::NotChecked(text));
            let Some(node) = node else { return not_checked("the node is stopping".to_owned()) };
            let log = Arc::clone(&node.log);
            match run_blocking(move || disk_state::check_peer_disk(&log, id, &shown, origin)).await
            {
                // The peer may be needed for a majority on the other branch, so it must not be made to stop.
                Ok(Ok(Err(AdmissionError::Disk(text)))) if node.conflicting_member().is_some() => {
                    not_checked(text)
                }
                Ok(Ok(checked)) => checked,
                Ok(Err(fault)) => {
                    node.fail(&fault.to_string());
                    not_checked(fault.to_string())
                }
                Err(error) => not_checked(error.to_string()),
            }
        })
    }

    fn on_shut_out(&self, by: PeerIdentity, reason: &str) {
        let (Some(node), PeerKind::Member(id)) = (self.0.upgrade(), by.who) else { return };
        // Only a voter may stop this node.
        if !by.follower_certificate && node.members.list().may_vote(id) {
            node.on_disk_refused(id, reason);
        }
    }

    fn on_not_a_member(&self, peer: u64) {
        if let Some(node) = self.0.upgrade() {
            node.record_not_a_member(peer);
        }
    }

    fn answer_inquiry(
        &self,
        from: Option<SocketAddr>,
        binding: &[u8; 32],
        question: &[u8],
    ) -> Option<Bytes> {
        self.0.upgrade()?.answer_inquiry(from, binding, question)
    }

    fn on_refused(&self, refused: RefusedPeer) {
        if let Some(node) = self.0.upgrade() {
            node.notice_refusal(&refused);
            node.report_refused(refused);
        }
    }

    fn is_vote_request(&self, request: &Bytes) -> bool {
        let decoded = untag(request.clone()).and_then(|(_, request)| Request::decode(request));
        matches!(decoded, Ok(Request::Vote(_)))
    }

    fn call(&self, from: PeerIdentity, request: Bytes) -> BoxFuture<'_, Bytes> {
        let node = self.0.upgrade();
        Box::pin(async move {
            let response = match node {
                Some(node) => node.handle_request(from, request).await,
                None => Response::refused(Refusal::Stopped, "the node is stopping"),
            };
            response.encode()
        })
    }

    fn pipe(&self, from: PeerIdentity, lane: Lane, mut pipe: Pipe) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let Some((timeline, first)) = first_frame(&mut pipe).await else { return };
            let Some(node) = self.0.upgrade().filter(|node| node.fence.accepts(timeline)) else {
                return;
            };
            match lane {
                Lane::Control | Lane::Append => {
                    node.handle_appends(from, timeline, first, pipe).await;
                }
                Lane::Snapshot => match SnapshotFrame::decode(first.clone()) {
                    Ok(SnapshotFrame::Request(index)) => {
                        node.supply_snapshot(from, timeline, index, pipe).await;
                    }
                    _ => node.handle_snapshot(from, timeline, first, pipe).await,
                },
                Lane::Join => {}
            }
        })
    }
}

impl RaftNode {
    async fn handle_request(self: Arc<Self>, from: PeerIdentity, request: Bytes) -> Response {
        let decoded = untag(request)
            .and_then(|(timeline, request)| Ok((timeline, Request::decode(request)?)));
        let (timeline, request) = match decoded {
            Ok(decoded) => decoded,
            Err(error) => return Response::refused(Refusal::Failed, &error.to_string()),
        };
        if let Request::Service { kind: SERVICE_RETIRE, body } = request {
            return self.call_service(from, SERVICE_RETIRE, body).await;
        }
        let is_open = matches!(request, Request::Service { kind: SERVICE_JOIN, .. })
            || matches!(request, Request::Members | Request::Service { kind: SERVICE_FAULT, .. })
                && self.has_member_key(from);
        if !is_open && !self.is_member(from) {
            return self.forbid(from, RefusedOperation::Ask, NOT_A_MEMBER, true);
        }
        if let Request::Service { kind: SERVICE_TIMELINE, body } = &request {
            return self.handle_timeline_call(from, body).await;
        }
        // A joining node has no timeline yet, and must not get the members of one that may never be committed.
        let is_accepted =
            || if is_open { self.fence.is_established() } else { self.fence.accepts(timeline) };
        if !is_accepted() {
            return Response::refused(Refusal::NoLeader, OTHER_TIMELINE);
        }
        let response = self.respond(from, request).await;
        if is_accepted() { response } else { Response::refused(Refusal::Unknown, OTHER_TIMELINE) }
    }

    async fn respond(&self, from: PeerIdentity, request: Request) -> Response {
        let Some(raft) = self.raft() else {
            return Response::refused(Refusal::Stopped, "the node is not running");
        };
        match request {
            Request::Vote(ballot) => {
                match self.check_voter(from, &ballot.vote, RefusedOperation::Vote) {
                    Ok(()) => to_vote_response(self.vote(ballot).await),
                    Err(refusal) => refusal,
                }
            }
            Request::PreVote(ballot) => self.pre_vote(from, raft, ballot).await,
            Request::Transfer { from: leader, to, last } => {
                if let Err(refusal) = self.check_voter(from, &leader, RefusedOperation::TakeOver) {
                    return refusal;
                }
                let request = openraft::raft::TransferLeaderRequest::new(
                    convert::engine_vote(leader),
                    to,
                    last.map(convert::engine_log_id),
                );
                match raft.handle_transfer_leader(request).await {
                    Ok(result) => Response::Transfer(convert::transfer_reply(&result)),
                    Err(error) => Response::refused(Refusal::Stopped, &error.to_string()),
                }
            }
            Request::Forward { hops_left, command }
                if from.follower_certificate && self.is_member(from) && is_of_login(&command) =>
            {
                self.handle_forwarded(hops_left, command, None).await
            }
            Request::Forward { hops_left, command } => match self.check_proposer(from) {
                Ok(()) => self.handle_forwarded(hops_left, command, None).await,
                Err(refusal) => refusal,
            },
            Request::Service { kind: SERVICE_FORWARD_IF, body } => {
                match (self.check_proposer(from), Premise::decode(&body)) {
                    (Ok(()), Some((premise, command))) => {
                        self.handle_forwarded(0, body.slice_ref(command), Some(premise)).await
                    }
                    (Ok(()), None) => {
                        Response::refused(Refusal::Failed, "the premise is truncated")
                    }
                    (Err(refusal), _) => refusal,
                }
            }
            Request::ReadIndex => to_read_response(&self.leader_read_index().await),
            Request::Service { kind: SERVICE_READ_INDEX, body } => {
                to_read_response(&match (from.who, <[u8; 8]>::try_from(&body[..])) {
                    (PeerKind::Member(id), Ok(term)) if !from.follower_certificate => {
                        self.read_index_for(id, u64::from_be_bytes(term)).await
                    }
                    _ => self.leader_read_index().await,
                })
            }
            Request::Members => self.committed_members(),
            Request::Service { kind: SERVICE_CONFIRM_TERM, body } => {
                self.handle_confirm_term(&body)
            }
            Request::Service { kind: SERVICE_HISTORY, body } => {
                self.handle_history_call(&body).await
            }
            Request::Service { kind: SERVICE_ENDORSEMENTS, .. } => {
                self.handle_endorsements_call().await
            }
            Request::Service { kind: kind @ (SERVICE_PREPARE | SERVICE_PREPARE_ALL), body } => {
                match self.check_proposer(from) {
                    Ok(()) => Box::pin(self.handle_prepare_call(kind, &body)).await,
                    Err(refusal) => refusal,
                }
            }
            Request::Service { kind, body } => self.call_service(from, kind, body).await,
        }
    }

    /// A pre-vote is for a future term, so only the sender can be checked.
    async fn pre_vote(&self, from: PeerIdentity, raft: &Engine, ballot: VoteRequest) -> Response {
        match self.check_voter(from, &ballot.vote, RefusedOperation::Vote) {
            Ok(()) => {
                // See `crate::tasks::election_floor`.
                if ballot.vote.term == 0 && ballot.last.is_some() {
                    let _reported_by_the_pre_vote = self.stand_unless_led().await;
                }
                let request = convert::engine_vote_request(ballot, None);
                let last = request.last_log_id;
                to_vote_response(raft.pre_vote(request).await.map(|mut response| {
                    response.vote_granted =
                        response.vote_granted && self.election_floor.admits(last);
                    response
                }))
            }
            Err(refusal) => refusal,
        }
    }

    fn is_member(&self, from: PeerIdentity) -> bool {
        match from.who {
            PeerKind::Member(id) => self.members.get(id).is_some(),
            PeerKind::Joiner(_) => false,
        }
    }

    /// Whether a joining node has proven the node key of a member.
    fn has_member_key(&self, from: PeerIdentity) -> bool {
        let PeerKind::Joiner(key) = from.who else { return false };
        self.members.list().members.values().any(|member| member.info.node_key == key)
    }

    /// Whether the peer may propose; see [`crate::Config::followers_may_propose`].
    fn check_proposer(&self, from: PeerIdentity) -> Result<(), Response> {
        let is_voter = match from.who {
            PeerKind::Member(id) => !from.follower_certificate && self.members.list().may_vote(id),
            PeerKind::Joiner(_) => false,
        };
        if is_voter || self.config.followers_may_propose {
            Ok(())
        } else {
            Err(self.forbid(
                from,
                RefusedOperation::Propose,
                "followers are not allowed to propose commands",
                false,
            ))
        }
    }

    /// Checks that the peer may act as a voter, and does so with its own node id.
    fn check_voter(
        &self,
        from: PeerIdentity,
        vote: &Vote,
        attempt: RefusedOperation,
    ) -> Result<(), Response> {
        let PeerKind::Member(id) = from.who else {
            return Err(self.forbid(from, attempt, NOT_A_MEMBER, false));
        };
        if from.follower_certificate {
            let text = "a node with a follower certificate cannot vote";
            return Err(self.forbid(from, attempt, text, false));
        }
        if vote.node != id {
            let text = format!("node {id} sent a message on behalf of node {}", vote.node);
            return Err(self.forbid(from, attempt, &text, false));
        }
        if !self.members.list().may_vote(id) {
            // It may have been promoted while this node was down.
            self.members.report_maybe_outdated();
            let text = format!("node {id} is not a voter in this node's configuration");
            return Err(self.forbid(from, attempt, &text, true));
        }
        Ok(())
    }

    /// Refuses a forbidden request and reports it to the registered service, for the audit log.
    fn forbid(
        &self,
        from: PeerIdentity,
        attempt: RefusedOperation,
        reason: &str,
        maybe_outdated: bool,
    ) -> Response {
        let member = match from.who {
            PeerKind::Member(id) => Some(id),
            PeerKind::Joiner(_) => None,
        };
        let (address, reason) = (from.address, reason.to_owned());
        let answer = Response::refused(Refusal::Forbidden, &reason);
        self.report_refused(RefusedPeer { member, address, attempt, reason, maybe_outdated });
        answer
    }

    fn report_refused(&self, refused: RefusedPeer) {
        if let Some(service) = self.service.load_full() {
            service.refused(refused);
        }
    }

    /// The committed member list.
    fn committed_members(&self) -> Response {
        let metrics = self.engine.server_metrics();
        let list = MemberList::from_engine(&metrics.borrow_watched().committed_membership_config);
        match list.log_index {
            Some(log_index) => {
                Response::Members { log_index, members: list.members.into_values().collect() }
            }
            None => Response::refused(Refusal::Failed, "no member list yet"),
        }
    }

    async fn call_service(&self, from: PeerIdentity, kind: u8, body: Bytes) -> Response {
        let service = self.service.load_full();
        match service {
            Some(service) => match service.call(from, kind, body.to_vec()).await {
                Ok(body) => Response::Service { body: body.into() },
                Err(error) => Response::refused(Refusal::Failed, &error.0),
            },
            None => Response::refused(Refusal::NoService, "no service is registered on this node"),
        }
    }

    /// Handles the appends of a pipe in order, several at a time, until one is refused.
    async fn handle_appends(
        self: Arc<Self>,
        from: PeerIdentity,
        timeline: TimelineId,
        first: Bytes,
        pipe: Pipe,
    ) {
        let Some(raft) = self.raft().cloned() else { return };
        let node = Arc::clone(&self);
        let input = stream::unfold((Some(first), pipe.incoming), move |(first, mut incoming)| {
            let node = Arc::clone(&node);
            async move {
                let frame = match first {
                    Some(frame) => frame,
                    None => incoming.recv().await?.ok()?,
                };
                let bytes = frame.len();
                let append = match Append::decode(frame) {
                    Ok(append) => append,
                    Err(error) => {
                        tracing::warn!(?from, %error, "invalid append from a peer");
                        return None;
                    }
                };
                node.check_voter(from, &append.vote, RefusedOperation::Append).ok()?;
                let append = convert::engine_append(append)
                    .inspect_err(
                        |error| tracing::warn!(?from, %error, "invalid append from a peer"),
                    )
                    .ok()?;
                if !node.admits_append(&append).await {
                    return None;
                }
                node.record_append();
                if node.is_disk_full() && !append.entries.is_empty() {
                    // The leader continues with the other nodes and retries.
                    tracing::debug!("refusing entries: the disk is full");
                    return None;
                }
                if !append.entries.is_empty() {
                    node.throttle(bytes).await;
                }
                node.fence.accepts(timeline).then_some((append, (None, incoming)))
            }
        });
        let mut replies = Box::pin(raft.stream_append(input.boxed()));
        while let Some(reply) = replies.next().await
            && self.fence.accepts(timeline)
        {
            let reply = match reply {
                Ok(reply) => reply,
                Err(error) => {
                    tracing::debug!(%error, "the append stream ended");
                    return;
                }
            };
            let answer = convert::append_reply(&reply);
            if pipe.outgoing.send(answer.encode()).await.is_err() {
                return;
            }
        }
    }

    async fn handle_snapshot(
        self: Arc<Self>,
        from: PeerIdentity,
        timeline: TimelineId,
        header: Bytes,
        mut pipe: Pipe,
    ) {
        let Some(raft) = self.raft() else { return };
        // Concurrent imports would overwrite each other's files.
        let _turn = self.snapshot_import_lock.lock().await;
        let may_send = |leader: &EngineVote| {
            self.fence.accepts(timeline)
                && self
                    .check_voter(from, &convert::vote(leader), RefusedOperation::Snapshot)
                    .is_ok()
        };
        let stall = self.config.snapshot_stall;
        let leader = match SnapshotFrame::decode(header.clone()) {
            Ok(SnapshotFrame::Header { vote, .. } | SnapshotFrame::Offer { vote, .. }) => {
                Some(vote)
            }
            _ => None,
        };
        let obstacle = match leader {
            _ if self.is_disk_full() => Some("the disk is full"),
            Some(leader) if from.who == PeerKind::Member(leader.node) => {
                self.check_snapshot_sender(leader).await.err()
            }
            _ => None,
        };
        if let Some(text) = obstacle {
            drop(pipe.outgoing.send(refused_frame(text).encode()).await);
            return;
        }
        let (datadir, own) = (self.state.datadir(), self.state.current_snapshot());
        let last = match receive_snapshot(datadir, own, header, &mut pipe, stall, may_send).await {
            Ok((vote, snapshot)) => {
                let files = Arc::clone(&snapshot.snapshot.0);
                match raft.install_full_snapshot(vote, snapshot).await {
                    Ok(response) => {
                        // The snapshot may have been ignored: from an outdated leader, or not newer
                        // than the state.
                        let state = self.state.clone();
                        drop(run_blocking(move || state.discard_snapshot(&files)).await);
                        SnapshotFrame::Installed(convert::vote(&response.vote))
                    }
                    Err(error) => {
                        let text = error.to_string();
                        SnapshotFrame::Refused { refusal: Refusal::Stopped, text }
                    }
                }
            }
            Err(last) => last,
        };
        if let SnapshotFrame::Refused { text, .. } = &last {
            tracing::warn!(?from, %text, "refused a snapshot");
        }
        if pipe.outgoing.send(last.encode()).await.is_err() {
            tracing::debug!(?from, "the sender of the snapshot has disconnected");
        }
    }
}

fn to_read_response(result: &Result<u64, ReadError>) -> Response {
    match *result {
        Ok(index) => Response::ReadIndex { index },
        Err(_) => {
            Response::refused(Refusal::NoLeader, "this node is not the leader or has no quorum")
        }
    }
}

fn to_vote_response<E: std::fmt::Display>(
    result: Result<openraft::raft::VoteResponse<TypeConfig>, E>,
) -> Response {
    match result {
        Ok(response) => convert::vote_response(&response),
        Err(error) => Response::refused(Refusal::Stopped, &error.to_string()),
    }
}
