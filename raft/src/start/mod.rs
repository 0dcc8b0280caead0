//! Starts a member: opens its engine over log, state and transport, and starts its background tasks.

pub(crate) mod reinitialize;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use arc_swap::{ArcSwap, ArcSwapOption};
use conclave_storage::{LogStore, StateStore};
use futures::future::BoxFuture;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::adapter::quorum::QuorumTracker;
use crate::adapter::{
    AppliedIndex, CommitSync, Engine, FatalErrorHook, Flusher, LogAdapter, Network, StateMachine,
    convert, disk_state, history,
};
use crate::config::{Config, ConfigError, SiteBug, Tweaks};
use crate::engine::types::EngineLogId;
use crate::error::StorageError;
use crate::handle::RaftHandle;
use crate::node::backpressure::Backpressure;
use crate::node::conflict::conflict_failure;
use crate::node::conflict_state::ConflictState;
use crate::node::removal::Removal;
use crate::node::resume::{Host, MarkFile, Suspensions};
use crate::node::site_state::SiteState;
use crate::node::staleness::Staleness;
use crate::node::{CommandCheck, RaftNode};
use crate::requests::{propose, read_barrier};
use crate::server::NodeServer;
use crate::sites;
use crate::tasks::cadence::Cadence;
use crate::tasks::{
    conflict_check, crash_detection, discovery, election_floor, heartbeats, retention, round_trips,
    slow_disk, sync_check, watchers,
};
use crate::timeline::evidence::Evidence;
use crate::timeline::fence::Fence;
use crate::timeline::record::Record;
use crate::transport::Transport;
use crate::transport::members::{MemberList, Members};

/// The components and settings of a member.
pub struct NodeParts {
    /// Timings, limits, and the members known so far.
    pub config: Config,
    /// The open log.
    pub log: LogStore,
    /// The open state.
    pub state: StateStore,
    /// Lets a follower serve after a restart without a leader; `None` on voters.
    pub mark_file: Option<MarkFile>,
    /// Its clocks reveal a suspension of the machine. Without it, staleness follows only the monotonic clock.
    pub host: Option<Arc<dyn Host>>,
    /// The transport to the peers, not yet serving.
    pub transport: Arc<dyn Transport>,
    /// Called once when this node's storage has failed; the process must then exit.
    pub on_fatal_error: FatalErrorHook,
    /// Checks every command before it goes into the log.
    pub check_command: CommandCheck,
}

/// Why a member could not be started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The settings contradict each other.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The data on disk cannot be used.
    #[error(transparent)]
    Fault(#[from] StorageError),
    /// The engine rejects the data on disk, or a thread could not be started.
    #[error("{0}")]
    Engine(String),
}

impl RaftHandle {
    /// Starts a member. On return it answers its peers. Its tasks run on the runtime that runs this future.
    ///
    /// # Errors
    /// [`StartError`].
    pub fn start(parts: NodeParts) -> BoxFuture<'static, Result<Self, StartError>> {
        // Boxed, or each crate that calls this would compile the whole engine again.
        Box::pin(Self::start_with(parts, None))
    }

    /// Starts a member; with `tweaks`, one of a simulation.
    pub(crate) async fn start_with(
        parts: NodeParts,
        tweaks: Option<Tweaks>,
    ) -> Result<Self, StartError> {
        let NodeParts {
            config,
            log,
            state,
            mark_file,
            host,
            transport,
            on_fatal_error,
            check_command,
        } = parts;
        let mut engine_config = config.to_engine_config()?;
        if history::has_conflict(&log)? {
            return Err(StartError::Engine(conflict_failure()));
        }
        let log = Arc::new(log);
        align_log_with_state(&log, &state)?;

        let applied = Arc::new(AppliedIndex::new(0));
        let quorum = Arc::new(QuorumTracker::default());
        let flusher = match &tweaks {
            Some(tweaks) => Flusher::task(
                Arc::clone(&log),
                Arc::clone(&on_fatal_error),
                tweaks.fsync_delay.unwrap_or_default(),
            ),
            None => Flusher::thread(&log, Arc::clone(&on_fatal_error))
                .map_err(|error| StartError::Engine(error.to_string()))?,
        };
        let tweaks = tweaks.unwrap_or_default();
        let engine_log =
            LogAdapter::new(Arc::clone(&log), flusher.clone(), Arc::clone(&on_fatal_error));
        let machine = StateMachine::new(
            state.clone(),
            Arc::clone(&applied),
            flusher.clone(),
            mark_file.is_some().then(|| CommitSync::new(Arc::clone(&log))),
            Arc::clone(&on_fatal_error),
        );
        let snapshot_build_lock = Arc::clone(&machine.build_lock);
        let fence = Arc::new(Fence {
            record: ArcSwap::from_pointee(Record::load(&log)?),
            state: state.clone(),
            transport: Arc::clone(&transport),
            is_disabled: tweaks.site_bug == Some(SiteBug::TimelineNotChecked),
        });
        let site_state = SiteState::default();
        site_state.evidence.store(Arc::new(Evidence::load(&log)?));
        let members = Members::new(config.node_id, MemberList::from_known(&config.known_members));
        let (catch_ups, election_floor) = (Arc::default(), Arc::default());
        let network = Network {
            catch_ups: Arc::clone(&catch_ups),
            members: Arc::clone(&members),
            fence: Arc::clone(&fence),
            node_id: config.node_id,
            transport: Arc::clone(&transport),
            quorum: Arc::clone(&quorum),
            election_floor: Arc::clone(&election_floor),
            snapshot_stall: config.snapshot_stall,
            acknowledged: record_acknowledged(Arc::clone(&log), Arc::clone(&on_fatal_error)),
            #[cfg(feature = "simulation")]
            phantom: tweaks.phantom,
        };

        if tweaks.phantom.is_some() {
            engine_config.allow_log_reversion = Some(true);
        }
        let node_id = config.node_id;
        let engine = Engine::build(node_id, Arc::new(engine_config), network, engine_log, machine)
            .await
            .map_err(|error| StartError::Engine(error.to_string()))?;
        quorum.watch(engine.metrics());
        // Only after the engine is built: it first moves the log up to the last installed snapshot, which
        // may have been acknowledged just before a crash.
        let own_disk_state = disk_state::encode_disk_state(&log)
            .map_err(|error| StartError::Engine(error.to_string()))?;
        let inherited = mark_file.as_ref().and_then(|file| file.resume(node_id, &log, &state));

        let node = Arc::new(RaftNode {
            members,
            budget: Arc::new(Semaphore::new(config.bytes_in_flight)),
            conflicts: ConflictState::new(state.applied_index()),
            config,
            log,
            state,
            staleness: Staleness::new(Arc::clone(&applied), inherited),
            applied,
            suspensions: Suspensions::default(),
            mark_file,
            removal: Removal::default(),
            last_append: Mutex::new(Instant::now()),
            appends: Arc::default(),
            service: ArcSwapOption::empty(),
            snapshot_import_lock: tokio::sync::Mutex::new(()),
            snapshot_build_lock,
            stage_places: Arc::new(Semaphore::new(StateStore::PREPARATIONS_MAX)),
            reservations: Arc::default(),
            fence,
            sites: site_state,
            started_at: Instant::now(),
            engine: engine.clone(),
            transport: Arc::clone(&transport),
            flusher,
            quorum,
            majority_round_trip: Mutex::default(),
            election_floor,
            backpressure: Backpressure::default(),
            catch_ups,
            proposals: Arc::default(),
            reads: Arc::default(),
            failure: OnceLock::new(),
            on_fatal_error,
            check_command,
            is_closed: AtomicBool::new(false),
            is_full: AtomicBool::new(false),
            is_backlogged: AtomicBool::new(false),
            tasks: Mutex::default(),
            tweaks,
        });
        node.update_members_from_log();
        let has_sites = node.state.sites().is_some();
        node.sites.is_checking.store(has_sites, Ordering::Release);
        engine.runtime_config().elect(!has_sites && node.fence.current().is_some());
        engine.run();
        let cadence = Cadence::start();
        let weak = || Arc::downgrade(&node);
        node.spawn(watchers::watch_members(weak(), engine.clone()));
        node.spawn(watchers::watch_engine(weak(), engine.clone()));
        node.spawn(watchers::finish_voter_changes(weak(), engine.clone(), cadence));
        node.spawn(sync_check::run(weak(), cadence));
        node.spawn(watchers::watch_time(weak(), host, cadence));
        node.spawn(watchers::save_marks(weak()));
        node.spawn(slow_disk::watch_syncs(weak(), cadence));
        node.spawn(round_trips::run(weak(), cadence));
        node.spawn(heartbeats::run(engine.clone(), node.config.heartbeat, cadence));
        node.spawn(election_floor::run(weak()));
        node.spawn(conflict_check::run(weak(), cadence));
        node.spawn(crash_detection::run(weak(), engine.clone()));
        node.spawn(sites::exchange_reports(weak(), cadence));
        node.spawn(sites::send_inquiries(weak(), cadence));
        node.spawn(sites::collect_endorsements(weak(), cadence));
        node.spawn(sites::finish_transitions(weak(), cadence));
        node.spawn(discovery::run(weak()));
        node.spawn(read_barrier::run(weak(), Arc::clone(&node.reads)));
        node.spawn(propose::run(weak(), Arc::clone(&node.proposals)));
        node.spawn(retention::run(weak(), engine, cadence));
        transport.serve(NodeServer::new(&node), Arc::clone(&node.members), own_disk_state);
        Ok(Self(node))
    }
}

/// Aligns log and state after a power cut. The state may be ahead of the log, because entries are
/// applied when a majority has them, even if this node's own log was not synced. The engine then
/// drops the rest of the log, and a snapshot must cover all applied entries. Terms are compared
/// first: if a truncation of the log was lost, the log may end at a higher index but in an older
/// term than the state.
fn align_log_with_state(log: &LogStore, state: &StateStore) -> Result<(), StorageError> {
    let mark = state.applied();
    log.check_no_gap_after(mark.as_ref().map(|mark| mark.index))?;
    let Some(mark) = mark else { return Ok(()) };
    let id = |bytes: &[u8]| {
        convert::decode_log_id(bytes)
            .map_err(|error| StorageError::corrupt("a stored log ID", error.to_string()))
    };
    let last_entry = log.last();
    let last = last_entry.as_ref().map(|(_, bytes)| id(bytes)).transpose()?;
    if last >= Some(id(&mark.log_id)?) {
        return Ok(());
    }
    let applied = mark.index;
    let last = last_entry.map_or(0, |(index, _)| index);
    tracing::warn!(applied, last, "the state is ahead of the log");
    if state.current_snapshot().is_none_or(|snapshot| snapshot.mark().index < applied) {
        drop(state.build_snapshot()?);
    }
    if last >= applied {
        log.purge_upto(applied, &mark.log_id)?;
    }
    Ok(())
}

/// Records what peers have acknowledged, to detect an old disk when a peer comes back.
fn record_acknowledged(
    log: Arc<LogStore>,
    hook: FatalErrorHook,
) -> Arc<dyn Fn(u64, u64, EngineLogId) + Send + Sync> {
    Arc::new(move |peer, vote_term, matched| {
        if let Err(fault) =
            log.record_peer_progress(peer, disk_state::log_progress(vote_term, Some(matched)))
        {
            tracing::error!(%fault, peer, "cannot save the peer's acknowledged disk state");
            hook(&fault.to_string());
        }
    })
}
