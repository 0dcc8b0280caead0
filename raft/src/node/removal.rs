//! The evidence that this node has been removed from the cluster, and the verdict that `isolation` draws from it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

#[derive(Debug, Default)]
pub(crate) struct Removal {
    /// When each peer last refused this node as unknown.
    refusals: Mutex<BTreeMap<u64, Instant>>,
    is_removed: AtomicBool,
}

impl Removal {
    pub(crate) fn is_removed(&self) -> bool {
        self.is_removed.load(Ordering::Relaxed)
    }

    /// Returns the previous verdict.
    pub(crate) fn set_removed(&self, is_removed: bool) -> bool {
        self.is_removed.swap(is_removed, Ordering::Relaxed)
    }

    pub(crate) fn record_refusal(&self, peer: u64) {
        self.refusals.lock().unwrap_or_else(PoisonError::into_inner).insert(peer, Instant::now());
    }

    /// The peers that have refused this node within that time.
    pub(crate) fn refused_within(&self, time: Duration) -> Vec<u64> {
        let refusals = self.refusals.lock().unwrap_or_else(PoisonError::into_inner);
        refusals.iter().filter(|(_, at)| at.elapsed() <= time).map(|(peer, _)| *peer).collect()
    }
}
