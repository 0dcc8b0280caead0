//! Implements openraft's state machine over [`StateStore`]. Entries are applied in batches.

use std::io;
use std::sync::Arc;

use conclave_storage::{CommittedEntry, EntryKind, StateStore};
use futures::{Stream, StreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{OptionalSend, RaftSnapshotBuilder};
use tokio::sync::Mutex;

use super::commit_sync::CommitSync;
use super::convert::{self, damaged, to_storage_entry};
use super::fatal::{FatalErrorHook, report_fatal};
use super::flusher::Flusher;
use super::snapshot::{EngineSnapshot, SnapshotHandle, to_engine_snapshot};
use crate::engine::runtime::run_blocking;
use crate::engine::types::{
    EngineLogId, EngineSnapshotMeta, EngineStoredMembership, Opaque, TypeConfig,
};

/// Maximum number of entries in one batch.
const BATCH_ENTRIES_MAX: usize = 512;
/// A batch is closed when it holds this many bytes.
const BATCH_BYTES_TARGET: usize = 1024 * 1024;
/// Batches up to this size (entries, bytes) are applied inline, because a switch of threads would cost more.
const APPLY_INLINE_MAX: (usize, usize) = (128, 64 * 1024);

/// Index of the last applied entry, starting at 1; waiters subscribe to it.
#[cfg(not(feature = "simulation"))]
pub(crate) type AppliedIndex = tokio::sync::watch::Sender<u64>;
/// Index of the last applied entry; waiters are woken in order.
#[cfg(feature = "simulation")]
pub(crate) type AppliedIndex = crate::engine::watch::Sender<u64>;

/// The consensus engine over this state machine.
pub(crate) type Engine = openraft::Raft<TypeConfig, StateMachine>;

/// The state machine of one node.
pub(crate) struct StateMachine {
    store: StateStore,
    applied: Arc<AppliedIndex>,
    flusher: Flusher,
    /// Only followers have one.
    commit_sync: Option<CommitSync>,
    hook: FatalErrorHook,
    /// Held while a snapshot is built.
    pub(crate) build_lock: Arc<Mutex<()>>,
}

impl StateMachine {
    pub(crate) fn new(
        store: StateStore,
        applied: Arc<AppliedIndex>,
        flusher: Flusher,
        commit_sync: Option<CommitSync>,
        hook: FatalErrorHook,
    ) -> Self {
        applied.send_replace(store.applied_index());
        Self { store, applied, flusher, commit_sync, hook, build_lock: Arc::default() }
    }

    async fn apply_batch(&mut self, batch: Vec<CommittedEntry>) -> Result<Vec<Vec<u8>>, io::Error> {
        let Some(last) = batch.last().map(|entry| entry.index) else { return Ok(Vec::new()) };
        self.flusher.wait_synced(last).await;
        if let Some(commit_sync) = &mut self.commit_sync {
            commit_sync.cover(last, &self.hook).await?;
        }
        let bytes: usize = batch.iter().map(entry_bytes).sum();
        let is_small = batch.len() <= APPLY_INLINE_MAX.0 && bytes <= APPLY_INLINE_MAX.1;
        // Heartbeats share this thread, so it must not be held up.
        let result = if let Some(result) = is_small.then(|| self.store.try_apply(&batch)).flatten()
        {
            result
        } else {
            let store = self.store.clone();
            run_blocking(move || store.apply(&batch)).await?
        };
        let replies = result.map_err(|fault| report_fatal(&self.hook, fault))?;
        self.applied.send_replace(last);
        Ok(replies)
    }
}

fn entry_bytes(entry: &CommittedEntry) -> usize {
    match &entry.kind {
        EntryKind::Command(bytes) | EntryKind::Membership(bytes) => bytes.len(),
        EntryKind::Blank => 0,
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotHandle;
    type SnapshotBuilder = StoreSnapshotBuilder;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<EngineLogId>, EngineStoredMembership), io::Error> {
        let Some(mark) = self.store.applied() else {
            return Ok((None, EngineStoredMembership::default()));
        };
        let decode = || {
            let id = convert::decode_log_id(&mark.log_id)?;
            Ok((Some(id), convert::decode_stored_membership(&mark.membership)?))
        };
        decode().map_err(|error| report_fatal(&self.hook, damaged("applied mark", &error)))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let mut is_done = false;
        while !is_done {
            let (mut batch, mut responders, mut bytes) = (Vec::new(), Vec::new(), 0);
            while batch.len() < BATCH_ENTRIES_MAX && bytes < BATCH_BYTES_TARGET {
                let Some(item) = entries.next().await else {
                    is_done = true;
                    break;
                };
                let (entry, responder) = item?;
                let entry = to_storage_entry(&entry);
                bytes += entry_bytes(&entry);
                batch.push(entry);
                responders.push(responder);
            }
            let replies = self.apply_batch(batch).await?;
            for (reply, responder) in replies.into_iter().zip(responders) {
                if let Some(responder) = responder {
                    responder.send(Opaque(reply.into()));
                }
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> StoreSnapshotBuilder {
        StoreSnapshotBuilder {
            store: self.store.clone(),
            hook: Arc::clone(&self.hook),
            lock: Arc::clone(&self.build_lock),
        }
    }

    async fn install_snapshot(
        &mut self,
        _meta: &EngineSnapshotMeta,
        snapshot: SnapshotHandle,
    ) -> Result<(), io::Error> {
        let (store, files) = (self.store.clone(), snapshot.0);
        let index = files.mark().index;
        // The founder of a timeline installs the snapshot that it has just built.
        let is_own = store.applied_index() == index
            && store.current_snapshot().is_some_and(|own| Arc::ptr_eq(&own, &files));
        if !is_own {
            run_blocking(move || store.install_snapshot(&files))
                .await?
                .map_err(|fault| report_fatal(&self.hook, fault))?;
        }
        self.applied.send_replace(index);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<EngineSnapshot>, io::Error> {
        self.store
            .current_snapshot()
            .map(|files| {
                to_engine_snapshot(files)
                    .map_err(|error| report_fatal(&self.hook, damaged("snapshot", &error)))
            })
            .transpose()
    }
}

/// Builds one snapshot. Entries are still applied meanwhile, so the last one in it is only known afterwards.
pub(crate) struct StoreSnapshotBuilder {
    store: StateStore,
    hook: FatalErrorHook,
    lock: Arc<Mutex<()>>,
}

impl RaftSnapshotBuilder<TypeConfig> for StoreSnapshotBuilder {
    type SnapshotData = SnapshotHandle;

    async fn build_snapshot(&mut self) -> Result<EngineSnapshot, io::Error> {
        let _building = self.lock.lock().await;
        let store = self.store.clone();
        let files = run_blocking(move || store.build_snapshot())
            .await?
            .map_err(|fault| report_fatal(&self.hook, fault))?;
        to_engine_snapshot(files)
            .map_err(|error| report_fatal(&self.hook, damaged("snapshot", &error)))
    }
}
