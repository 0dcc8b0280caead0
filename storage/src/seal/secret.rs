//! Secret bytes in memory: wiped on drop, compared in constant time, never printed or copied by accident.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use zeroize::Zeroizing;

use crate::error::StorageError;
use crate::util::random::fill_random;

/// Plaintext. Has neither `Debug` nor `Clone` nor `Serialize`, on purpose.
pub struct Secret(Zeroizing<Vec<u8>>);

impl Secret {
    /// Takes ownership of the bytes; they are wiped on drop.
    pub fn new(bytes: Vec<u8>) -> Self {
        Self(Zeroizing::new(bytes))
    }

    /// A secret of `len` random bytes.
    ///
    /// # Errors
    /// [`StorageError::Key`] when the system has no randomness to give.
    pub fn random(len: usize) -> Result<Self, StorageError> {
        let mut secret = Self::new(vec![0; len]);
        fill_random(&mut secret.0)?;
        Ok(secret)
    }

    /// The bytes. Do not copy or store them.
    pub fn expose_secret(&self) -> &[u8] {
        &self.0
    }

    /// Compares the bytes in constant time.
    pub fn matches(&self, other: &[u8]) -> bool {
        verify_slices_are_equal(&self.0, other).is_ok()
    }

    /// Number of bytes.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether it is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the 32 bytes of a key.
    pub(super) fn to_key(&self, what: &str) -> Result<Zeroizing<[u8; 32]>, StorageError> {
        let mut key = Zeroizing::new([0; 32]);
        if self.0.len() != key.len() {
            let found = self.0.len();
            return Err(StorageError::Key(format!("{what} has {found} bytes, but must have 32")));
        }
        key.copy_from_slice(&self.0);
        Ok(key)
    }
}
