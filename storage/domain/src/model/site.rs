//! The row, commands and event of sites. These types are stored as they are declared, so fields never change and
//! variants are only appended.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::types::time::{LogIndex, Timestamp};

/// Maximum length of a site's name.
pub const SITE_NAME_MAX: usize = 32;
/// The allowed durations of the site lease, in seconds.
pub const SITE_LEASE_S: RangeInclusive<u32> = 3..=600;

/// The sites of a cluster. Every voter belongs to one, and only those of the active site vote.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sites {
    /// The active site. During a switch, the site that is becoming active.
    pub active: String,
    /// The site of each voter, by node ID.
    pub voters: BTreeMap<u64, String>,
    /// The site of each voter that has yet to join, by the digest of its join token.
    pub seeds: BTreeMap<[u8; 32], String>,
    /// How long writes continue without the other site, in seconds; 0 for no limit.
    pub lease_s: u32,
    /// Whether the lease is not enforced until there is a passive site that has caught up.
    pub is_lease_suspended: bool,
    /// The last promotion.
    pub promotion: Option<Promotion>,
}

/// The start of a timeline.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promotion {
    /// The random part of the timeline's ID.
    pub timeline: [u8; 16],
    /// The first entry that the previous timeline does not have.
    pub index: LogIndex,
    /// When the operator requested it.
    pub at: Timestamp,
}

impl Sites {
    /// The sites that have voters.
    pub fn names(&self) -> BTreeSet<&str> {
        self.voters.values().map(String::as_str).collect()
    }

    /// The site of a node; `None` for a follower.
    pub fn site_of(&self, node: u64) -> Option<&str> {
        self.voters.get(&node).map(String::as_str)
    }

    /// The node IDs of a site's voters.
    pub fn voters_of(&self, site: &str) -> BTreeSet<u64> {
        self.voters.iter().filter(|(_, name)| *name == site).map(|(node, _)| *node).collect()
    }

    /// Whether more than half of a site's voters meet a condition.
    pub fn has_majority(&self, site: &str, condition: impl Fn(u64) -> bool) -> bool {
        let voters = self.voters_of(site);
        voters.iter().filter(|node| condition(**node)).count() * 2 > voters.len()
    }

    /// Whether a node belongs to the passive site. During a switch, it may still have its vote.
    pub fn is_passive(&self, node: u64) -> bool {
        self.site_of(node).is_some_and(|site| site != self.active)
    }

    /// The lease, if it is enforced.
    pub fn lease(&self) -> Option<Duration> {
        (self.lease_s > 0 && !self.is_lease_suspended)
            .then(|| Duration::from_secs(self.lease_s.into()))
    }
}

/// A change of the sites. Only a node can request it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SiteCommand {
    /// Names the site of the existing voters, or renames it while it is the only one.
    Name(String),
    /// Makes a site the active one. The leader then moves the votes.
    Switch(String),
    /// Sets the lease in seconds; 0 disables it.
    SetLease(u32),
    /// Enforces a suspended lease again.
    ResumeLease,
    /// Records that a site has started a timeline.
    Promote {
        /// The site that is active from now on.
        site: String,
        /// The random part of the timeline's ID.
        timeline: [u8; 16],
    },
}

/// The sites have changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteEvent {
    /// `None` if the cause is a seed, a join or a removal.
    pub cause: Option<SiteCommand>,
    /// The sites after the change.
    pub sites: Sites,
}

impl SiteEvent {
    /// Whether it starts a timeline.
    pub const fn is_promotion(&self) -> bool {
        matches!(self.cause, Some(SiteCommand::Promote { .. }))
    }
}
