//! The rows and commands of edges. These types are stored as they are declared, so fields never change and variants are
//! only appended.

use serde::{Deserialize, Serialize};

use crate::model::records::{Digest, NewApiKey};
use crate::types::time::Timestamp;

/// The privilege with which an edge may log in hosts, or use a JWT service.
pub const SERVE: &str = "serve";
/// The maximum number of DNS names and IP addresses of an edge.
pub const NAMES_MAX: usize = 32;

/// A host that runs a server with a copy of its own secrets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edge {
    /// The DNS names and IP addresses in its certificate.
    pub names: Vec<String>,
    /// The digest of its key, or of the token in its seed until it has joined.
    pub key: Digest,
    /// Its place in the life cycle.
    pub phase: EdgePhase,
    /// When the first machine of this edge was added.
    pub added_at: Timestamp,
    /// The source of its records in the audit chain. Each machine gets a new one.
    pub audit_source: u64,
    /// When the last certificate that it has received expires.
    pub certificate_expires_at: Option<Timestamp>,
}

impl Edge {
    /// Whether its seed can be used.
    pub fn is_invited(&self, now: Timestamp) -> bool {
        matches!(self.phase, EdgePhase::Invited(expires_at) if now < expires_at)
    }
}

/// The life cycle of an edge's machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum EdgePhase {
    /// Its seed can be used until this time.
    Invited(Timestamp),
    /// It has a key of its own.
    Joined,
    /// Its key was revoked at this time.
    Revoked(Timestamp),
}

impl EdgePhase {
    /// The name in responses.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Invited(_) => "invited",
            Self::Joined => "joined",
            Self::Revoked(_) => "revoked",
        }
    }
}

/// A change to an edge. Only nodes propose it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum EdgeCommand {
    /// Invites a machine, and creates the host if it does not exist.
    Add {
        /// See [`Edge::names`].
        names: Vec<String>,
        /// The digest of the token in the seed.
        token: Digest,
        /// When the seed expires.
        expires_at: Timestamp,
        /// The API key of a new host, which nobody receives.
        api_key: NewApiKey,
        /// Whether to revoke a machine that has joined.
        replaces: bool,
    },
    /// Exchanges the token of the seed for the machine's own key.
    Join {
        /// The digest of the token.
        token: Digest,
        /// The digest of the key.
        key: Digest,
    },
    /// Records a certificate before the edge receives it.
    Certify {
        /// The digest of the key that the edge has presented.
        key: Digest,
        /// When the certificate expires.
        expires_at: Timestamp,
    },
    /// Revokes the key or the seed.
    Revoke,
    /// Removes the edge. Its host remains.
    Remove,
}

impl EdgeCommand {
    /// Whether the edge itself asks for it, at any member.
    pub const fn is_from_edge(&self) -> bool {
        matches!(self, Self::Join { .. } | Self::Certify { .. })
    }
}
