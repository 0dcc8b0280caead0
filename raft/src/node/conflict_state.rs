//! What a node remembers, until it stops, about signs that the log has forked.

use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::time::Instant;

use crate::wire::latest::Vote;

/// A voter's refusal of this node's disk.
pub(super) struct DiskRefusal {
    pub(super) voter: u64,
    pub(super) reason: String,
    pub(super) at: Instant,
}

#[derive(Default)]
pub(super) struct Refusals {
    pub(super) refused_leader: Option<Vote>,
    /// One on which this node has not acted yet.
    pub(super) disk_refusal: Option<DiskRefusal>,
}

pub(crate) struct ConflictState {
    pub(super) applied_at_start: u64,
    refusals: Mutex<Refusals>,
}

impl ConflictState {
    pub(crate) fn new(applied_at_start: u64) -> Self {
        Self { applied_at_start, refusals: Mutex::default() }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Refusals> {
        self.refusals.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
