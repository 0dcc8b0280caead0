//! Random bytes of the operating system.

use aws_lc_rs::rand::{SecureRandom as _, SystemRandom};

use crate::error::StorageError;

/// Fills a buffer with random bytes.
pub(crate) fn fill_random(buffer: &mut [u8]) -> Result<(), StorageError> {
    SystemRandom::new().fill(buffer).map_err(|_| {
        StorageError::Key(
            "the system random number generator failed; check /dev/urandom".to_owned(),
        )
    })
}
