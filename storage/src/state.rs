//! The replicated state machine: the domain state in memory and its rows in a database, both updated
//! by the same log entries. Each call writes effects, history and applied mark in one unsynced batch:
//! after a crash the database is merely older, and the log replays the rest.
//!
//! ```text
//! state/CURRENT            names the active generation
//! state/<generation>/      its database
//! ```
//!
//! Readers take no lock. Each call that changes the state publishes a new immutable [`StateVersion`],
//! which shares all unchanged memory with the previous one.
//!
//! Invariants: the applied mark in the database names exactly the entries whose effects are in it;
//! memory equals the rows of the active generation, except for secret values.

mod apply;
pub mod audit;
mod copy;
mod digest;
pub(crate) mod generation;
mod hash;
mod history;
mod journal;
mod load;
pub mod logins;
pub mod premise;
pub mod scrub;
pub mod sites;
pub mod stages;
mod staging;
mod version;
mod write_behind;

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use arc_swap::ArcSwap;
use conclave_domain::journal::reads_archive;
use conclave_domain::model::command::Envelope;
use conclave_domain::model::feature_level;
use conclave_domain::model::outcome;
use conclave_domain::model::retention_time::Cutoff;
use conclave_domain::stage;
pub use conclave_domain::stage::Interference;
use conclave_domain::state::State;
use conclave_domain::types::codec::DecodeError;
use conclave_domain::types::time::LogIndex;

pub use self::apply::{CommittedEntry, EntryKind};
use self::apply::{
    apply_command, decode_command, is_quick, is_structural, reject_unreadable_command,
};
pub use self::digest::DigestSamples;
use self::digest::{RunningDigest, checksum};
use self::generation::{
    CURRENT_FILE, Generation, ensure_generation_exists, generation_folder, generation_name,
    read_current_generation, write_current_generation,
};
pub use self::hash::StateHash;
use self::hash::hash_state;
pub use self::history::HistoryEntry;
use self::history::{decode_history, decode_history_head};
pub use self::journal::{Journal, Visited};
use self::load::load_state;
pub use self::staging::Readiness;
use self::staging::{Committed, Missed, Preparation, to_follow};
pub use self::version::{StateVersion, View};
use crate::audit::AuditChain;
use crate::datadir::Datadir;
use crate::engine::{Batch, Durability, Engine, EngineCounters, Profile};
use crate::error::StorageError;
use crate::failpoint::{FailPoints, SeededBug};
use crate::keys::{self, Table};
use crate::snapshot::applied_mark::AppliedMark;
use crate::snapshot::import::SnapshotImport;
use crate::snapshot::{self, SnapshotFiles};

/// The state of one node. Clones share it.
#[derive(Clone)]
pub struct StateStore(Arc<Inner>);

struct Inner {
    datadir: Datadir,
    /// The newest version, which is all that readers use.
    published: ArcSwap<StateVersion>,
    applied: AtomicU64,
    /// No later entry is [structural](is_structural). Stored before that entry is published.
    last_structural: AtomicU64,
    /// Changed only by the writer, which holds this lock just to copy it.
    digest: Mutex<RunningDigest>,
    /// Serializes changes of the state (apply, install). Readers never take it.
    writer: Mutex<Writer>,
    /// The newest snapshot.
    newest_snapshot: Mutex<Option<Arc<SnapshotFiles>>>,
    /// Held while a snapshot is built.
    build_lock: Mutex<()>,
    snapshots_built: AtomicU64,
    /// Held while the audit chain is compacted, or the files of its segments are listed or changed.
    audit_lock: Mutex<()>,
    /// See [`StateVersion::epoch`].
    past_epochs: Mutex<Vec<Weak<u64>>>,
    stopped: AtomicBool,
    /// How many steps that may take long are in progress.
    long_steps: AtomicUsize,
}

/// Marks a step that may take long, until it is dropped.
struct LongStep<'a>(&'a AtomicUsize);

impl Drop for LongStep<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

struct Writer {
    /// Shares its memory with the published version, except while entries are applied.
    state: State,
    /// Reused for its memory.
    batch: Batch,
    /// For the stages that were prepared last, as long as those exist.
    preparations: Vec<Arc<Preparation>>,
}

impl StateStore {
    /// Opens the state of a data directory and loads it into memory.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`], [`StorageError::TooNew`], [`StorageError::Database`], [`StorageError::Diverged`].
    pub fn open(datadir: &Datadir) -> Result<Self, StorageError> {
        datadir.alarm().ensure_never_diverged()?;
        datadir.alarm().watch(Self::open_files(datadir, Profile::State))
    }

    fn open_files(datadir: &Datadir, profile: Profile) -> Result<Self, StorageError> {
        let disk = datadir.disk();
        disk.create_dir(&datadir.state_dir())?;
        disk.create_dir(&datadir.snapshots_dir())?;
        let number = if let Some(number) = read_current_generation(datadir)? {
            number
        } else {
            write_current_generation(datadir, 1)?;
            1
        };
        ensure_generation_exists(datadir, number)?;
        for name in disk.list_dir(&datadir.state_dir())? {
            if name != CURRENT_FILE && name != generation_name(number) {
                disk.remove(&datadir.state_dir().join(name))?;
            }
        }
        let generation = Generation::open_as(datadir, number, profile)?;
        disk.sync_dir(&datadir.state_dir())?;
        disk.sync_dir(datadir.root())?;
        let (state, mark, digest) = load_state(&**generation.engine())?;
        let snapshot = snapshot::newest(datadir)?.map(Arc::new);
        let applied = mark.as_ref().map_or(0, |mark| mark.index);
        snapshot::remove_stale_imports(datadir, applied)?;
        let ahead = snapshot.clone().filter(|snapshot| snapshot.mark().index > applied);
        let store = Self(Arc::new(Inner {
            datadir: datadir.clone(),
            writer: Mutex::new(Writer {
                state: state.clone(),
                batch: Batch::new(),
                preparations: Vec::new(),
            }),
            published: ArcSwap::from_pointee(StateVersion::new(
                state,
                mark,
                Arc::new(generation),
                None,
            )),
            applied: AtomicU64::new(applied),
            last_structural: AtomicU64::new(applied),
            digest: Mutex::new(digest),
            newest_snapshot: Mutex::new(snapshot),
            build_lock: Mutex::new(()),
            snapshots_built: AtomicU64::new(0),
            audit_lock: Mutex::new(()),
            past_epochs: Mutex::default(),
            stopped: AtomicBool::new(false),
            long_steps: AtomicUsize::new(0),
        }));
        if let Some(snapshot) = ahead {
            // The node crashed after an import and before its installation.
            store.install_snapshot(&snapshot)?;
        }
        Ok(store)
    }

    /// The last applied entry; `None` on a new node.
    pub fn applied(&self) -> Option<AppliedMark> {
        self.current().mark.clone()
    }

    /// Index of the last applied entry; 0 on a new node. Takes no lock.
    pub fn applied_index(&self) -> u64 {
        self.0.applied.load(Ordering::Acquire)
    }

    /// Whether all members know the messages of [`feature_level::DISTANT_MEMBERS`].
    pub fn supports_distant_members(&self) -> bool {
        self.read(|view| view.state.feature_level()) >= feature_level::DISTANT_MEMBERS
    }

    /// The recent running digests; `None` below [`feature_level::STATE_DIGEST`].
    pub fn digests(&self) -> Option<DigestSamples> {
        let digest = *self.digest();
        digest.samples(self.current().generation.number)
    }

    /// Stops the store and the node for good, because the digest at this index is not that of the majority.
    pub fn stop_as_diverged(&self, index: u64) {
        self.0.datadir.alarm().raise_divergence(index);
        self.0.stopped.store(true, Ordering::Release);
    }

    /// Applies entries in order and returns the encoded reply of each command (empty for other
    /// entries). Readers never see a part of an entry.
    ///
    /// # Errors
    /// Any error stops the store and the node.
    pub fn apply(&self, entries: &[CommittedEntry]) -> Result<Vec<Vec<u8>>, StorageError> {
        self.fail_points().hit("state.apply.before")?;
        let _long = self.long_step();
        self.apply_decoded(entries, &entries.iter().map(decode_command).collect::<Vec<_>>())
    }

    /// As [`StateStore::apply`], but `None` if that could take long because of a command whose work is
    /// not bounded by its size, such as the deletion of an account.
    pub fn try_apply(
        &self,
        entries: &[CommittedEntry],
    ) -> Option<Result<Vec<Vec<u8>>, StorageError>> {
        let commands: Vec<_> = entries.iter().map(decode_command).collect();
        if !commands.iter().flatten().flatten().all(|envelope| is_quick(&envelope.body)) {
            return None;
        }
        let allowed = self.fail_points().hit("state.apply.before");
        Some(allowed.and_then(|()| self.apply_decoded(entries, &commands)))
    }

    fn apply_decoded(
        &self,
        entries: &[CommittedEntry],
        commands: &[Result<Option<Envelope>, DecodeError>],
    ) -> Result<Vec<Vec<u8>>, StorageError> {
        let mut writer = self.writer();
        self.check_running()?;
        let mut applied = Vec::with_capacity(entries.len());
        while applied.len() < entries.len() {
            let (entries, commands) = (&entries[applied.len()..], &commands[applied.len()..]);
            applied.extend(self.stop_on_error(self.apply_to(&mut writer, entries, commands))?);
        }
        drop(writer);
        self.fail_points().hit("state.apply.after")?;
        Ok(applied)
    }

    /// Applies at least one entry. Stops before one that reads from disk what the earlier ones may have written.
    fn apply_to(
        &self,
        writer: &mut Writer,
        entries: &[CommittedEntry],
        commands: &[Result<Option<Envelope>, DecodeError>],
    ) -> Result<Vec<Vec<u8>>, StorageError> {
        let (current, Writer { state, batch, preparations }) = (self.current(), writer);
        let (journal, points) = (Journal(&*current.rows), self.fail_points());
        let mut expected = current.mark.as_ref().map(|mark| mark.index + 1);
        let mut membership = None;
        let mut replies = Vec::with_capacity(entries.len());
        let (mut missed, mut committed) = (Missed::default(), None);
        let mut digest = *self.digest();
        batch.clear();
        for (entry, command) in entries.iter().zip(commands) {
            let must_be_first = |envelope: &Envelope| {
                stage::committed_by(envelope).is_some()
                    || reads_archive(state, envelope) && !points.has_bug(SeededBug::MoveBeforeWrite)
            };
            if !replies.is_empty() && matches!(command, Ok(Some(one)) if must_be_first(one)) {
                break;
            }
            if expected.is_some_and(|expected| entry.index != expected) {
                let (index, expected) = (entry.index, expected.unwrap_or_default());
                let text = format!("cannot apply entry {index}: the next entry must be {expected}");
                return Err(StorageError::InvalidOperation(text));
            }
            expected = Some(entry.index + 1);
            let (first_write, mut of_stage) = (batch.len(), 0);
            replies.push(match &entry.kind {
                EntryKind::Command(_) => match command {
                    Ok(Some(envelope)) => {
                        let index = LogIndex(entry.index);
                        if is_structural(envelope.unwrapped().1) {
                            self.0.last_structural.store(entry.index, Ordering::Release);
                        }
                        let (execution, is_barrier) = if let Some(id) =
                            stage::committed_by(envelope)
                        {
                            let own = preparations.extract_if(.., |one| one.stage == id).next();
                            let own = own.unwrap_or_else(|| Preparation::new(id));
                            let execution;
                            (execution, committed) =
                                own.commit(state, batch, journal, points, (index, envelope))?;
                            if let Some(committed) = &mut committed {
                                of_stage = committed.checksum;
                                missed.add(
                                    index,
                                    committed.effects.take().filter(|_| !preparations.is_empty()),
                                );
                            }
                            (execution, false)
                        } else {
                            apply_command(state, batch, journal, points, entry.index, envelope)?
                        };
                        if !preparations.is_empty() {
                            missed.add(index, (!is_barrier).then(|| to_follow(&execution.effects)));
                        }
                        outcome::codec::encode(&execution.reply, state.feature_level())
                    }
                    Ok(None) => Vec::new(),
                    Err(error) => reject_unreadable_command(state, entry.index, error)?,
                },
                EntryKind::Membership(bytes) => {
                    membership = Some(bytes.clone());
                    Vec::new()
                }
                EntryKind::Blank => Vec::new(),
            });
            if state.feature_level() >= feature_level::STATE_DIGEST {
                let of_batch = checksum(batch, first_write..batch.len());
                digest.add(entry.index, of_batch.wrapping_add(of_stage));
            }
        }
        let membership = membership
            .or_else(|| current.mark.as_ref().map(|mark| mark.membership.clone()))
            .unwrap_or_default();
        let last = &entries[replies.len() - 1];
        let mark = AppliedMark { index: last.index, log_id: last.log_id.clone(), membership };
        let (engine, row) = (current.generation.engine(), mark.encode_with_digest(digest.value()));
        if self.fail_points().has_bug(SeededBug::AppliedIndexInSeparateWrite) {
            let mut alone = Batch::new();
            alone.put(&[Table::Mark as u8], &row);
            engine.write(&alone, Durability::Buffered)?;
        } else {
            batch.put(&[Table::Mark as u8], &row);
        }
        let _long = self.long_step();
        self.fail_points().hit("state.apply.write")?;
        let written = match committed {
            Some(Committed { large, garbage, .. }) => engine.write_large(large, batch, garbage),
            None => engine.write(batch, Durability::Buffered),
        };
        match written {
            Err(_) if self.fail_points().has_bug(SeededBug::WriteErrorSwallowed) => {}
            written => written?,
        }
        // An overlay would keep a destroyed value in the database's files, out of sight of the scrub.
        if state.retention().is_some_and(|row| row.last_destroy.0 != current.last_destroy()) {
            engine.settle()?;
        }
        *self.digest() = digest;
        self.publish(state.snapshot_after(&current.state), mark, Arc::clone(&current.generation));
        preparations.retain(|one| state.has_stage(one.stage));
        for preparation in preparations {
            preparation.record(&missed);
        }
        Ok(replies)
    }

    fn publish(&self, state: State, mark: AppliedMark, generation: Arc<Generation>) {
        let index = mark.index;
        let previous = self.current();
        let next = StateVersion::new(state, Some(mark), generation, Some(&previous));
        if next.epoch != previous.epoch {
            self.0
                .past_epochs
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .push(Arc::downgrade(&previous.epoch));
        }
        self.0.published.store(Arc::new(next));
        // Stored last: a reader that sees the index must also see its version.
        self.0.applied.store(index, Ordering::Release);
    }

    /// The newest version. Never waits.
    pub fn current(&self) -> Arc<StateVersion> {
        self.0.published.load_full()
    }

    /// Reads the newest version. Entries are applied meanwhile, but `read` does not see them.
    pub fn read<R>(&self, read: impl FnOnce(&View<'_>) -> R) -> R {
        read(&self.0.published.load().view())
    }

    /// Builds a snapshot of the state and keeps it as the newest. Blocks on the disk, while entries
    /// are still applied. On return the snapshot is durable, and so is the state up to its mark.
    ///
    /// # Errors
    /// [`StorageError::InvalidOperation`] if nothing has been applied yet; disk errors.
    pub fn build_snapshot(&self) -> Result<Arc<SnapshotFiles>, StorageError> {
        let _one_at_a_time = self.0.build_lock.lock().unwrap_or_else(PoisonError::into_inner);
        let datadir = &self.0.datadir;
        let points = self.fail_points();
        points.hit("snapshot.build.before")?;
        if self.applied().is_none() {
            let text = "cannot build a snapshot: no entry has been applied yet";
            return Err(StorageError::InvalidOperation(text.to_owned()));
        }
        let generation = Arc::clone(&self.current().generation);
        let (_, data) = snapshot::create_building_dir(datadir)?;
        generation.engine().checkpoint(&data)?;
        points.hit("snapshot.build.checkpointed")?;
        // Entries may have been applied meanwhile, so read the mark from the checkpoint itself.
        let mark = datadir.alarm().watch(datadir.disk().read_key(&data, &[Table::Mark as u8]))?;
        let mark =
            mark.ok_or_else(|| StorageError::corrupt("a checkpoint", "it has no applied mark"))?;
        let mark = AppliedMark::decode(&mark)?;
        let mut hashed = generation.hashed_files.lock().unwrap_or_else(PoisonError::into_inner);
        let sealed =
            Arc::new(datadir.alarm().watch(snapshot::finish_build(datadir, mark, &hashed))?);
        hashed.clone_from(&sealed.manifest().files);
        self.set_newest_snapshot(&sealed);
        self.0.snapshots_built.fetch_add(1, Ordering::Release);
        Ok(sealed)
    }

    /// The newest snapshot on this node's disk.
    pub fn current_snapshot(&self) -> Option<Arc<SnapshotFiles>> {
        self.newest_snapshot().clone()
    }

    /// Starts to receive a snapshot; see [`SnapshotImport::begin`].
    ///
    /// # Errors
    /// As [`SnapshotImport::begin`].
    pub fn import_snapshot(&self, manifest: &[u8]) -> Result<SnapshotImport, StorageError> {
        SnapshotImport::begin(&self.0.datadir, manifest)
    }

    /// Discards a snapshot that was received and not installed. Its files are removed after the last
    /// reader; the newest snapshot is never removed.
    pub fn discard_snapshot(&self, snapshot: &Arc<SnapshotFiles>) {
        let newest = self.newest_snapshot();
        if newest.as_ref().is_none_or(|newest| newest.dir() != snapshot.dir()) {
            snapshot.supersede();
        }
    }

    /// Replaces the state with a snapshot: verifies its files, copies them into a new generation and
    /// makes that the active one. After a crash at any point the node has the old state or the new
    /// one. Blocks `apply`; readers continue until the swap.
    ///
    /// # Errors
    /// [`StorageError::InvalidOperation`] if the state is already newer; [`StorageError::Corrupt`].
    pub fn install_snapshot(&self, snapshot: &Arc<SnapshotFiles>) -> Result<(), StorageError> {
        let datadir = &self.0.datadir;
        let (disk, points) = (datadir.disk(), self.fail_points());
        points.hit("snapshot.install.before")?;
        let _long = self.long_step();
        let mut writer = self.writer();
        self.check_running()?;
        let applied = self.applied_index();
        let index = snapshot.mark().index;
        if index < applied && !points.has_bug(SeededBug::InstallOverNewer) {
            let text = format!("cannot install the snapshot at {index}: the state is at {applied}");
            return Err(StorageError::InvalidOperation(text));
        }
        snapshot.verify_hashes()?;
        let number = index.max(self.current().generation.number + 1);
        let folder = generation_folder(datadir, number);
        disk.remove(&folder)?;
        disk.create_dir(&folder)?;
        for file in &snapshot.manifest().files {
            let (from, to) = (snapshot.data_dir().join(&file.name), folder.join(&file.name));
            if file.is_immutable() {
                disk.link_or_copy(&from, &to)?;
            } else {
                // The database keeps writing to these files.
                disk.copy_file(&from, &to)?;
            }
        }
        disk.sync_dir(&folder)?;
        disk.sync_dir(&datadir.state_dir())?;
        points.hit("snapshot.install.copied")?;
        let generation = Generation::open(datadir, number)?;
        let (state, mark, digest) = load_state(&**generation.engine())?;
        if mark.as_ref() != Some(snapshot.mark()) {
            return Err(StorageError::corrupt(
                "a snapshot",
                "its applied mark differs from its manifest",
            ));
        }
        write_current_generation(datadir, number)?;
        points.hit("snapshot.install.pointed")?;
        self.current().generation.retire();
        (writer.state, writer.preparations) = (state.clone(), Vec::new());
        self.0.last_structural.store(index, Ordering::Release);
        self.publish(state, snapshot.mark().clone(), Arc::new(generation));
        // After the generation, so that the copied digest is never reported as this node's own.
        *self.digest() = digest;
        self.set_newest_snapshot(snapshot);
        points.hit("snapshot.install.after")
    }

    /// Advances the applied mark to a later position of another log, with its membership; no row
    /// changes. Durable after the next snapshot.
    ///
    /// # Errors
    /// [`StorageError::InvalidOperation`] if the position is not later; disk errors.
    pub fn advance_applied_mark(&self, mark: AppliedMark) -> Result<(), StorageError> {
        let batch = &mut self.writer().batch;
        self.check_running()?;
        let current = self.current();
        if current.mark.as_ref().is_none_or(|before| mark.index <= before.index) {
            let text = format!(
                "cannot move the applied mark to {}: it must be after the current mark",
                mark.index
            );
            return Err(StorageError::InvalidOperation(text));
        }
        self.0.last_structural.store(mark.index, Ordering::Release);
        batch.clear();
        let digest = RunningDigest::resume(mark.index, self.digest().value());
        batch.put(&[Table::Mark as u8], &mark.encode_with_digest(digest.value()));
        self.write_and_republish(&current, batch, mark)?;
        *self.digest() = digest;
        Ok(())
    }

    /// Writes rows that are not kept in memory. The caller holds the writer's lock.
    fn write_and_republish(
        &self,
        current: &StateVersion,
        batch: &Batch,
        mark: AppliedMark,
    ) -> Result<(), StorageError> {
        let written = current.generation.engine().write(batch, Durability::Buffered);
        self.stop_on_error(written)?;
        let state = current.state.snapshot_after(&current.state);
        self.publish(state, mark, Arc::clone(&current.generation));
        Ok(())
    }

    /// Digest of every row of every table, including history and applied mark. Reads the whole database.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`], [`StorageError::Database`].
    pub fn state_hash(&self) -> Result<StateHash, StorageError> {
        let skips_secret_values = self.fail_points().has_bug(SeededBug::StateHashSkipsTable);
        // The lock keeps the database at this version, and holding the version makes a scrub wait for the hash.
        let writer = self.writer();
        let (version, rows) = (self.current(), self.engine().snapshot());
        drop(writer);
        let view = version.view();
        let chain = AuditChain { rows: &*rows, ..view.audit_chain() };
        hash_state(chain, version.state.feature_level(), skips_secret_values)
    }

    /// History from entry `from` on, at most `limit` entries. Entries without events are not in it.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`], [`StorageError::TooNew`], [`StorageError::Database`].
    pub fn history(&self, from: u64, limit: usize) -> Result<Vec<HistoryEntry>, StorageError> {
        let mut history = Vec::new();
        if limit == 0 {
            return Ok(history);
        }
        let engine = self.engine();
        let (_, end) = Table::History.bounds();
        engine.scan(&keys::history_key(from), &end, &mut |key, value| {
            history.push(decode_history(key, value)?);
            let is_full = history.len() >= limit;
            Ok(if is_full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        Ok(history)
    }

    /// Index of the oldest history entry to keep, if there is anything to delete: entries that have expired,
    /// and all but the newest `keep`. Reads the whole history.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`], [`StorageError::TooNew`], [`StorageError::Database`].
    pub fn oldest_history_to_keep(
        &self,
        cutoff: Cutoff,
        keep: usize,
    ) -> Result<Option<u64>, StorageError> {
        let engine = self.engine();
        let (from, end) = Table::History.bounds();
        // The newest entries that are not too old, at most `keep`, oldest first.
        let mut retained = VecDeque::new();
        let (mut is_any_gone, mut next) = (false, 0);
        engine.scan(&from, &end, &mut |key, value| {
            let (index, asked_at) = decode_history_head(key, value)?;
            next = index + 1;
            // Node clocks differ a little, so keep everything after the first entry that is kept.
            if retained.is_empty() && cutoff.covers_entry(LogIndex(index), asked_at) {
                is_any_gone = true;
                return Ok(ControlFlow::Continue(()));
            }
            retained.push_back(index);
            if retained.len() > keep {
                retained.pop_front();
                is_any_gone = true;
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(is_any_gone.then(|| retained.front().copied().unwrap_or(next)))
    }

    /// The number of history entries before this log index.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`], [`StorageError::Database`].
    pub fn count_history_before(&self, before: u64) -> Result<u64, StorageError> {
        let ((from, end), mut count) = (Table::History.bounds(), 0);
        self.engine().scan(&from, &end, &mut |key, value| {
            if decode_history_head(key, value)?.0 >= before {
                return Ok(ControlFlow::Break(()));
            }
            count += 1;
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(count)
    }

    /// Makes everything durable that has been applied, so that the next start need not replay it.
    ///
    /// # Errors
    /// [`StorageError::Database`], [`StorageError::Stopped`].
    pub fn sync(&self) -> Result<(), StorageError> {
        self.check_running()?;
        self.engine().sync()
    }

    /// Whether the store is applying a large command, installing a snapshot, or waiting for the database.
    pub fn is_busy(&self) -> bool {
        self.0.long_steps.load(Ordering::Relaxed) > 0
    }

    fn long_step(&self) -> LongStep<'_> {
        self.0.long_steps.fetch_add(1, Ordering::Relaxed);
        LongStep(&self.0.long_steps)
    }

    /// See [`Engine::is_backlogged`].
    pub fn is_backlogged(&self) -> bool {
        self.0.published.load().generation.engine().is_backlogged()
    }

    /// Batches and bytes written to the active generation since it was opened.
    pub fn counters(&self) -> EngineCounters {
        self.engine().counters()
    }

    /// Whether a view from before the destruction at this index is still in use.
    pub(crate) fn has_readers_before(&self, index: u64) -> bool {
        let mut epochs = self.0.past_epochs.lock().unwrap_or_else(PoisonError::into_inner);
        epochs.retain(|epoch| epoch.strong_count() > 0);
        epochs.iter().filter_map(Weak::upgrade).any(|epoch| *epoch < index)
    }

    pub(crate) fn wait_for_snapshot_build(&self) {
        drop(self.0.build_lock.lock());
    }

    pub(crate) fn snapshots_built(&self) -> u64 {
        self.0.snapshots_built.load(Ordering::Acquire)
    }

    /// Its data directory.
    pub fn datadir(&self) -> &Datadir {
        &self.0.datadir
    }

    pub(crate) fn engine(&self) -> Arc<dyn Engine> {
        self.current().generation.engine().clone()
    }

    fn writer(&self) -> MutexGuard<'_, Writer> {
        self.0.writer.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn digest(&self) -> MutexGuard<'_, RunningDigest> {
        self.0.digest.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn newest_snapshot(&self) -> MutexGuard<'_, Option<Arc<SnapshotFiles>>> {
        self.0.newest_snapshot.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set_newest_snapshot(&self, snapshot: &Arc<SnapshotFiles>) {
        let mut newest = self.newest_snapshot();
        if newest.as_ref().is_some_and(|current| current.dir() == snapshot.dir()) {
            return;
        }
        if let Some(old) = newest.replace(Arc::clone(snapshot)) {
            old.supersede();
        }
        drop(newest);
        if let Err(fault) = snapshot::remove_stale_imports(&self.0.datadir, snapshot.mark().index) {
            tracing::warn!(%fault, "cannot remove an old import; will retry at the next startup");
        }
    }

    /// The fail points of its data directory.
    pub fn fail_points(&self) -> &FailPoints {
        self.0.datadir.fail_points()
    }

    fn check_running(&self) -> Result<(), StorageError> {
        if self.0.stopped.load(Ordering::Acquire) {
            return Err(StorageError::Stopped { path: self.0.datadir.state_dir() });
        }
        Ok(())
    }

    fn stop_on_error<T>(&self, result: Result<T, StorageError>) -> Result<T, StorageError> {
        if result.is_err() {
            self.0.stopped.store(true, Ordering::Release);
        }
        result
    }
}
