//! Encrypted values, and how they are encoded as fields of other records.

use serde::{Deserialize, Serialize};

/// Ciphertext with its header. Only `conclave-storage` encrypts and decrypts it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sealed(#[serde(with = "crate::types::codec::bytes")] pub Vec<u8>);

impl Sealed {
    /// The generation of the data key in a version 1 header.
    pub fn generation(&self) -> Option<u32> {
        self.0.strip_prefix(&[1])?.first_chunk().copied().map(u32::from_be_bytes)
    }
}

impl std::fmt::Debug for Sealed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Sealed({} bytes)", self.0.len())
    }
}
