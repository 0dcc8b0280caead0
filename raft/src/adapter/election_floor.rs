//! What a candidate needs for the support of a voter that has just started. [`crate::tasks::election_floor`] sets it.
//! It only withholds pre-votes, so it can delay an election, but cannot make one unsafe.

use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

use crate::engine::types::EngineLogId;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Floor {
    /// The log of a candidate must reach this far.
    pub(crate) last: Option<EngineLogId>,
    /// Whether such a log is known to have every committed entry.
    pub(crate) is_complete: bool,
}

#[derive(Default)]
struct Conditions {
    /// `None` until the other voters have been asked.
    floor: Option<Floor>,
    has_skipped_terms: bool,
}

#[derive(Default)]
pub(crate) struct ElectionFloor {
    conditions: Mutex<Conditions>,
    /// Notified when an election is held up only because this node has not skipped terms.
    pub(crate) skip_wanted: Notify,
}

impl ElectionFloor {
    pub(crate) fn set(&self, floor: Floor) {
        self.lock().floor = Some(floor);
    }

    pub(crate) fn record_skipped_terms(&self) {
        self.lock().has_skipped_terms = true;
    }

    pub(crate) fn has_skipped_terms(&self) -> bool {
        self.lock().has_skipped_terms
    }

    /// Whether this node may support a candidate, or itself, whose log ends at `last`. Call it only for a pre-vote that
    /// is otherwise granted.
    pub(crate) fn admits(&self, last: Option<EngineLogId>) -> bool {
        let conditions = self.lock();
        let Some(floor) = conditions.floor.filter(|floor| last >= floor.last) else { return false };
        let is_admitted = floor.is_complete || conditions.has_skipped_terms;
        if !is_admitted {
            self.skip_wanted.notify_one();
        }
        is_admitted
    }

    fn lock(&self) -> MutexGuard<'_, Conditions> {
        self.conditions.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
