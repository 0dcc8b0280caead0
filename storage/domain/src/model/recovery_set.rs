//! What the cluster knows about its recovery shares. These types are stored as they are declared.

use serde::{Deserialize, Serialize};

use crate::types::digest::{hex, sha256, unhex_vec};

/// The most shares in a set. The header of a backup contains all their digests.
pub const SHARES_MAX: u8 = 32;
/// With a lower threshold, each share would be the whole key.
pub const THRESHOLD_MIN: u8 = 2;

/// The row of the current set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryRecord {
    /// Its public part.
    pub set: RecoverySet,
    /// Derived from the private key, and part of no backup's header. It decrypts nothing, but without it anyone who
    /// can write to a backup store could forge a backup that the shares open.
    pub authentication_key: [u8; 32],
}

/// A key pair whose private key has been split into shares.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoverySet {
    /// The X25519 key to which master keys and backups are encrypted.
    pub public_key: [u8; 32],
    /// How many shares are needed.
    pub threshold: u8,
    /// A digest of each share, in the order of their numbers.
    pub digests: Vec<[u8; 16]>,
}

impl RecoverySet {
    /// Its fingerprint, which each share contains.
    pub fn id(&self) -> String {
        hex(&sha256(&self.to_bytes())[..8])
    }

    /// Its form in messages and files.
    pub fn to_hex(&self) -> String {
        hex(&self.to_bytes())
    }

    /// `None` unless the text is from [`Self::to_hex`], and the numbers are within their limits.
    pub fn from_hex(text: &str) -> Option<Self> {
        let bytes = unhex_vec(text)?;
        let (public_key, rest) = bytes.split_first_chunk()?;
        let (&threshold, rest) = rest.split_first()?;
        let (digests, []) = rest.as_chunks() else { return None };
        let is_valid = threshold >= THRESHOLD_MIN
            && (usize::from(threshold)..=usize::from(SHARES_MAX)).contains(&digests.len());
        is_valid.then(|| Self { public_key: *public_key, threshold, digests: digests.to_vec() })
    }

    fn to_bytes(&self) -> Vec<u8> {
        [&self.public_key[..], &[self.threshold], self.digests.as_flattened()].concat()
    }
}
