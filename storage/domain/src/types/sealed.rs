//! Encrypted values, and how they are encoded as fields of other records.

use serde::{Deserialize as _, Deserializer, Serialize as _, Serializer};

use crate::types::codec::Bytes;

/// Ciphertext with its header. Only `conclave-storage` encrypts and decrypts it.
#[derive(Clone, PartialEq, Eq)]
pub struct Sealed(pub Vec<u8>);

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

pub(crate) fn serialize<S: Serializer>(sealed: &Sealed, serializer: S) -> Result<S::Ok, S::Error> {
    Bytes(sealed.0.clone()).serialize(serializer)
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Sealed, D::Error> {
    Bytes::deserialize(deserializer).map(|bytes| Sealed(bytes.0))
}
