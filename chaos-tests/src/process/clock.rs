//! The wall clock of a node, which libfaketime reads from a file. The monotonic clock stays true.

use std::ffi::OsString;
use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use super::command::HarnessError;
use super::node::NodeSpec;

const LIBRARY: &str = "faketime/libfaketimeMT.so.1";
/// A node notices a change of its clock within a second, and the members use a reading of it for 15 more.
const AFTEREFFECT: Duration = Duration::from_secs(16);

/// Sets the clocks of a cluster, one wrong clock at a time, and tells its clients when that can have affected them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Clocks {
    /// The offset that was last set, and when.
    last_change: Arc<Mutex<Option<(i64, Instant)>>>,
}

impl Clocks {
    pub(crate) fn set_offset(&self, spec: &NodeSpec, seconds: i64) -> Result<(), HarnessError> {
        *self.last_change.lock().unwrap_or_else(PoisonError::into_inner) =
            Some((seconds, Instant::now()));
        write_offset(spec, seconds)
    }

    pub(crate) fn were_wrong_since(&self, since: Instant) -> bool {
        let last_change = *self.last_change.lock().unwrap_or_else(PoisonError::into_inner);
        last_change.is_some_and(|(offset, at)| offset != 0 || since < at + AFTEREFFECT)
    }
}

/// Sets the node's clock to the true time, and returns the environment in which the node must be started.
pub(crate) fn install(spec: &NodeSpec) -> Result<Vec<(&'static str, OsString)>, HarnessError> {
    conclave_toolbox::program("faketime")?;
    let mut libraries = fs::read_dir("/usr/lib")?.flatten().map(|entry| entry.path().join(LIBRARY));
    let library = libraries.find(|path| path.exists());
    write_offset(spec, 0)?;
    Ok(vec![
        (
            "LD_PRELOAD",
            library.ok_or_else(|| HarnessError(format!("{LIBRARY} is missing")))?.into(),
        ),
        ("FAKETIME_TIMESTAMP_FILE", file(spec).into()),
        ("FAKETIME_CACHE_DURATION", "1".into()),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1".into()),
        // Under libfaketime, the timed waits of the allocator's threads return at once.
        ("_RJEM_MALLOC_CONF", "background_thread:false".into()),
    ])
}

fn write_offset(spec: &NodeSpec, seconds: i64) -> Result<(), HarnessError> {
    let new = spec.folder.with_extension("new-clock");
    fs::write(&new, format!("{seconds:+}\n"))?;
    Ok(fs::rename(new, file(spec))?)
}

/// Outside the node's directory, so that it survives a power cut.
fn file(spec: &NodeSpec) -> PathBuf {
    spec.folder.with_extension("clock")
}
