//! Measures how old the copy of an edge may be, across suspensions and restarts. It uses the clocks as a follower does.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_raft::node::resume::{Host as _, Moment};
use serde::{Deserialize, Serialize};

use crate::data_dir::replace_file;
use crate::process::host::SystemHost;

const FILE: &str = "edge-sync.json";

/// States that the copy had a certain staleness at a certain time. A mark that is not updated only overestimates it.
#[derive(Clone, Serialize, Deserialize)]
struct Mark {
    staleness: Duration,
    boot_id: String,
    uptime: Duration,
    wall: Duration,
}

impl Mark {
    fn new(staleness: Duration, at: Moment) -> Self {
        Self { staleness, boot_id: at.boot_id, uptime: at.uptime, wall: at.wall }
    }

    fn staleness_at(&self, now: &Moment) -> Option<Duration> {
        let at = Moment { boot_id: self.boot_id.clone(), uptime: self.uptime, wall: self.wall };
        Some(self.staleness + now.since(&at)?)
    }
}

pub(super) struct Freshness {
    path: PathBuf,
    /// The staleness is the highest that any of them gives, and unknown if there is none.
    marks: ArcSwap<Vec<Mark>>,
}

impl Freshness {
    /// Takes over the mark of the previous run if the edge has a copy.
    pub(super) fn open(data: &Path, has_copy: bool) -> Self {
        let path = data.join(FILE);
        let inherit = || {
            let saved: Mark = serde_json::from_slice(&std::fs::read(&path).ok()?).ok()?;
            let now = SystemHost.now().ok()?;
            // The first notices if the wall clock is corrected after a boot, and the second if it is set back.
            Some(vec![Mark::new(saved.staleness_at(&now)?, now), saved])
        };
        let marks = has_copy.then(inherit).flatten().unwrap_or_default();
        Self { path, marks: ArcSwap::from_pointee(marks) }
    }

    pub(super) fn staleness(&self) -> Option<Duration> {
        self.staleness_at(&SystemHost.now().ok()?)
    }

    fn staleness_at(&self, now: &Moment) -> Option<Duration> {
        let marks = self.marks.load();
        let first = marks.first()?.staleness_at(now)?;
        Some(marks[1..].iter().filter_map(|mark| mark.staleness_at(now)).fold(first, Duration::max))
    }

    /// Notes that the copy was current `synced_ms` after a request was sent, and returns the staleness by that.
    pub(super) fn confirm(&self, sent: &Moment, synced_ms: i64) -> Option<Duration> {
        let now = SystemHost.now().ok()?;
        let (elapsed, offset) = (now.since(sent)?, Duration::from_millis(synced_ms.unsigned_abs()));
        let staleness =
            if synced_ms < 0 { elapsed + offset } else { elapsed.saturating_sub(offset) };
        self.marks.store(Arc::new(vec![Mark::new(staleness, now)]));
        Some(staleness)
    }

    pub(super) fn forget(&self) {
        self.marks.store(Arc::default());
    }

    /// Blocks on the disk.
    pub(super) fn save(&self) -> Result<(), Failure> {
        let now = SystemHost.now().context(Exit::Fault, "clock")?;
        let Some(staleness) = self.staleness_at(&now) else { return Ok(()) };
        let bytes = serde_json::to_vec(&Mark::new(staleness, now)).context(Exit::Fault, FILE)?;
        replace_file(&self.path, &bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_on_the_link_counts_as_staleness_also_after_a_restart() {
        let data = tempfile::tempdir().unwrap();
        let freshness = Freshness::open(data.path(), true);
        assert_eq!(freshness.staleness(), None);
        let mut sent = SystemHost.now().unwrap();
        sent.wall -= Duration::from_secs(60);
        assert!(freshness.confirm(&sent, 20_000).unwrap() >= Duration::from_secs(40));
        freshness.save().unwrap();
        let resumed = Freshness::open(data.path(), true).staleness().unwrap();
        assert!((40..60).contains(&resumed.as_secs()), "{resumed:?}");
        assert_eq!(Freshness::open(data.path(), false).staleness(), None);
    }

    #[test]
    fn mark_from_another_boot_is_useless_if_the_clock_was_set_back() {
        let (data, now) = (tempfile::tempdir().unwrap(), SystemHost.now().unwrap());
        let later =
            Moment { boot_id: "other".into(), wall: now.wall + Duration::from_hours(1), ..now };
        let bytes = serde_json::to_vec(&Mark::new(Duration::ZERO, later)).unwrap();
        std::fs::write(data.path().join(FILE), bytes).unwrap();
        assert_eq!(Freshness::open(data.path(), true).staleness(), None);
    }
}
