//! Prepares a staged change while other entries are applied, and commits it. See [`conclave_domain::stage`].
//!
//! To keep the commit entry short, each member prepares the result on a copy of the state, and applies later entries to
//! the copy too. It starts again if one of them writes what the change has read. The commit swaps the copy in, and
//! `write_behind` writes the rows to disk on another thread.

use std::mem::{replace, take};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use conclave_domain::apply::Execution;
use conclave_domain::journal::Write;
use conclave_domain::model::command::Envelope;
use conclave_domain::model::effect::Effect;
use conclave_domain::model::outcome::{self, Rejection, reason};
use conclave_domain::model::stage::StageId;
use conclave_domain::stage::{self, Bulk, Extent, Prepared, Staged};
use conclave_domain::state::State;
use conclave_domain::types::time::{LogIndex, Timestamp};

use super::apply::{empty_trash, put_changes, put_history};
use super::digest::checksum;
use super::history::redate_history;
use super::journal::Journal;
use super::write_behind::SortedBatch;
use crate::engine::Batch;
use crate::error::StorageError;
use crate::failpoint::{FailPoints, SeededBug};
use crate::keys::journal::entry_key;
use crate::keys::{self, Table};
use crate::util::background::spawn_at_low_priority;

/// Stands for the entry of the commit in the keys of a prepared batch. Like that entry, it is newer than all others.
const PENDING: LogIndex = LogIndex(u64::MAX);
/// A preparation that has missed more writes is given up, so that an abandoned one does not fill the memory.
const MISSED_WRITES_MAX: usize = 4_000_000;
/// Following so few writes delays a commit by a few milliseconds.
const MISSED_WRITES_AT_COMMIT: usize = 1_000;
/// How often a preparation tries to get that close.
const CATCH_UP_ROUNDS_MAX: usize = 8;

/// How a member stands toward the commit of a stage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Readiness {
    /// The stage lacks a part.
    Lost,
    /// The command is rejected in the current state, with this encoded reply.
    Rejected(Vec<u8>),
    /// The member has just prepared the change. Entries that were applied meanwhile may have made that useless.
    Prepared,
    /// The member had prepared the change before, and the result is still valid.
    Ready,
}

/// What the entries of one batch mean for a preparation.
#[derive(Default)]
pub(super) struct Missed {
    writes: Vec<(LogIndex, Arc<[Effect]>)>,
    count: usize,
    /// The newest entry that cannot be followed.
    barrier: LogIndex,
}

impl Missed {
    /// `None` stands for writes that cannot be followed.
    pub(super) fn add(&mut self, index: LogIndex, effects: Option<Arc<[Effect]>>) {
        match effects.filter(|effects| self.count + effects.len() <= MISSED_WRITES_MAX) {
            Some(effects) => {
                self.count += effects.len();
                self.writes.push((index, effects));
            }
            None => self.stop_at(index),
        }
    }

    fn stop_at(&mut self, index: LogIndex) {
        self.writes.clear();
        self.count = 0;
        self.barrier = self.barrier.max(index);
    }
}

/// The work that a member has done for one stage ahead of its commit.
pub(super) struct Preparation {
    pub(super) stage: StageId,
    /// It receives an entry only once that is published, so a preparation can always start from a version that has
    /// what it has taken from here.
    missed: Mutex<Missed>,
    work: Mutex<Work>,
    /// That of the last finished attempt, which predicts that of the next one.
    extent: Mutex<Option<Arc<Extent>>>,
}

#[derive(Default)]
struct Work {
    staged: Option<Staged>,
    change: Option<Change>,
    /// Whether the last attempt has found the stage incomplete or its command rejected.
    is_refused: bool,
}

struct Change {
    prepared: Prepared,
    batch: SortedBatch,
    /// Of the batch before it is renumbered, which is the same on every member. The commit need not read it again.
    checksum: u64,
    /// See [`Committed::effects`].
    effects: Option<Arc<[Effect]>>,
    /// The last entry of the state on which it was prepared.
    base: LogIndex,
}

/// One version of the state.
#[derive(Clone, Copy)]
pub(super) struct Base<'a> {
    pub(super) state: &'a State,
    pub(super) journal: Journal<'a>,
    pub(super) applied: LogIndex,
}

/// The large part of a commit.
pub(super) struct Committed {
    pub(super) large: SortedBatch,
    /// Its contribution to the running digest.
    pub(super) checksum: u64,
    /// What other preparations must follow; `None` if they cannot.
    pub(super) effects: Option<Arc<[Effect]>>,
    /// Must be freed on another thread.
    pub(super) garbage: Box<dyn Send>,
}

impl Preparation {
    pub(super) fn new(stage: StageId) -> Arc<Self> {
        Arc::new(Self {
            stage,
            missed: Mutex::default(),
            work: Mutex::default(),
            extent: Mutex::default(),
        })
    }

    pub(super) fn extent(&self) -> Option<Arc<Extent>> {
        lock(&self.extent).clone()
    }

    pub(super) fn record(&self, new: &Missed) {
        let mut missed = lock(&self.missed);
        if new.barrier > missed.barrier {
            missed.stop_at(new.barrier);
        }
        for (index, effects) in &new.writes {
            missed.add(*index, Some(Arc::clone(effects)));
        }
    }

    /// Brings the preparation up to date. `read` calls its argument with the newest version.
    pub(super) fn advance(
        &self,
        points: &FailPoints,
        read: impl FnOnce(&mut dyn FnMut(Base<'_>) -> Attempt) -> Attempt,
    ) -> Result<Readiness, StorageError> {
        let mut work = lock(&self.work);
        self.catch_up(&mut work, points, CATCH_UP_ROUNDS_MAX);
        if work.change.is_some() {
            return Ok(Readiness::Ready);
        }
        let mut level = 0;
        let attempt = read(&mut |base| {
            level = base.state.feature_level();
            work.prepare(self.stage, base)
        });
        work.is_refused = matches!(attempt, Ok(Err(_)));
        match attempt? {
            Ok(()) => {
                let extent = work.change.as_ref().map(|change| change.prepared.extent());
                // It is freed after the lock is released.
                let _earlier = replace(&mut *lock(&self.extent), extent);
                self.catch_up(&mut work, points, CATCH_UP_ROUNDS_MAX);
                Ok(Readiness::Prepared)
            }
            Err(Rejection::Invalid(why)) if why == reason::stage_lost() => Ok(Readiness::Lost),
            Err(rejection) => {
                Ok(Readiness::Rejected(outcome::codec::encode(&Err(rejection), level)))
            }
        }
    }

    pub(super) fn is_decided(&self, points: &FailPoints) -> bool {
        let mut work = lock(&self.work);
        self.catch_up(&mut work, points, 1);
        work.change.is_some() || work.is_refused
    }

    /// Follows the missed entries, and drops the change if one of them conflicts with it.
    fn catch_up(&self, work: &mut Work, points: &FailPoints, rounds: usize) {
        for _ in 0..rounds {
            let Some(change) = &mut work.change else { return };
            let (writes, count, barrier) = {
                let mut missed = lock(&self.missed);
                (take(&mut missed.writes), take(&mut missed.count), missed.barrier)
            };
            let ignores_conflicts = points.has_bug(SeededBug::PreparationIgnoresWrites);
            let mut later = writes
                .iter()
                .filter(|(index, _)| *index > change.base)
                .flat_map(|(_, effects)| effects.iter());
            if barrier > change.base
                || !later.all(|effect| change.prepared.follow(effect) || ignores_conflicts)
            {
                release(work.change.take());
            }
            if count <= MISSED_WRITES_AT_COMMIT {
                return;
            }
        }
    }

    /// Executes the commit entry, and adds its small writes to the batch. Whatever has not been prepared is done now.
    pub(super) fn commit(
        &self,
        state: &mut State,
        batch: &mut Batch,
        journal: Journal<'_>,
        points: &FailPoints,
        (index, commit): (LogIndex, &Envelope),
    ) -> Result<(Execution, Option<Committed>), StorageError> {
        if let Some(execution) = stage::replay(state, commit, self.stage) {
            put_changes(batch, &[], &execution.effects)?;
            return Ok((execution, None));
        }
        let mut work = lock(&self.work);
        self.catch_up(&mut work, points, 1);
        let mut decision = Ok(());
        if work.change.is_none() {
            points.hit("stage.commit.unprepared")?;
            let applied = LogIndex(index.0 - 1);
            decision = work.prepare(self.stage, Base { state, journal, applied })?;
        }
        let executed = decision.and_then(|()| {
            let change = work.change.as_mut().ok_or(Rejection::Invalid(reason::stage_lost()))?;
            change.prepared.commit(state, index, commit)
        });
        let (execution, writes) = match executed {
            Ok(executed) => executed,
            Err(rejection) => {
                let execution = stage::refuse(state, index, commit, self.stage, rejection);
                put_changes(batch, &[], &execution.effects)?;
                return Ok((execution, None));
            }
        };
        put_changes(batch, &writes, &execution.effects)?;
        let Work { staged, change, .. } = take(&mut *work);
        let committed =
            change.map(|Change { prepared, batch: mut large, checksum, effects, .. }| {
                if let Some(account) = prepared.deleted_account() {
                    empty_trash(batch, journal, state, account)?;
                }
                renumber(&mut large, index, commit.at);
                let garbage =
                    Box::new((staged, prepared, effects.clone(), lock(&self.extent).take()));
                let effects = effects.filter(|_| writes.iter().all(|write| write.is_own(index)));
                Ok::<_, StorageError>(Committed { large, checksum, effects, garbage })
            });
        Ok((execution, committed.transpose()?))
    }

    /// The prepared batch, for [`SeededBug::PreparedRowsWritten`].
    pub(super) fn prepared_batch(&self) -> Option<Batch> {
        lock(&self.work).change.as_ref().map(|change| change.batch.to_batch())
    }
}

impl Drop for Preparation {
    fn drop(&mut self) {
        let work = take(&mut *lock(&self.work));
        if work.staged.is_some() {
            release((work, take(&mut *lock(&self.missed)), lock(&self.extent).take()));
        }
    }
}

/// The outer error is that of the database, and the inner one the rejection of the command.
pub(super) type Attempt = Result<Result<(), Rejection>, StorageError>;

impl Work {
    fn prepare(&mut self, id: StageId, Base { state, journal, applied }: Base<'_>) -> Attempt {
        let staged = match self.staged.take().filter(|staged| staged.is_current(state, id)) {
            Some(staged) => self.staged.insert(staged),
            None => match stage::assemble(state, id) {
                Ok(staged) => self.staged.insert(staged),
                Err(rejection) => return Ok(Err(rejection)),
            },
        };
        let (prepared, bulk) = match stage::prepare(state, &journal, id, staged)? {
            Ok(executed) => executed,
            Err(rejection) => return Ok(Err(rejection)),
        };
        let effects = bulk
            .writes
            .iter()
            .all(|write| write.is_own(staged.index))
            .then(|| to_follow(&bulk.effects));
        let batch = encode(staged, bulk)?;
        let (writes, positions) = batch.last_writes();
        let checksum = checksum(writes, positions);
        self.change = Some(Change { prepared, batch, checksum, effects, base: applied });
        Ok(Ok(()))
    }
}

pub(super) fn to_follow(effects: &[Effect]) -> Arc<[Effect]> {
    effects.iter().map(stage::without_payload).collect()
}

fn encode(staged: &Staged, mut bulk: Bulk) -> Result<SortedBatch, StorageError> {
    for write in &mut bulk.writes {
        if let Write::Delta(entry, _) | Write::Trash(entry, _) = write
            && *entry == staged.index
        {
            *entry = PENDING;
        }
    }
    let mut batch = Batch::new();
    put_changes(&mut batch, &bulk.writes, &bulk.effects)?;
    put_history(&mut batch, PENDING.0, &staged.envelope, &bulk.events);
    Ok(SortedBatch::new(batch))
}

/// Gives a prepared batch the index and the time of its commit.
fn renumber(batch: &mut SortedBatch, index: LogIndex, at: Timestamp) {
    batch.edit(&keys::history_key(PENDING.0), |key, value| {
        key.copy_from_slice(&keys::history_key(index.0));
        redate_history(value, at);
    });
    for table in [Table::Delta, Table::Trash] {
        let prefix = entry_key(table, index);
        batch.edit(&entry_key(table, PENDING), |key, _| {
            key[..prefix.len()].copy_from_slice(&prefix);
        });
    }
}

/// Freeing a large change would delay the entries after it.
fn release(garbage: impl Send + 'static) {
    spawn_at_low_priority(move || drop(garbage));
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
