//! Derives a master key from a passphrase with Argon2id. Salt and cost parameters are stored next to the
//! encrypted files. The salt is not secret; it gives every node another key for the same passphrase.

use argon2::{Algorithm, Argon2, Params, Version};
use zeroize::Zeroizing;

use super::master::MasterKey;
use super::secret::Secret;
use crate::error::StorageError;
use crate::util::random::fill_random;

/// Minimum length of a passphrase for a new key, because a copy of the disk allows offline guessing.
pub const PASSPHRASE_CHARS_MIN: usize = 12;
/// Cost parameters for new keys: some tenths of a second on one core.
const MEMORY_KIB: u32 = 64 * 1024;
const PASSES: u32 = 3;
const LANES: u32 = 1;
/// Upper limits, so that a damaged file cannot exhaust memory or time.
const MEMORY_KIB_MAX: u32 = 4 * 1024 * 1024;
const PASSES_MAX: u32 = 64;
const LANES_MAX: u32 = 64;

/// Parameters for deriving a key from a passphrase.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PassphraseParams {
    /// Random, new for each key.
    pub salt: [u8; 16],
    /// Memory in KiB.
    pub memory_kib: u32,
    /// Passes over it.
    pub passes: u32,
    /// Lanes.
    pub lanes: u32,
}

impl PassphraseParams {
    /// A new salt with the current cost parameters.
    ///
    /// # Errors
    /// [`StorageError::Key`] when the system's random generator fails.
    pub fn new() -> Result<Self, StorageError> {
        let mut salt = [0; 16];
        fill_random(&mut salt)?;
        Ok(Self { salt, memory_kib: MEMORY_KIB, passes: PASSES, lanes: LANES })
    }

    /// Derives the master key. A wrong passphrase gives another key, not an error. Takes a while.
    ///
    /// # Errors
    /// [`StorageError::Key`] if the cost parameters are out of range or memory is short.
    pub fn master_key(&self, passphrase: &Secret) -> Result<MasterKey, StorageError> {
        let fits = self.memory_kib <= MEMORY_KIB_MAX
            && (1..=PASSES_MAX).contains(&self.passes)
            && (1..=LANES_MAX).contains(&self.lanes);
        let params = Params::new(self.memory_kib, self.passes, self.lanes, Some(32));
        let Some(params) = params.ok().filter(|_| fits) else {
            return Err(StorageError::Key(format!(
                "invalid passphrase parameters ({} KiB, {} passes, {} lanes): their file is \
                 damaged, restore it from a backup",
                self.memory_kib, self.passes, self.lanes
            )));
        };
        let mut key = Zeroizing::new(vec![0; 32]);
        Argon2::new(Algorithm::Argon2id, Version::V0x13, params)
            .hash_password_into(passphrase.expose_secret(), &self.salt, &mut key)
            .map_err(|error| {
                StorageError::Key(format!(
                    "cannot derive the master key from the passphrase: {error}"
                ))
            })?;
        MasterKey::from_secret(&Secret::new(std::mem::take(&mut *key)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn same_passphrase_and_salt_give_same_key() {
        // Low cost, to keep the test fast.
        let cheap =
            PassphraseParams { memory_kib: 64, passes: 1, ..PassphraseParams::new().unwrap() };
        let key = |stretching: PassphraseParams, text: &str| {
            stretching.master_key(&Secret::new(text.as_bytes().to_vec())).unwrap().id()
        };
        let id = key(cheap, "correct horse battery");
        assert_eq!(key(cheap, "correct horse battery"), id);
        assert_ne!(key(cheap, "correct horse batterz"), id);
        let other = PassphraseParams { salt: PassphraseParams::new().unwrap().salt, ..cheap };
        assert_ne!(key(other, "correct horse battery"), id);
        // The algorithm and its parameters are part of the format: this value never changes.
        let fixed = PassphraseParams { salt: [7; 16], memory_kib: 64, passes: 2, lanes: 1 };
        assert_eq!(key(fixed, "correct horse battery"), "e487c2571dd657a8");
    }

    #[test]
    fn invalid_cost_parameters_are_refused() {
        let sane = PassphraseParams::new().unwrap();
        for damaged in [
            PassphraseParams { memory_kib: u32::MAX, ..sane },
            PassphraseParams { passes: u32::MAX, ..sane },
            PassphraseParams { passes: 0, ..sane },
            PassphraseParams { lanes: 0, ..sane },
            PassphraseParams { memory_kib: 1, ..sane },
        ] {
            assert!(damaged.master_key(&Secret::new(vec![1])).is_err(), "{damaged:?}");
        }
    }
}
