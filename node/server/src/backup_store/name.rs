//! The names of backups in a store: `CLUSTER-TIMELINE-TIME-INDEX`, with the time in UTC.

use std::fmt;

use conclave_api::events::timeline_id;
use conclave_api_core::timeline;
use conclave_domain::state::State;
use conclave_domain::types::digest::unhex;
use conclave_domain::types::time::Timestamp;
use time::OffsetDateTime;
use time::format_description::well_known::Iso8601;

use crate::running_node::RunningNode;

/// The extension of the backup itself.
pub(super) const DATA: &str = ".backup";
/// The extension of its description, which is written only after the backup has been read back.
pub(super) const MANIFEST: &str = ".json";
/// The extension of the note that says why a new backup could not be unpacked.
pub(super) const UNVERIFIED: &str = ".unverified";
/// The extension of the note that a later verification has succeeded. A store may forbid replacing the description.
pub(super) const VERIFIED: &str = ".verified";
/// The extension of the note that a later verification has failed.
pub(super) const DAMAGED: &str = ".damaged";

const DAY_MS: i64 = 86_400_000;

/// Names are ordered by time.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BackupName {
    pub(super) at: Timestamp,
    pub(super) index: u64,
    pub(super) cluster: String,
    pub(super) timeline: String,
}

impl BackupName {
    /// Accepts only names exactly as they are written, so that no other file is ever deleted.
    pub(super) fn parse(object: &str, extension: &str) -> Option<Self> {
        let stem = object.strip_suffix(extension)?;
        let [cluster, timeline, time, index] = stem.split('-').collect::<Vec<_>>()[..] else {
            return None;
        };
        unhex::<16>(cluster)?;
        unhex::<4>(timeline)?;
        // The parser computes the fraction in floating point, so it is rounded.
        let nanos = OffsetDateTime::parse(time, &Iso8601::PARSING).ok()?.unix_timestamp_nanos();
        let at = Timestamp(i64::try_from((nanos + 500_000) / 1_000_000).ok()?);
        let (cluster, timeline) = (cluster.to_owned(), timeline.to_owned());
        let name = Self { at, index: index.parse().ok()?, cluster, timeline };
        (name.to_string() == stem).then_some(name)
    }

    pub(super) fn object(&self, extension: &str) -> String {
        format!("{self}{extension}")
    }
}

/// Whether a file is named like a backup in a store.
pub fn is_scheduled(file: &std::path::Path) -> bool {
    file.file_name().and_then(|name| BackupName::parse(name.to_str()?, DATA)).is_some()
}

impl fmt::Display for BackupName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let at = OffsetDateTime::from_unix_timestamp(self.at.seconds())
            .unwrap_or(OffsetDateTime::UNIX_EPOCH);
        let (hour, minute, second) = at.to_hms();
        write!(
            f,
            "{}{}-{:04}{:02}{:02}",
            prefix(&self.cluster),
            self.timeline,
            at.year(),
            u8::from(at.month()),
            at.day()
        )?;
        write!(f, "T{hour:02}{minute:02}{second:02}.{:03}Z-{}", self.at.0 % 1000, self.index)
    }
}

/// How the names of a cluster begin.
pub(super) fn prefix(cluster: &str) -> String {
    format!("{cluster}-")
}

/// The timeline in the names of the backups that a node creates now.
pub(super) fn timeline_of(node: &RunningNode) -> String {
    node.core.state.read(|view| timeline_in(&node.identity.cluster_id, view.state))
}

pub(super) fn timeline_in(cluster: &str, state: &State) -> String {
    timeline_id(&timeline::id(cluster, state))
}

/// The number of the day in UTC.
pub(super) fn day_of(at: Timestamp) -> i64 {
    at.0.div_euclid(DAY_MS)
}

pub(super) fn start_of_day(day: i64) -> Timestamp {
    Timestamp(day.saturating_mul(DAY_MS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_stable_and_parse_back_for_every_millisecond() {
        let name = |ms| BackupName {
            at: Timestamp(ms),
            index: 7,
            cluster: "ab".repeat(16),
            timeline: "ab".repeat(4),
        };
        let expected = format!("{}-abababab-20231114T221320.005Z-7.json", "ab".repeat(16));
        assert_eq!(name(1_700_000_000_005).object(MANIFEST), expected);
        for name in (1_700_000_000_000..1_700_000_001_000).map(name) {
            assert_eq!(BackupName::parse(&name.object(DATA), DATA), Some(name));
        }
    }
}
