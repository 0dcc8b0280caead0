//! The rows, commands and events of AppRole secret IDs. These types are stored as they are declared, so their fields
//! never change.

use std::fmt;

use aws_lc_rs::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};

use crate::model::annotation;
use crate::types::digest::{hex, unhex};
use crate::types::id::{AccountName, RoleId};
use crate::types::time::Timestamp;

/// The annotation with the role ID of a host. Without it, the role ID is the host's login.
pub const ROLE_ID_ANNOTATION: &str = annotation::VAULT_ROLE_ID;
/// The annotation with the only authentication path at which the secret IDs of a host log in.
pub const AUTH_PATH_ANNOTATION: &str = annotation::VAULT_AUTH_PATH;
/// Most secret IDs of one host, including expired ones.
pub const SECRET_IDS_MAX: usize = 1000;
/// Fewest characters in a secret ID.
pub const SECRET_ID_CHARS_MIN: usize = 16;
/// Most characters in a secret ID.
pub const SECRET_ID_CHARS_MAX: usize = 256;

/// Names a secret ID without revealing it. It is random, so registering a revoked value again revives no token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Accessor(pub [u8; 16]);

impl Accessor {
    /// Parses what [`fmt::Display`] writes.
    pub fn parse(text: &str) -> Option<Self> {
        unhex(text).map(Self)
    }
}

impl fmt::Display for Accessor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex(&self.0))
    }
}

/// The digest of a secret ID. It covers the account, so that accounts cannot tell which values the others use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SecretIdDigest(pub [u8; 32]);

impl SecretIdDigest {
    /// The digest of a secret ID in an account.
    pub fn of(account: &AccountName, secret_id: &str) -> Self {
        let mut context = Context::new(&SHA256);
        for part in [account.as_str(), "\0", secret_id] {
            context.update(part.as_bytes());
        }
        let mut digest = [0; 32];
        digest.copy_from_slice(context.finish().as_ref());
        Self(digest)
    }
}

/// Identifies a registered secret ID.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SecretIdKey {
    /// The host that it logs in.
    pub host: RoleId,
    /// Its name.
    pub accessor: Accessor,
}

/// A registered secret ID.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretId {
    /// No other secret ID of the host has the same one.
    pub digest: SecretIdDigest,
    /// When it was registered.
    pub created_at: Timestamp,
    /// From when on it is refused at logins.
    pub expires_at: Option<Timestamp>,
}

impl SecretId {
    /// Whether it is too late to log in with it.
    pub fn is_expired(&self, now: Timestamp) -> bool {
        self.expires_at.is_some_and(|expiry| now >= expiry)
    }
}

/// Secret IDs that are registered together.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewSecretIds {
    /// The host that they log in.
    pub host: RoleId,
    /// In the order of the request.
    pub digests: Vec<(Accessor, SecretIdDigest)>,
    /// Becomes [`SecretId::expires_at`].
    pub expires_at: Option<Timestamp>,
}
