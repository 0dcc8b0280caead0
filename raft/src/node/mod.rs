//! The state of a running member. Its handle, its background tasks and the server for its peers share it.

pub(crate) mod backpressure;
pub(crate) mod conflict;
pub(crate) mod conflict_state;
mod disk_refusal;
mod isolation;
pub mod metrics;
pub(crate) mod removal;
pub(crate) mod reservation;
pub mod resume;
pub(crate) mod site_state;
pub(crate) mod staleness;
pub mod status;
mod step_down;
pub(crate) mod waiting;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use conclave_storage::{LogStore, StateStore};
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::RaftError;
use openraft::raft::VoteResponse;
use tokio::runtime::Handle;
use tokio::sync::{Notify, Semaphore};
use tokio::task::AbortHandle;
use tokio::time::Instant;

use self::backpressure::Backpressure;
use self::conflict_state::ConflictState;
use self::removal::Removal;
use self::reservation::Reservations;
use self::resume::{MarkFile, Suspensions};
use self::site_state::SiteState;
use self::staleness::Staleness;
use self::waiting::{PendingProposal, PendingRead, WaitingList};
use crate::adapter::catch_up::CatchUps;
use crate::adapter::election_floor::ElectionFloor;
use crate::adapter::quorum::QuorumTracker;
use crate::adapter::{AppliedIndex, Engine, FatalErrorHook, Flusher, convert};
use crate::config::{Config, SiteBug, Tweaks};
use crate::engine::types::{EngineVote, TypeConfig};
use crate::error::CallError;
use crate::timeline::fence::Fence;
use crate::transport::members::{MemberList, Members};
use crate::transport::service::{Service, ServiceError};
use crate::transport::{Peer, PeerIdentity, Priority, RefusedPeer, Transport};
use crate::wire::latest::{Request, Response, VoteRequest};

/// Decodes a command to check that every member can apply it. Returns why it cannot be decoded.
pub type CommandCheck = Arc<dyn Fn(&[u8]) -> Result<(), String> + Send + Sync>;

/// The current term and leader, as far as a member knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leadership {
    /// The term.
    pub term: u64,
    /// Its leader; `None` while no leader is known.
    pub leader: Option<u64>,
}

impl Leadership {
    pub(crate) fn of(metrics: &openraft::metrics::RaftServerMetrics<TypeConfig>) -> Self {
        Self { term: convert::term(&metrics.vote), leader: metrics.current_leader }
    }
}

/// The shared state of a [`crate::RaftHandle`].
pub(crate) struct RaftNode {
    pub(crate) config: Config,
    pub(crate) members: Arc<Members>,
    pub(crate) log: Arc<LogStore>,
    pub(crate) state: StateStore,
    pub(crate) applied: Arc<AppliedIndex>,
    pub(crate) staleness: Staleness,
    pub(crate) suspensions: Suspensions,
    pub(crate) mark_file: Option<MarkFile>,
    pub(crate) removal: Removal,
    pub(crate) conflicts: ConflictState,
    /// When the last append or heartbeat arrived.
    pub(crate) last_append: Mutex<Instant>,
    /// Notified whenever one arrives.
    pub(crate) appends: Arc<Notify>,
    pub(crate) service: ArcSwapOption<RegisteredService>,
    /// Held while a snapshot is received.
    pub(crate) snapshot_import_lock: tokio::sync::Mutex<()>,
    /// Held while the engine builds a snapshot.
    pub(crate) snapshot_build_lock: Arc<tokio::sync::Mutex<()>>,
    /// On the leader, one is held from the preparation of a staged change until its commit.
    pub(crate) stage_places: Arc<tokio::sync::Semaphore>,
    pub(crate) reservations: Arc<Reservations>,
    pub(crate) fence: Arc<Fence>,
    pub(crate) sites: SiteState,
    pub(crate) started_at: Instant,
    /// Use [`RaftNode::raft`], which returns it until the node is closed.
    pub(crate) engine: Engine,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) flusher: Flusher,
    pub(crate) quorum: Arc<QuorumTracker>,
    /// The least time in which the other voters can acknowledge a commit.
    pub(crate) majority_round_trip: Mutex<Duration>,
    pub(crate) election_floor: Arc<ElectionFloor>,
    /// Limits the bytes of proposals in flight.
    pub(crate) budget: Arc<Semaphore>,
    pub(crate) backpressure: Backpressure,
    pub(crate) catch_ups: Arc<CatchUps>,
    pub(crate) proposals: Arc<WaitingList<PendingProposal>>,
    pub(crate) reads: Arc<WaitingList<PendingRead>>,
    pub(crate) failure: OnceLock<String>,
    pub(crate) on_fatal_error: FatalErrorHook,
    pub(crate) check_command: CommandCheck,
    pub(crate) is_closed: AtomicBool,
    pub(crate) is_full: AtomicBool,
    /// Whether a database was behind with its flushes at the last check.
    pub(crate) is_backlogged: AtomicBool,
    pub(crate) tasks: Mutex<Vec<AbortHandle>>,
    pub(crate) tweaks: Tweaks,
}

/// A registered service, and the runtime of its calls: they may block, which heartbeats must not.
pub(crate) struct RegisteredService {
    pub(crate) service: Arc<dyn Service>,
    pub(crate) runtime: Handle,
}

impl RegisteredService {
    pub(crate) async fn call(
        &self,
        from: PeerIdentity,
        kind: u8,
        body: Vec<u8>,
    ) -> Result<Vec<u8>, ServiceError> {
        let service = Arc::clone(&self.service);
        let call = self.runtime.spawn(async move { service.call(from, kind, body).await });
        call.await.unwrap_or_else(|error| Err(ServiceError(error.to_string())))
    }

    pub(crate) fn refused(&self, refused: RefusedPeer) {
        self.service.on_refused(refused);
    }
}

impl RaftNode {
    /// The engine; `None` when the node is closed.
    pub(crate) fn raft(&self) -> Option<&Engine> {
        (!self.is_closed.load(Ordering::Acquire)).then_some(&self.engine)
    }

    /// Stops this node, because its data cannot be trusted.
    pub(crate) fn fail(&self, failure: &str) {
        tracing::error!(%failure, "this node must stop");
        if self.failure.set(failure.to_owned()).is_ok() {
            (self.on_fatal_error)(failure);
        }
    }

    /// Why this node has failed, if it has.
    pub(crate) fn failure(&self) -> Option<String> {
        self.failure.get().cloned()
    }

    pub(crate) fn leader(&self) -> Option<u64> {
        self.raft()?.server_metrics().borrow_watched().current_leader
    }

    pub(crate) fn leadership(&self) -> Leadership {
        let none = Leadership { term: 0, leader: None };
        self.raft().map_or(none, |raft| Leadership::of(&raft.server_metrics().borrow_watched()))
    }

    /// The vote on the disk; `None` while it is being replaced.
    pub(crate) fn saved_vote(&self) -> Option<EngineVote> {
        convert::decode_vote(&self.log.try_vote()?).ok()
    }

    pub(crate) async fn vote(
        &self,
        ballot: VoteRequest,
    ) -> Result<VoteResponse<TypeConfig>, RaftError<TypeConfig>> {
        let own = self.engine.with_raft_state(|state| *state.vote_ref()).await?;
        self.engine.vote(convert::engine_vote_request(ballot, Some(own))).await
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.raft()
            .is_some_and(|raft| raft.server_metrics().borrow_watched().state == ServerState::Leader)
    }

    /// Whether this node leads and [defers commands](reservation). Members of earlier versions do not know the refusal.
    pub(crate) fn defers_commands(&self) -> bool {
        self.is_leader() && self.state.prepares_side_by_side() && !self.tweaks.reserves_nothing
    }

    /// See [`crate::RaftHandle::set_disk_full`].
    pub(crate) fn is_disk_full(&self) -> bool {
        self.is_full.load(Ordering::Acquire)
    }

    pub(crate) fn tasks(&self) -> MutexGuard<'_, Vec<AbortHandle>> {
        self.tasks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks().push(tokio::spawn(task).abort_handle());
    }

    /// Returns when `id` is no longer the leader, as far as this node knows.
    pub(crate) async fn wait_leader_change(&self, id: u64) {
        let Some(raft) = self.raft() else { return };
        let mut metrics = raft.server_metrics();
        while metrics.borrow_and_update().current_leader == Some(id) {
            if metrics.changed().await.is_err() {
                return;
            }
        }
    }

    pub(crate) fn update_members_from_log(&self) {
        let metrics = self.engine.server_metrics();
        let list = MemberList::from_engine(&metrics.borrow_watched().membership_config);
        if list.log_index.is_some() {
            self.members.set_from_log(list);
        }
    }

    /// The current and future voters, apart from this node.
    pub(crate) fn other_voters(&self) -> Vec<u64> {
        let (list, me) = (self.members.list(), self.config.node_id);
        list.members.keys().copied().filter(|id| *id != me && list.may_vote(*id)).collect()
    }

    pub(crate) fn peer(&self, id: u64) -> Result<Peer, CallError> {
        match self.members.address_of(id) {
            Some(address) => Ok(Peer { id, address }),
            None => Err(CallError::NoPeer(format!("node {id} is not a member"))),
        }
    }

    pub(crate) async fn call_peer(
        &self,
        peer: &Peer,
        priority: Priority,
        request: &Request,
        within: Duration,
    ) -> Result<Response, CallError> {
        let answer = self.fence.call(peer, priority, request.encode(), within).await?;
        Response::decode(answer).map_err(|error| CallError::Malformed {
            peer: peer.to_string(),
            reason: error.to_string(),
        })
    }

    pub(crate) fn record_append(&self) {
        *self.last_append.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
        self.appends.notify_one();
    }

    /// Time since the last append or heartbeat.
    pub(crate) fn leader_silence(&self) -> Duration {
        self.last_append.lock().unwrap_or_else(PoisonError::into_inner).elapsed()
    }

    /// Whether this node leads, but may not yet have applied all that earlier leaders committed.
    pub(crate) fn is_new_leader(&self) -> bool {
        self.is_leader() && !self.quorum.has_applied_own_term()
    }

    /// Time since this node's state was known to be up to date.
    pub(crate) fn staleness(&self) -> Option<Duration> {
        if self.tweaks.always_level {
            return Some(Duration::ZERO);
        }
        let time_since = |at| self.suspensions.time_since(at);
        let age = if self.is_leader() {
            self.quorum.confirmed_at().map(time_since)
        } else {
            self.staleness.age_by(time_since)
        };
        age.filter(|_| self.may_serve())
    }

    /// Whether nothing suggests that this node's timeline has been replaced.
    pub(crate) fn may_serve(&self) -> bool {
        !self.fence.phase().is_fenced() && !self.sites.is_checking.load(Ordering::Acquire)
    }

    pub(crate) fn has_bug(&self, bug: SiteBug) -> bool {
        self.tweaks.site_bug == Some(bug)
    }
}
