//! The clocks and file IDs of Linux, with which a member measures its staleness across suspensions and restarts.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::OnceLock;
use std::time::{Duration, UNIX_EPOCH};
use std::{fs, io};

use conclave_common::clock::SystemClock;
use conclave_domain::types::time::Clock as _;
use conclave_raft::node::resume::{Host, Moment};
use nix::time::{ClockId, clock_gettime};

const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// The machine that runs this process.
pub struct SystemHost;

impl Host for SystemHost {
    fn now(&self) -> io::Result<Moment> {
        let uptime = clock_gettime(ClockId::CLOCK_BOOTTIME)?.into();
        let wall_ms = u64::try_from(SystemClock.now().0).map_err(io::Error::other)?;
        Ok(Moment { boot_id: boot_id()?, uptime, wall: Duration::from_millis(wall_ms) })
    }

    /// Inode numbers are reused, but no tool can set the creation time.
    fn file_id(&self, path: &Path) -> io::Result<String> {
        let metadata = fs::metadata(path)?;
        let created = metadata.created()?.duration_since(UNIX_EPOCH).map_err(io::Error::other)?;
        Ok(format!("{} {}", metadata.ino(), created.as_nanos()))
    }
}

fn boot_id() -> io::Result<String> {
    static KNOWN: OnceLock<String> = OnceLock::new();
    if let Some(id) = KNOWN.get() {
        return Ok(id.clone());
    }
    let id = fs::read_to_string(BOOT_ID)
        .map_err(|error| io::Error::other(format!("cannot read {BOOT_ID}: {error}")))?;
    Ok(KNOWN.get_or_init(|| id).clone())
}
