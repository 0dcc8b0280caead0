//! The clocks and file IDs of a simulated machine.

use std::io;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conclave_raft::node::resume::{Host, Moment};
use tokio::time::Instant;

/// A machine whose clocks follow the simulated time.
pub struct SimHost(Mutex<Clocks>);

struct Clocks {
    created_at: Instant,
    wall_at_creation: Duration,
    boots: u64,
    has_process: bool,
    /// `None` while the power is off.
    booted_at: Option<Instant>,
}

impl SimHost {
    pub(super) fn new() -> Self {
        Self(Mutex::new(Clocks {
            created_at: Instant::now(),
            wall_at_creation: Duration::from_hours(500_000),
            boots: 0,
            has_process: false,
            booted_at: None,
        }))
    }

    pub(super) fn start_process(&self) {
        let mut clocks = self.clocks();
        clocks.booted_at.get_or_insert_with(Instant::now);
        clocks.has_process = true;
    }

    /// The tasks of a killed process run a little longer. Without clocks, they cannot save a mark.
    pub(super) fn kill_process(&self) {
        self.clocks().has_process = false;
    }

    pub(super) fn power_off(&self) {
        let mut clocks = self.clocks();
        clocks.boots += 1;
        clocks.booted_at = None;
    }

    /// Sets the wall clock back.
    pub fn set_back(&self, by: Duration) {
        self.clocks().wall_at_creation -= by;
    }

    /// Sets the wall clock forward.
    pub fn set_forward(&self, by: Duration) {
        self.clocks().wall_at_creation += by;
    }

    fn clocks(&self) -> MutexGuard<'_, Clocks> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Host for SimHost {
    fn now(&self) -> io::Result<Moment> {
        let clocks = self.clocks();
        let booted_at = clocks.booted_at.filter(|_| clocks.has_process);
        Ok(Moment {
            boot_id: clocks.boots.to_string(),
            uptime: booted_at.ok_or(io::ErrorKind::NotConnected)?.elapsed(),
            wall: clocks.wall_at_creation + clocks.created_at.elapsed(),
        })
    }

    fn file_id(&self, _path: &Path) -> io::Result<String> {
        Ok(String::new())
    }
}
