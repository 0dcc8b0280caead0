//! The log that a candidate needs for the support of a voter that has just started. [`crate::tasks::election_floor`]
//! sets it. It only withholds pre-votes, so it can delay an election, but cannot make one unsafe.

use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::engine::types::EngineLogId;

#[derive(Default)]
enum Floor {
    /// The other voters have not been asked yet.
    #[default]
    Unknown,
    At(Option<EngineLogId>),
}

#[derive(Default)]
pub(crate) struct ElectionFloor(Mutex<Floor>);

impl ElectionFloor {
    /// `None` admits every candidate.
    pub(crate) fn set(&self, last: Option<EngineLogId>) {
        *self.lock() = Floor::At(last);
    }

    /// Whether this node may support a candidate, or itself, whose log ends at `last`.
    pub(crate) fn admits(&self, last: Option<EngineLogId>) -> bool {
        matches!(*self.lock(), Floor::At(floor) if last >= floor)
    }

    fn lock(&self) -> MutexGuard<'_, Floor> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
