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
pub(super) struct Signs {
    pub(super) refused_leader: Option<Vote>,
    /// The last member whose committed entries have contradicted those of this node.
    pub(super) member: Option<u64>,
    /// One on which this node has not acted yet.
    pub(super) disk_refusal: Option<DiskRefusal>,
}

pub(crate) struct ConflictState {
    pub(super) applied_at_start: u64,
    signs: Mutex<Signs>,
}

impl ConflictState {
    pub(crate) fn new(applied_at_start: u64) -> Self {
        Self { applied_at_start, signs: Mutex::default() }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Signs> {
        self.signs.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
