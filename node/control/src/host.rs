//! What the control plane needs from the machine that it runs on.

use std::time::Duration;

use conclave_api_core::audit::Record;
use conclave_common::exit::Failure;
use conclave_domain::types::time::Timestamp;
use futures::future::BoxFuture;

/// A real or simulated process.
pub trait Host: Send + Sync + 'static {
    /// The machine's wall clock, which can jump.
    fn wall_clock(&self) -> Timestamp;

    /// The time since the process started, which cannot.
    fn uptime(&self) -> Duration;

    /// How much faster these two clocks run than Raft's timers.
    fn speed(&self) -> u32 {
        1
    }

    /// The clock of a member whose version cannot be asked for it, according to that member's last report.
    fn reported_clock(&self, _member: u64) -> Option<Timestamp> {
        None
    }

    /// Random bytes.
    fn random(&self) -> Result<[u8; 16], Failure>;

    /// Identifies the process in audit records.
    fn process_id(&self) -> u32;

    /// Writes audit records to the node's spool.
    fn spool<'a>(&'a self, records: &'a [Record]) -> BoxFuture<'a, Result<(), Failure>>;
}
