//! Signs checkpoints for tests.

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use conclave_domain::model::audit::AuditCheckpoint;
use conclave_domain::model::records::Digest;
use conclave_domain::types::time::Timestamp;

pub(super) struct AuditKey(Ed25519KeyPair);

impl AuditKey {
    pub(super) fn generate() -> Self {
        Self(Ed25519KeyPair::generate().unwrap())
    }

    pub(super) fn public_key(&self) -> [u8; 32] {
        self.0.public_key().as_ref().try_into().unwrap()
    }

    pub(super) fn sign_checkpoint(
        &self,
        number: u64,
        hash: Digest,
        at: Timestamp,
    ) -> AuditCheckpoint {
        let signature = self.0.sign(&AuditCheckpoint::signed_bytes(number, &hash, at));
        AuditCheckpoint {
            number,
            hash,
            at,
            key: self.public_key(),
            signature: signature.as_ref().try_into().unwrap(),
        }
    }
}
