//! The status of database issuers, and the result of a sweep.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The leases of a database issuer, and the problems that the leader has found with its database.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct IssuerStatus {
    /// The account of the issuer.
    pub account: String,
    /// The name of the issuer, such as `shop` for the policy `conjur/issuers/shop`.
    pub name: String,
    /// The number of leases whose database user is being created.
    pub creating: u32,
    /// The number of active leases.
    pub active: u32,
    /// The number of expired or revoked leases whose database user has not been locked yet.
    pub revoking: u32,
    /// The age of the oldest pending revocation, in seconds.
    pub oldest_revoking_seconds: Option<u32>,
    /// The number of database users that have no lease and could not be dropped.
    pub leftover_count: u32,
    /// The first 20 leftover users.
    pub leftover_users: Vec<LeftoverUser>,
    /// The ways in which the holder of a revoked lease could keep access, each with a remedy.
    #[serde(default)]
    pub risks: Vec<String>,
    /// Whether operations on the database are currently failing.
    pub failing: bool,
    /// The most recent error since the current leader was elected.
    pub last_error: Option<String>,
    /// The time of the most recent error, in RFC 3339 format.
    pub last_error_at: Option<String>,
    /// The time at which the current leader last completed a sweep, in RFC 3339 format.
    pub last_sweep_at: Option<String>,
}

/// A database user that has no lease and could not be dropped. Every sweep tries to drop it again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LeftoverUser {
    /// The name of the user.
    pub username: String,
    /// The error that the database returned.
    pub reason: String,
}

/// The result of a sweep, which compares the users in a database with the leases of its issuer.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SweepResult {
    /// The number of users that were dropped because they had no lease.
    pub dropped: u32,
    /// The number of leases that were removed because their user no longer exists.
    pub lost: u32,
    /// The number of unexpired users of other clusters or issuers that were kept.
    pub kept: u32,
    /// The number of users that could not be dropped.
    pub leftover_count: u32,
    /// The first 20 users that could not be dropped.
    pub leftover_users: Vec<LeftoverUser>,
}
