//! The seed with which an edge joins a cluster, and the responses of `conclave edge`.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use zeroize::Zeroize;

use crate::seed::{SeedKind, parse_seed};

/// The default lifetime of a seed, in minutes.
pub const SEED_MINUTES: u32 = 60;
/// The maximum lifetime of a seed, in minutes.
pub const SEED_MINUTES_MAX: u32 = 10_080;

/// The contents of an edge's seed file. The token is zeroed on drop, and not shown by `Debug`.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct EdgeSeed {
    /// Format version.
    pub version: u32,
    /// The cluster to join.
    pub cluster_id: String,
    /// The full ID of the edge's host.
    pub host: String,
    /// The DNS names and IP addresses in its certificate.
    pub names: Vec<String>,
    /// The URLs at which it reaches the cluster, in order of preference.
    pub urls: Vec<String>,
    /// The cluster's root certificates, in PEM format.
    pub root_pem: String,
    /// The single-use token.
    pub token: String,
    /// A member that has applied this log index knows the token.
    pub index: u64,
}

impl EdgeSeed {
    /// The current format version; others are refused.
    pub const VERSION: u32 = 1;

    /// Parses the text of a seed file.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn parse(text: &str) -> Result<Self, String> {
        parse_seed(text, SeedKind::Edge, Self::VERSION)
    }
}

impl fmt::Debug for EdgeSeed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EdgeSeed")
            .field("cluster_id", &self.cluster_id)
            .field("host", &self.host)
            .finish_non_exhaustive()
    }
}

impl Drop for EdgeSeed {
    fn drop(&mut self) {
        self.token.zeroize();
    }
}

/// The edges of a cluster.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct EdgeList {
    /// The edges, ordered by host.
    pub edges: Vec<EdgeSummary>,
}

/// An edge and its last report. `version` and `problem` come from the edge, and are untrusted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EdgeSummary {
    /// The full ID of its host.
    pub host: String,
    /// `invited`, `joined` or `revoked`.
    pub phase: String,
    /// The DNS names and IP addresses in its certificate.
    pub names: Vec<String>,
    /// The time since its copy was last known to be current, in milliseconds; null if unknown.
    pub lag_ms: Option<u64>,
    /// The time since its last report, in milliseconds; null if no reachable member has one.
    pub last_report_ms: Option<u64>,
    /// The number of its audit records that are not in the audit chain yet.
    pub audit_waiting: Option<u64>,
    /// The version of its binary.
    pub version: Option<String>,
    /// What it needs an operator for, if anything.
    pub problem: Option<String>,
    /// When its last certificate expires, in RFC 3339 format.
    pub certificate_expires_at: Option<String>,
}

/// What must still be rotated after the revocation of an edge.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RevokedEdge {
    /// The full ID of its host.
    pub host: String,
    /// The variables whose current value it has received.
    pub secrets: Vec<String>,
    /// The variables that were deleted while they had such a value, which may still be valid elsewhere.
    pub deleted_secrets: Vec<String>,
    /// The hosts that it has served, and whose API key or secret IDs predate the revocation.
    pub hosts: Vec<String>,
    /// The JWT services that it has served, and that members also accept.
    pub services: Vec<String>,
    /// The DNS names and IP addresses in its certificate.
    pub names: Vec<String>,
    /// When its last certificate expires, in RFC 3339 format; null if it has received none.
    pub certificate_expires_at: Option<String>,
    /// The reasons why the lists may be incomplete.
    pub warnings: Vec<String>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::seed::Seed;

    const EDGE: &str = r#"{"version":1,"cluster_id":"c","host":"acme:host:branch","names":["e"],
        "urls":["https://n1"],"root_pem":"","token":"canary","index":7}"#;
    const MEMBER: &str = r#"{"version":1,"cluster_id":"c","name":"n2","role":"voter","token":"t",
        "peers":[],"root_pem":"","certificate_pem":"","key_pem":""}"#;

    #[test]
    fn seed_of_the_other_kind_is_refused_with_the_right_command() {
        assert!(Seed::parse(MEMBER).is_ok());
        assert!(Seed::parse(EDGE).err().unwrap().contains("conclave edge join"));
        assert!(EdgeSeed::parse(MEMBER).unwrap_err().contains("conclave cluster join"));
    }

    #[test]
    fn debug_output_omits_the_token() {
        let seed = EdgeSeed::parse(EDGE).unwrap();
        assert_eq!(seed.token, "canary");
        assert!(!format!("{seed:?}").contains("canary"));
    }
}
