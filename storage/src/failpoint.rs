//! Named fail points around every durable step, and seeded bugs that prove that the tests find them.
//! Without the feature `failpoints` all of it compiles to nothing.
//!
//! Each simulated node has its own [`FailPoints`]; a real process has one. A spec is a list separated
//! by `;`: `log.sync.before=abort@3` triggers at the third hit, `=err` at the first, and
//! `bug=skip_vote_sync` enables a seeded bug. Actions: `abort`, `panic`, `err`.

/// The fail points around the writes of this crate, so that a test can crash at each of them.
pub const POINTS: &[&str] = &[
    "vote.save.before",
    "vote.save.after",
    "log.append.before",
    "log.append.after",
    "log.sync.before",
    "log.sync.after",
    "log.truncate.before",
    "log.truncate.marked",
    "log.truncate.after",
    "log.purge.before",
    "log.purge.after",
    "marker.write.before",
    "marker.write.after",
    "state.apply.before",
    "state.apply.write",
    "state.apply.after",
    "snapshot.build.before",
    "snapshot.build.checkpointed",
    "snapshot.build.described",
    "snapshot.build.renamed",
    "snapshot.import.before_rename",
    "snapshot.import.after_rename",
    "snapshot.install.before",
    "snapshot.install.copied",
    "snapshot.install.pointed",
    "snapshot.install.after",
];

/// A bug that can be enabled on purpose, to prove that the tests find it. All are off by default and
/// not compiled in without the feature `failpoints`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum SeededBug {
    /// The vote is written but not synced.
    SkipVoteSync,
    /// Log entries are acknowledged without a sync.
    SkipLogSync,
    /// A flush is acknowledged at once and done with the next one.
    AckBeforeFlush,
    /// The applied mark is written in a batch of its own, before the effects.
    AppliedIndexInSeparateWrite,
    /// The log is not truncated on disk.
    IgnoreTruncate,
    /// The log may be purged beyond the newest snapshot on disk.
    PurgeBeforeSnapshot,
    /// A snapshot older than the state is installed.
    InstallOverNewer,
    /// The state hash skips secret values.
    StateHashSkipsTable,
    /// A failed sync is reported as successful.
    FsyncErrorIgnored,
    /// A failed write (disk full) is reported as successful.
    WriteErrorSwallowed,
    /// An event stream reports progress beyond the entries that it has read.
    ProgressAheadOfScan,
    /// A delta lacks the permissions that were removed together with their resource.
    DeltaWithoutCascade,
    /// A value is moved to the trash before the batch that contains it is written.
    MoveBeforeWrite,
    /// A member reports that it has erased a value without having purged its log.
    ScrubKeepsLog,
    /// The rows of a staged change are written when it is prepared.
    PreparedRowsWritten,
    /// A prepared change is committed although a value that it deletes has been written since.
    PreparationIgnoresWrites,
    /// The events of an entry are not written to the history.
    HistoryEntryLost,
    /// The rows of an audit segment are deleted although its file is not durable.
    SegmentNotSynced,
}

impl SeededBug {
    /// Every bug, in order.
    pub const ALL: [Self; 18] = [
        Self::SkipVoteSync,
        Self::SkipLogSync,
        Self::AckBeforeFlush,
        Self::AppliedIndexInSeparateWrite,
        Self::IgnoreTruncate,
        Self::PurgeBeforeSnapshot,
        Self::InstallOverNewer,
        Self::StateHashSkipsTable,
        Self::FsyncErrorIgnored,
        Self::WriteErrorSwallowed,
        Self::ProgressAheadOfScan,
        Self::DeltaWithoutCascade,
        Self::MoveBeforeWrite,
        Self::ScrubKeepsLog,
        Self::PreparedRowsWritten,
        Self::PreparationIgnoresWrites,
        Self::HistoryEntryLost,
        Self::SegmentNotSynced,
    ];

    /// Its name in a spec.
    pub const fn name(self) -> &'static str {
        match self {
            Self::SkipVoteSync => "skip_vote_sync",
            Self::SkipLogSync => "skip_log_sync",
            Self::AckBeforeFlush => "ack_before_flush",
            Self::AppliedIndexInSeparateWrite => "applied_index_in_separate_write",
            Self::IgnoreTruncate => "ignore_truncate",
            Self::PurgeBeforeSnapshot => "purge_before_snapshot",
            Self::InstallOverNewer => "install_over_newer",
            Self::StateHashSkipsTable => "state_hash_skips_table",
            Self::FsyncErrorIgnored => "fsync_error_ignored",
            Self::WriteErrorSwallowed => "write_error_swallowed",
            Self::ProgressAheadOfScan => "progress_ahead_of_scan",
            Self::DeltaWithoutCascade => "delta_without_cascade",
            Self::MoveBeforeWrite => "move_before_write",
            Self::ScrubKeepsLog => "scrub_keeps_log",
            Self::PreparedRowsWritten => "prepared_rows_written",
            Self::PreparationIgnoresWrites => "preparation_ignores_writes",
            Self::HistoryEntryLost => "history_entry_lost",
            Self::SegmentNotSynced => "segment_not_synced",
        }
    }
}

#[cfg(any(test, feature = "failpoints"))]
mod enabled {
    use std::collections::BTreeMap;
    use std::sync::atomic::{AtomicU32, Ordering};
    use std::sync::{Arc, Mutex, PoisonError};

    use crate::error::StorageError;
    use crate::failpoint::SeededBug;

    /// What happens at an armed point.
    #[derive(Clone)]
    pub enum Action {
        /// The process ends at once, as by SIGKILL.
        Abort,
        /// The thread panics.
        Panic,
        /// The step fails with [`StorageError::Injected`].
        Error,
        /// The function runs (say, to crash a simulated disk), then the step fails.
        Call(Arc<dyn Fn() + Send + Sync>),
        /// The step waits until the function returns, then continues.
        Wait(Arc<dyn Fn() + Send + Sync>),
    }

    struct ArmedPoint {
        action: Action,
        hits_left: u32,
    }

    #[derive(Default)]
    struct Registry {
        armed: Mutex<BTreeMap<String, ArmedPoint>>,
        bugs: AtomicU32,
        segment_records: AtomicU32,
        hits: Mutex<BTreeMap<String, u64>>,
    }

    /// A set of fail points and seeded bugs. Clones share it.
    #[derive(Clone, Default)]
    pub struct FailPoints(Arc<Registry>);

    impl FailPoints {
        /// A set with nothing armed.
        pub fn new() -> Self {
            Self::default()
        }

        /// Arms points and bugs from a spec; the module documentation has the syntax.
        ///
        /// # Errors
        /// [`StorageError::InvalidOperation`] with the invalid part of the spec.
        pub fn arm(&self, spec: &str) -> Result<(), StorageError> {
            for part in spec.split(';').map(str::trim).filter(|part| !part.is_empty()) {
                let refused =
                    || StorageError::InvalidOperation(format!("invalid fail point spec {part:?}"));
                let (point, what) = part.split_once('=').ok_or_else(refused)?;
                if point == "bug" {
                    let bug = SeededBug::ALL.into_iter().find(|bug| bug.name() == what);
                    self.seed_bug(bug.ok_or_else(refused)?);
                    continue;
                }
                let (what, nth) = match what.split_once('@') {
                    Some((what, nth)) => (what, nth.parse().map_err(|_| refused())?),
                    None => (what, 1),
                };
                let action = match what {
                    "abort" => Action::Abort,
                    "panic" => Action::Panic,
                    "err" => Action::Error,
                    _ => return Err(refused()),
                };
                self.arm_action(point, nth, action);
            }
            Ok(())
        }

        /// Arms one point: `action` runs once, at the `nth` hit from now (1 is the next).
        pub fn arm_action(&self, point: &str, nth: u32, action: Action) {
            let armed = ArmedPoint { action, hits_left: nth.max(1) };
            self.0
                .armed
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .insert(point.to_owned(), armed);
        }

        /// Turns a seeded bug on.
        pub fn seed_bug(&self, bug: SeededBug) {
            self.0.bugs.fetch_or(1 << bug as u8, Ordering::Relaxed);
        }

        /// Whether a seeded bug is on.
        pub fn has_bug(&self, bug: SeededBug) -> bool {
            self.0.bugs.load(Ordering::Relaxed) & (1 << bug as u8) != 0
        }

        /// Makes audit segments this short, so that a simulation has many.
        pub fn set_segment_records(&self, records: u32) {
            self.0.segment_records.store(records, Ordering::Relaxed);
        }

        pub(crate) fn segment_records(&self) -> Option<u64> {
            Some(self.0.segment_records.load(Ordering::Relaxed).into())
                .filter(|records| *records > 0)
        }

        /// How often a point was hit.
        pub fn hits(&self, point: &str) -> u64 {
            let hits = self.0.hits.lock().unwrap_or_else(PoisonError::into_inner);
            hits.get(point).copied().unwrap_or(0)
        }

        /// Hits a point: runs its action if it is armed for this hit.
        ///
        /// # Errors
        /// [`StorageError::Injected`] when armed so.
        ///
        /// # Panics
        /// When armed so.
        #[expect(clippy::panic, reason = "a panic is what an armed point asks for")]
        pub fn hit(&self, point: &str) -> Result<(), StorageError> {
            let mut hits = self.0.hits.lock().unwrap_or_else(PoisonError::into_inner);
            *hits.entry(point.to_owned()).or_default() += 1;
            drop(hits);
            let action = {
                let mut armed = self.0.armed.lock().unwrap_or_else(PoisonError::into_inner);
                let Some(entry) = armed.get_mut(point) else { return Ok(()) };
                entry.hits_left -= 1;
                if entry.hits_left > 0 {
                    return Ok(());
                }
                armed.remove(point).map(|entry| entry.action)
            };
            match action {
                None => Ok(()),
                Some(Action::Abort) => std::process::abort(),
                Some(Action::Panic) => panic!("fail point {point}"),
                Some(Action::Error) => Err(StorageError::Injected(point.to_owned())),
                Some(Action::Wait(wait)) => {
                    wait();
                    Ok(())
                }
                Some(Action::Call(call)) => {
                    call();
                    Err(StorageError::Injected(point.to_owned()))
                }
            }
        }
    }
}

#[cfg(any(test, feature = "failpoints"))]
pub use enabled::{Action, FailPoints};

#[cfg(not(any(test, feature = "failpoints")))]
mod unarmed {
    use crate::error::StorageError;
    use crate::failpoint::SeededBug;

    /// Does nothing, in place of the real fail points.
    #[derive(Clone, Copy, Default)]
    pub struct FailPoints;

    impl FailPoints {
        /// The only value.
        pub fn new() -> Self {
            Self
        }

        /// Always fails: this program was built without fail points.
        ///
        /// # Errors
        /// Always [`StorageError::InvalidOperation`].
        pub fn arm(&self, _spec: &str) -> Result<(), StorageError> {
            Err(StorageError::InvalidOperation(
                "this binary was built without the feature `failpoints`".to_owned(),
            ))
        }

        /// Always false.
        #[inline]
        pub fn has_bug(&self, _bug: SeededBug) -> bool {
            false
        }

        /// Always `None`.
        #[inline]
        pub fn segment_records(&self) -> Option<u64> {
            None
        }

        /// Does nothing.
        ///
        /// # Errors
        /// Never.
        #[inline]
        pub fn hit(&self, _point: &str) -> Result<(), StorageError> {
            Ok(())
        }
    }
}

#[cfg(not(any(test, feature = "failpoints")))]
pub use unarmed::FailPoints;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::StorageError;

    #[test]
    fn armed_point_triggers_once_at_nth_hit() {
        let points = FailPoints::new();
        points.arm("log.sync.before=err@2; bug=skip_vote_sync").unwrap();
        assert!(points.hit("log.sync.before").is_ok());
        assert!(matches!(points.hit("log.sync.before"), Err(StorageError::Injected(_))));
        assert!(points.hit("log.sync.before").is_ok());
        assert_eq!(points.hits("log.sync.before"), 3);
        assert!(points.has_bug(SeededBug::SkipVoteSync));
        assert!(!points.has_bug(SeededBug::SkipLogSync));
    }

    #[test]
    fn invalid_spec_is_refused() {
        for spec in ["x", "x=boom", "bug=none", "x=err@y"] {
            assert!(FailPoints::new().arm(spec).is_err(), "{spec}");
        }
    }
}
