//! Takes requests for this node's scrubs, which remove destroyed values from its files.

use std::sync::atomic::{AtomicU64, Ordering};

use conclave_control::Control;

/// The name of the job that carries them out.
pub(crate) const SCRUB_JOB: &str = "scrub";

/// The scrubs of one node.
pub struct Scrubber {
    control: Control,
    /// The newest entry for whose scrub somebody waits.
    requested: AtomicU64,
}

impl Scrubber {
    /// Without any request.
    pub fn new(control: Control) -> Self {
        Self { control, requested: AtomicU64::new(0) }
    }

    /// Whether the values that were destroyed up to an entry are gone. If not, a scrub starts at once.
    pub fn request(&self, index: u64) -> bool {
        let destroyed = index.min(self.control.state().last_destroy());
        if self.requested.fetch_max(destroyed, Ordering::Relaxed) < destroyed {
            self.control.wake(|name| name == SCRUB_JOB);
        }
        self.is_done(index)
    }

    pub(crate) fn requested(&self) -> u64 {
        self.requested.load(Ordering::Relaxed)
    }

    pub(crate) fn is_done(&self, index: u64) -> bool {
        index == 0 || self.control.state().scrubbed_index().is_ok_and(|scrubbed| scrubbed >= index)
    }
}
