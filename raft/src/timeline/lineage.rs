//! What identifies a timeline, and how it descends from earlier ones.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::engine::types::{EngineLogId, to_log_index};
use crate::wire::latest::LogId;

/// How far the log index jumps ahead in a recovery. A promotion raises the index and the term by this much for each
/// timeline number, so that its snapshot is newer than anything that it replaces.
pub const INDEX_GAP: u64 = 1_000_000_000;

/// Identifies a timeline. The default is the first timeline of a cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TimelineId {
    /// Higher than that of every timeline that it replaces.
    pub number: u64,
    /// Distinguishes timelines that were started without knowledge of each other.
    pub random: [u8; 16],
}

impl TimelineId {
    pub(crate) const fn is_first(self) -> bool {
        self.number == 0
    }

    pub(crate) const fn first_term(self) -> u64 {
        self.number.saturating_mul(INDEX_GAP)
    }
}

/// The end of a log. A newer log compares greater.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Position {
    pub(crate) term: u64,
    /// Counted from 1; 0 for an empty log.
    pub(crate) index: u64,
}

impl Position {
    pub(crate) fn of(id: Option<EngineLogId>) -> Self {
        id.map_or_else(Self::default, |id| Self {
            term: id.leader_id.term,
            index: to_log_index(id.index),
        })
    }

    pub(crate) const fn log_id(self) -> LogId {
        LogId { term: self.term, index: self.index.saturating_sub(to_log_index(0)) }
    }

    pub(crate) const fn timeline_number(self) -> u64 {
        self.term / INDEX_GAP
    }
}

/// The point at which a timeline branched off.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Fork {
    pub(crate) timeline: TimelineId,
    /// The last entry that the founder knew to be committed. The old majority may have replaced later ones.
    pub(crate) committed: u64,
    /// The last entry that the timeline inherited.
    pub(crate) last: Position,
}

/// A timeline. The default is the first timeline of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timeline {
    /// Its ID.
    pub id: TimelineId,
    /// The index of its first snapshot.
    pub first_index: u64,
    /// Its first voters: all those of the promoted site.
    pub voters: BTreeSet<u64>,
    /// The timelines that the promoting majority knew of, including proposed ones.
    pub(crate) replaced: BTreeSet<TimelineId>,
    /// The forks of its ancestors, and then its own.
    pub(crate) forks: Vec<Fork>,
}

impl Timeline {
    /// The index up to which it has kept every committed entry; `None` for the first timeline.
    pub fn kept_index(&self) -> Option<u64> {
        self.forks.last().map(|fork| fork.committed)
    }

    /// Its ancestors after the first timeline, and then itself, each with its [kept index](Self::kept_index).
    pub fn promotions(&self) -> impl Iterator<Item = (TimelineId, u64)> {
        self.forks.iter().map(|fork| (fork.timeline, fork.committed))
    }

    pub(crate) fn replaces(&self, other: TimelineId) -> bool {
        self.id.number > other.number && (other.is_first() || self.replaced.contains(&other))
    }

    pub(crate) fn knows(&self, other: TimelineId) -> bool {
        self.id == other || self.replaces(other)
    }

    /// The index up to which this timeline and a log with these forks have the same committed entries.
    pub(crate) fn shared_index(&self, forks: &[Fork]) -> u64 {
        let shared = self.forks.iter().zip(forks).take_while(|(one, other)| one == other).count();
        let later = self.forks[shared..].iter().chain(&forks[shared..]);
        later.map(|fork| fork.committed).min().unwrap_or(u64::MAX)
    }

    /// For a log with these forks and this end: the index after which it may have entries that this timeline lacks.
    pub(crate) fn diverges_after(&self, forks: &[Fork], last: Position) -> Option<u64> {
        let shared = self.forks.iter().zip(forks).take_while(|(one, other)| one == other).count();
        let (own, others) = (&self.forks[shared..], &forks[shared..]);
        let is_prefix = own.first().is_some_and(|fork| {
            others.is_empty() && last.term == fork.last.term && last <= fork.last
        });
        let common = own.iter().chain(others).map(|fork| fork.committed).min();
        common.filter(|common| last.index > *common && !is_prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fork(number: u64, committed: u64, term: u64, index: u64) -> Fork {
        Fork {
            timeline: TimelineId { number, random: [1; 16] },
            committed,
            last: Position { term, index },
        }
    }

    #[test]
    fn log_diverges_unless_it_is_known_to_be_a_prefix() {
        let timeline = Timeline { forks: vec![fork(2, 10, 3, 12)], ..Timeline::default() };
        let after =
            |forks: &[Fork], term, index| timeline.diverges_after(forks, Position { term, index });
        assert_eq!(after(&[], 2, 9), None);
        assert_eq!(after(&[], 3, 12), None);
        assert_eq!(after(&[], 3, 13), Some(10));
        assert_eq!(after(&[], 4, 11), Some(10), "a later leader has replaced entry 11");
        assert_eq!(after(&[fork(1, 7, 3, 8)], INDEX_GAP, INDEX_GAP + 8), Some(7));
    }
}
