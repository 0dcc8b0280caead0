//! The results of the `conclave cluster site` commands.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How long a node waits for a switch to complete, or for a promotion once the site lease has expired.
pub const COMPLETION_DEADLINE: Duration = Duration::from_mins(1);

/// The sites, as one member sees them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent fields of the JSON output")]
pub struct SiteSurvey {
    /// The active site. During a switch, the site that is becoming active.
    pub active: String,
    /// Whether a switch is in progress.
    pub switching: bool,
    /// The name of the leader, if this member can reach one.
    pub leader: Option<String>,
    /// The site lease in seconds; 0 if it is disabled.
    pub lease_s: u32,
    /// Whether the lease is enabled and not suspended.
    pub lease_enforced: bool,
    /// Whether the leader refuses writes, because the lease has expired or timelines conflict.
    pub writes_suspended: bool,
    /// Whether this member is fenced, so that only the voters' positions are up to date.
    pub fenced: bool,
    /// The name of a voter whose timeline conflicts with this member's.
    pub conflict: Option<String>,
    /// By name.
    pub sites: Vec<Site>,
}

/// One site.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Site {
    /// Its name.
    pub name: String,
    /// That of its most advanced voter; `None` if no voter responded.
    pub position: Option<Position>,
    /// By node ID.
    pub voters: Vec<SiteVoter>,
}

/// A voter of a site.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SiteVoter {
    /// Its node ID.
    pub id: u64,
    /// Its name.
    pub name: String,
    /// Whether it has a vote.
    pub votes: bool,
    /// `current`, `promised`, `founding`, `replaced`, `rejoining`, `retired` or `unreachable`.
    pub phase: String,
    /// `None` if it is unreachable.
    pub position: Option<Position>,
}

/// How far a voter has replicated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Position {
    /// The number of its timeline; 0 before the first promotion.
    pub timeline: u64,
    /// The last entry that it has applied.
    pub index: u64,
    /// The time since it was known to be up to date.
    pub staleness_ms: Option<u64>,
}

/// What a promotion keeps.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SitePromotion {
    /// The cluster, whose ID does not change.
    pub cluster_id: String,
    /// The site that becomes active.
    pub site: String,
    /// The name of the voter whose log is used.
    pub source: String,
    /// Every write that was acknowledged up to this index is kept.
    pub kept_index: u64,
    /// When that voter was last up to date; `None` if it does not know, such as after a restart.
    pub kept_until: Option<String>,
    /// Whether the site lease prevents the other site from accepting writes.
    pub lease_enforced: bool,
    /// About how many seconds remain until the site lease expires.
    pub lease_wait_s: u64,
    /// The number of the new timeline; `None` in a plan.
    pub timeline: Option<u64>,
}

/// In the refusal of a removal that needs a confirmation, this follows the description of the risk.
pub const CONFIRM_REMOVAL: &str = " To continue, run `conclave cluster remove` with --confirm";
