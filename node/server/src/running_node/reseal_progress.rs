//! The progress of resealing, as the leader knows it.

use std::sync::{Mutex, MutexGuard, PoisonError};

use conclave_common::exit::Failure;

use crate::admin::protocol::ResealStatus;

/// The progress of resealing, as the leader knows it.
#[derive(Debug, Default)]
pub struct ResealProgress(Mutex<ResealState>);

/// The counters of a resealing run.
#[derive(Debug, Default)]
pub struct ResealState {
    /// All values are sealed with this or a newer generation; 0 if unknown.
    through: u32,
    runs: bool,
    pub(crate) looked_at: u64,
    pub(crate) resealed: u64,
    error: Option<String>,
}

impl ResealProgress {
    /// The progress towards a generation.
    pub fn status(&self, generation: u32) -> ResealStatus {
        let progress = self.lock();
        ResealStatus {
            // There is nothing older than the first key.
            complete: generation <= 1 || progress.through >= generation,
            runs: progress.runs,
            looked_at: progress.looked_at,
            resealed: progress.resealed,
            error: progress.error.clone(),
        }
    }

    /// Locks the counters.
    pub fn lock(&self) -> MutexGuard<'_, ResealState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Resets the counters for a new run.
    pub fn start(&self) {
        *self.lock() = ResealState { runs: true, ..ResealState::default() };
    }

    /// Records the result of a pass.
    pub fn finish(&self, generation: u32, result: Result<(), &Failure>) {
        let mut progress = self.lock();
        progress.runs = false;
        match result {
            // Nodes may have used the old key for another moment, and values that changed during
            // the pass were skipped, so only a pass that found nothing is the last one.
            Ok(()) if progress.resealed == 0 => progress.through = generation,
            Ok(()) => {}
            Err(failure) => progress.error = Some(failure.to_string()),
        }
        let (looked_at, resealed) = (progress.looked_at, progress.resealed);
        tracing::info!(generation, looked_at, resealed, "keys.reseal");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resealing_is_complete_with_one_key_or_after_a_pass_that_found_nothing() {
        let progress = ResealProgress::default();
        assert!(progress.status(1).complete);
        assert!(!progress.status(2).complete);
        progress.start();
        progress.lock().resealed = 1;
        progress.finish(2, Ok(()));
        assert!(!progress.status(2).complete, "values may have been skipped");
        progress.start();
        progress.finish(2, Ok(()));
        assert!(progress.status(2).complete);
    }
}
