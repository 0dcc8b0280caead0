//! Random bytes for keys, ids and nonces.

use std::cell::RefCell;

use crate::credentials::error::CredentialError;

/// Ids drawn from the random source at a time: each call of it is costly.
const DRAWN_TOGETHER: usize = 64;

thread_local! {
    static UNUSED_IDS: RefCell<Vec<[u8; 16]>> = const { RefCell::new(Vec::new()) };
}

/// Fills bytes from the system's random source.
///
/// # Errors
/// [`CredentialError::Random`].
pub fn fill_random(bytes: &mut [u8]) -> Result<(), CredentialError> {
    aws_lc_rs::rand::fill(bytes).map_err(|_unspecified| CredentialError::Random)
}

/// A random id that is no secret: it stays in memory before and after its use.
///
/// # Errors
/// [`CredentialError::Random`].
pub fn unique_id() -> Result<[u8; 16], CredentialError> {
    UNUSED_IDS.with_borrow_mut(|unused| {
        if unused.is_empty() {
            let mut drawn = [[0; 16]; DRAWN_TOGETHER];
            fill_random(drawn.as_flattened_mut())?;
            unused.extend(drawn);
        }
        unused.pop().ok_or(CredentialError::Random)
    })
}
