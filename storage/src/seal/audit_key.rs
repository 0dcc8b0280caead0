//! The key that signs checkpoints of the audit chain. It is derived from the root key, so every unsealed
//! member can sign. The public key changes only with the root key, so auditors can store it outside the
//! cluster.

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use conclave_domain::model::audit::AuditCheckpoint;
use conclave_domain::model::records::Digest;
use conclave_domain::types::time::Timestamp;

use super::keyring::RootKey;
use crate::error::StorageError;

const PURPOSE: &str = "conclave audit checkpoint key v1";

/// An Ed25519 key pair. No `Debug`.
pub struct AuditKey(Ed25519KeyPair);

impl AuditKey {
    /// The cluster's key.
    ///
    /// # Errors
    /// [`StorageError::Key`], which does not happen for valid root keys.
    pub fn derive(root: &RootKey) -> Result<Self, StorageError> {
        let pair = Ed25519KeyPair::from_seed_unchecked(&root.subkey(PURPOSE)[..]);
        pair.map(Self).map_err(|_rejected| StorageError::Key("the audit key is invalid".to_owned()))
    }

    /// The public key.
    pub fn public_key(&self) -> [u8; 32] {
        let mut public = [0; 32];
        // An Ed25519 public key has 32 bytes (RFC 8032 section 5.1.5).
        public.copy_from_slice(self.0.public_key().as_ref());
        public
    }

    /// Signs the hash of a record.
    pub fn sign_checkpoint(&self, number: u64, hash: Digest, at: Timestamp) -> AuditCheckpoint {
        let mut signature = [0; 64];
        let signed = self.0.sign(&AuditCheckpoint::signed_bytes(number, &hash, at));
        signature.copy_from_slice(signed.as_ref());
        AuditCheckpoint { number, hash, at, key: self.public_key(), signature }
    }
}

#[cfg(test)]
mod tests {
    use conclave_domain::model::audit::is_checkpoint_signed;

    use super::*;

    #[test]
    fn changed_audit_checkpoint_has_invalid_signature() {
        let root = RootKey::generate().unwrap();
        let key = AuditKey::derive(&root).unwrap();
        assert_eq!(key.public_key(), AuditKey::derive(&root).unwrap().public_key());
        let checkpoint = key.sign_checkpoint(7, Digest([1; 32]), Timestamp(5));
        assert!(is_checkpoint_signed(&checkpoint));
        for changed in [
            AuditCheckpoint { number: 8, ..checkpoint.clone() },
            AuditCheckpoint { hash: Digest([2; 32]), ..checkpoint.clone() },
            AuditCheckpoint { at: Timestamp(6), ..checkpoint.clone() },
            AuditCheckpoint { key: [2; 32], ..checkpoint.clone() },
        ] {
            assert!(!is_checkpoint_signed(&changed));
        }
        let other = AuditKey::derive(&RootKey::generate().unwrap()).unwrap();
        assert_ne!(other.public_key(), key.public_key());
    }
}
