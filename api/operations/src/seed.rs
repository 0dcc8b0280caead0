//! The seed with which a node joins a cluster.

use conclave_domain::model::records::MemberRole;
use schemars::JsonSchema;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};

/// The contents of a seed file.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Seed {
    /// Format version.
    pub version: u32,
    /// The cluster to join.
    pub cluster_id: String,
    /// The name that the joining node must have.
    pub name: String,
    /// `voter` or `follower`.
    pub role: SeedRole,
    /// One-use token, base64.
    pub token: String,
    /// Peer addresses of the voters at the time of issue.
    pub peers: Vec<String>,
    /// Roots of the cluster's authority, PEM.
    pub root_pem: String,
    /// The certificate with which the node asks to join, with its intermediates, PEM.
    pub certificate_pem: String,
    /// Its key, PEM.
    pub key_pem: String,
}

/// The role of the joining node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum SeedRole {
    /// Votes, and can become leader.
    Voter,
    /// Replicates and serves reads; never votes.
    Follower,
}

impl From<SeedRole> for MemberRole {
    fn from(role: SeedRole) -> Self {
        match role {
            SeedRole::Voter => Self::Voter,
            SeedRole::Follower => Self::Follower,
        }
    }
}

impl From<MemberRole> for SeedRole {
    fn from(role: MemberRole) -> Self {
        match role {
            MemberRole::Voter => Self::Voter,
            MemberRole::Follower => Self::Follower,
        }
    }
}

impl SeedRole {
    /// The role in one word.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Voter => "voter",
            Self::Follower => "follower",
        }
    }
}

impl Seed {
    /// The current format version; others are refused.
    pub const VERSION: u32 = 1;

    /// Parses the text of a seed file.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn parse(text: &str) -> Result<Self, String> {
        parse_seed(text, SeedKind::Member, Self::VERSION)
    }
}

/// What joins with a seed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SeedKind {
    Member,
    Edge,
}

pub(crate) fn parse_seed<S: DeserializeOwned>(
    text: &str,
    kind: SeedKind,
    expected_version: u32,
) -> Result<S, String> {
    #[derive(Deserialize)]
    struct Outline {
        version: u32,
        /// Only in the seed of a member.
        role: Option<IgnoredAny>,
        /// Only in the seed of an edge.
        host: Option<IgnoredAny>,
    }
    let Outline { version, role, host } =
        serde_json::from_str(text).map_err(|error| format!("not a seed file: {error}"))?;
    if kind == SeedKind::Member && host.is_some() && role.is_none() {
        return Err("this seed is for an edge; use it with `conclave edge join`".to_owned());
    }
    if kind == SeedKind::Edge && role.is_some() && host.is_none() {
        let text = "this seed is for a voter or follower; use it with `conclave cluster join`, or \
                    create a seed for an edge with `conclave edge add`";
        return Err(text.to_owned());
    }
    if version != expected_version {
        return Err(format!(
            "version {version} is not supported (expected {expected_version}); use the conclave \
             version that issued it"
        ));
    }
    let mut reader = serde_json::Deserializer::from_str(text);
    let mut unknown = None;
    let seed = serde_ignored::deserialize(&mut reader, |path| unknown = Some(path.to_string()));
    match unknown {
        Some(field) => Err(format!("not a seed file: unknown field `{field}`")),
        None => seed.map_err(|error| format!("not a seed file: {error}")),
    }
}
