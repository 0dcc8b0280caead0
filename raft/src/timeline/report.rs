//! What members tell each other about their timelines. Reports are exchanged across the fence.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::lineage::{Position, Timeline, TimelineId};
use super::record::Phase;

/// A member's timeline, and its position in it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The newest timeline that it belongs to or is about to join.
    pub timeline: Timeline,
    /// Whether that timeline is known to have had a leader with a majority.
    pub is_committed: bool,
    /// How it stands toward that timeline.
    pub phase: Phase,
    /// The last entry that it has applied.
    pub applied: u64,
    /// The time since its state was known to be up to date.
    pub staleness: Option<Duration>,
    /// For at least this long, it has had no leader with a majority.
    pub leaderless_for: Duration,
    /// The site lease in its state, if that is enforced.
    pub lease: Option<Duration>,
    /// Whether it leads, and refuses writes.
    pub are_writes_suspended: bool,
    /// The ID of the cluster that has replaced its cluster.
    pub retired_by: Option<String>,
    pub(crate) last: Position,
    pub(crate) highest_number: u64,
    /// Its own promise is among them while it is a candidate.
    pub(crate) promises: BTreeSet<TimelineId>,
}

impl Report {
    pub(crate) fn known_timelines(&self) -> impl Iterator<Item = TimelineId> {
        self.promises.iter().chain(&self.timeline.replaced).copied().chain([self.timeline.id])
    }

    /// Whether this member, as the candidate of a proposal, has given it up for good.
    pub(crate) fn has_abandoned(&self, proposal: TimelineId) -> bool {
        !self.promises.contains(&proposal) && !self.timeline.knows(proposal)
    }
}
