//! The result of `conclave cluster site lost`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::results::HistoryItem;

/// The event of a revoked token or a logout. An operator cannot repeat it without the token.
pub const TOKEN_REVOKED: &str = "token-revoked";

/// The changes that promotions have lost, as far as the members know them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LostReport {
    /// The time of the last promotion.
    pub promoted_at: Option<String>,
    /// Each change once: revocations first, and otherwise in the order of the log.
    pub changes: Vec<LostChange>,
    /// The members that had lost changes, and have saved a backup of their replaced data.
    pub saved_by: Vec<String>,
    /// The members whose lists are not included.
    pub missing: Vec<MissingList>,
    /// Other reasons why the report may be incomplete.
    pub warnings: Vec<String>,
    /// The number of changes that are omitted in whole or in part, because the caller may not see them.
    #[serde(default)]
    pub withheld: usize,
}

/// A change that a timeline lacks. It is also stored in files, so fields are only ever added.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LostChange {
    /// The change, with its index in the replaced timeline.
    #[serde(flatten)]
    pub entry: HistoryItem,
    /// The number of the timeline that lacks it.
    pub timeline: u64,
    /// Whether it is known to have been committed.
    pub is_committed: bool,
    /// Whether its loss may have restored access or a destroyed value.
    pub is_revocation: bool,
}

/// A member that did not provide its lists.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MissingList {
    /// The name of the member.
    pub name: String,
    /// Why it did not.
    pub reason: String,
}
