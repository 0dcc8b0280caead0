//! What a node saves about timelines, and what follows from it.

use std::collections::BTreeMap;
use std::time::Duration;

use conclave_storage::{LogMetadata, LogStore, StorageError};
use serde::{Deserialize, Serialize};

use super::codec;
use super::lineage::{Fork, Timeline, TimelineId};

/// How a node stands toward its timeline.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// It takes part in its timeline.
    Current,
    /// It has agreed to a promotion, and waits for the result.
    Promised,
    /// It has won a promotion, and prepares the first snapshot or waits for the site lease to expire.
    Founding,
    /// Its timeline was replaced, and it has yet to save the entries that were lost.
    Replaced,
    /// It waits for a snapshot of the new timeline.
    Rejoining,
    /// Its whole cluster was replaced by a recovery. Only an operator can end this.
    Retired,
}

impl Phase {
    /// Whether the node knows that its state is obsolete, so that it must not serve clients.
    pub const fn is_fenced(self) -> bool {
        matches!(self, Self::Replaced | Self::Rejoining | Self::Retired)
    }
}

/// What the winner of a promotion needs to complete it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Founding {
    /// The first command of the timeline.
    pub(crate) command: Vec<u8>,
    /// The longest site lease that a voter knew when it agreed.
    pub(crate) granted: Duration,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) timeline: Timeline,
    /// The forks of this node's data until it has a snapshot of `timeline`.
    pub(crate) previous_forks: Vec<Fork>,
    /// The highest number that this node has ever agreed to.
    pub(crate) highest_promise: u64,
    /// The proposed timelines that may still come about, with their candidates.
    pub(crate) promises: BTreeMap<TimelineId, u64>,
    /// Set until this node has founded `timeline`.
    pub(crate) founding: Option<Founding>,
    /// The timeline that replaces `timeline`, until the lost entries are saved.
    pub(crate) successor: Option<Timeline>,
    /// The newest timeline that a peer has reported as committed.
    pub(crate) committed: TimelineId,
    /// The ID of the cluster that replaces this one.
    pub(crate) retired_by: Option<String>,
}

impl Record {
    pub(crate) fn load(log: &LogStore) -> Result<Self, StorageError> {
        codec::load(log, LogMetadata::Timeline)
    }

    pub(crate) fn save(&self, log: &LogStore) -> Result<(), StorageError> {
        log.save_metadata(LogMetadata::Timeline, &codec::encode(self))
    }

    pub(crate) fn phase(&self, applied: u64) -> Phase {
        if self.retired_by.is_some() {
            Phase::Retired
        } else if self.founding.is_some() {
            Phase::Founding
        } else if self.successor.is_some() {
            Phase::Replaced
        } else if applied < self.timeline.first_index {
            Phase::Rejoining
        } else if self.promises.is_empty() {
            Phase::Current
        } else {
            Phase::Promised
        }
    }

    /// Whether this node accepts the messages of its timeline.
    pub(crate) fn is_listening(&self) -> bool {
        self.phase(self.timeline.first_index) == Phase::Current
    }

    /// The newest timeline that this node belongs to or is about to join.
    pub(crate) fn newest(&self) -> &Timeline {
        self.successor.as_ref().unwrap_or(&self.timeline)
    }

    /// The forks of the data on this node's disk.
    pub(crate) fn forks(&self, applied: u64) -> &[Fork] {
        if applied < self.timeline.first_index {
            &self.previous_forks
        } else {
            &self.timeline.forks
        }
    }

    /// A new timeline needs a number above this one.
    pub(crate) fn highest_number(&self) -> u64 {
        self.highest_promise.max(self.newest().id.number)
    }

    /// Whether moving to a timeline breaks no promise.
    pub(crate) fn may_join(&self, timeline: &Timeline) -> bool {
        timeline.replaces(self.newest().id)
            && self.promises.keys().all(|promised| promised.number <= timeline.id.number)
            && self.founding.is_none()
    }

    pub(crate) fn join(&mut self, timeline: Timeline, applied: u64) {
        self.previous_forks = self.forks(applied).to_vec();
        self.promises.retain(|promised, _| promised.number > timeline.id.number);
        self.successor = None;
        self.timeline = timeline;
    }
}
