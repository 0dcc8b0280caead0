//! What a member needs to know about its machine, and how it measures time across restarts.

use std::io;
use std::path::Path;
use std::time::Duration;

/// The machine on which a member runs.
pub trait Host: Send + Sync {
    /// Reads the clocks.
    ///
    /// # Errors
    /// If the operating system does not provide them.
    fn now(&self) -> io::Result<Moment>;

    /// A value that a file keeps when it is renamed, and that no copy of it has.
    ///
    /// # Errors
    /// If the file system does not provide one.
    fn file_id(&self, path: &Path) -> io::Result<String>;
}

/// A reading of a machine's clocks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Moment {
    /// Changes with every boot.
    pub boot_id: String,
    /// Time since the boot, which nobody can set.
    pub uptime: Duration,
    /// Time since the Unix epoch.
    pub wall: Duration,
}

impl Moment {
    /// The time since `earlier`; `None` if the clocks contradict each other.
    pub fn since(&self, earlier: &Self) -> Option<Duration> {
        let by_wall = self.wall.saturating_sub(earlier.wall);
        if self.boot_id == earlier.boot_id {
            // The uptime may stand still while a virtual machine is paused.
            Some(self.uptime.checked_sub(earlier.uptime)?.max(by_wall))
        } else {
            (by_wall > self.uptime).then_some(by_wall)
        }
    }
}
