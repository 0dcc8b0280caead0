//! The public keys with which the checkpoints of an audit chain are verified.
//!
//! Trust runs backward: a checkpoint of the current key covers every earlier record through the hash chain. A
//! previous key never vouches for its successor, because it may have been replaced after a theft.

use conclave_domain::model::audit::{AuditCheckpoint, is_checkpoint_signed};
use conclave_domain::types::digest::hex;
pub use conclave_operations::audit::PreviousAuditKey;

/// The current audit key and its predecessors.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuditKeys {
    /// The key that signs new checkpoints.
    pub current: [u8; 32],
    /// The keys that it has replaced, oldest first.
    pub previous: Vec<PreviousAuditKey>,
}

impl AuditKeys {
    /// Whether a checkpoint is signed with a key that was valid for its record.
    pub fn accept(&self, checkpoint: &AuditCheckpoint) -> bool {
        let was_valid =
            || self.last_record_of(&checkpoint.key).is_some_and(|last| checkpoint.number <= last);
        (checkpoint.key == self.current || was_valid()) && is_checkpoint_signed(checkpoint)
    }

    /// Checks the current key against one that the auditor has obtained separately.
    ///
    /// # Errors
    /// The reason why they differ.
    pub fn ensure_current(&self, trusted: Option<&[u8; 32]>) -> Result<(), String> {
        let Some(trusted) = trusted.filter(|trusted| **trusted != self.current) else {
            return Ok(());
        };
        Err(match self.last_record_of(trusted) {
            Some(last) => format!(
                "--key is listed as replaced after record {last}; run `conclave cluster keys status` on a node to \
                 obtain the current audit key"
            ),
            None => "the audit key does not match --key".to_owned(),
        })
    }

    fn last_record_of(&self, key: &[u8; 32]) -> Option<u64> {
        let key = hex(key);
        self.previous.iter().find(|previous| previous.key == key).map(|previous| previous.last)
    }
}

#[cfg(test)]
mod tests {
    use conclave_domain::model::records::Digest;
    use conclave_domain::types::time::Timestamp;

    use super::*;
    use crate::audit::test_key::AuditKey;

    #[test]
    fn replaced_key_signs_nothing_after_its_last_record() {
        let [old, new, unknown] = [(); 3].map(|()| AuditKey::generate());
        let previous = vec![PreviousAuditKey::new(&old.public_key(), 7)];
        let keys = AuditKeys { current: new.public_key(), previous };
        let accepts = |key: &AuditKey, number| {
            keys.accept(&key.sign_checkpoint(number, Digest([1; 32]), Timestamp(1)))
        };
        assert!(accepts(&old, 7) && accepts(&new, 8));
        assert!(!accepts(&old, 8) && !accepts(&unknown, 7));
        assert!(keys.ensure_current(Some(&old.public_key())).is_err());
    }
}
