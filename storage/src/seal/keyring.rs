//! The root key of a cluster and its keyring: one data key for each generation. The newest one encrypts,
//! all of them decrypt. The keyring is stored in the replicated state, encrypted with the root key. Each
//! node stores the root key encrypted with its master key.

use std::collections::BTreeMap;

use conclave_domain::model::records::{Sealed, WrappedKeyring};
use zeroize::Zeroizing;

use super::aead::{SealingKey, label_aad, subkey};
use super::master::MasterKey;
use super::secret::Secret;
use crate::error::StorageError;
use crate::util::encoding::{Reader, hex, len_u32};

const VERSION: u8 = 1;
const KEYRING_LABEL: &str = "keyring";

/// The cluster's root key.
pub struct RootKey(Zeroizing<[u8; 32]>);

impl RootKey {
    /// The key of scheduled backups in a cluster that has no file with one.
    ///
    /// # Errors
    /// [`StorageError::Key`], which does not happen for a valid root key.
    pub fn backup_key(&self) -> Result<MasterKey, StorageError> {
        MasterKey::from_secret(&Secret::new(self.subkey("conclave backup key v1").to_vec()))
    }

    /// The label under which a master key encrypts it.
    pub const LABEL: &str = "root key";

    /// A new random root key, for a new cluster.
    ///
    /// # Errors
    /// [`StorageError::Key`] when the system has no randomness to give.
    pub fn generate() -> Result<Self, StorageError> {
        Self::from_secret(&Secret::random(32)?)
    }

    /// Creates a root key from its bytes, on a joining node.
    ///
    /// # Errors
    /// [`StorageError::Key`] for any length but 32.
    pub fn from_secret(secret: &Secret) -> Result<Self, StorageError> {
        Ok(Self(secret.to_key("the root key")?))
    }

    /// The key's bytes, for the seed of a joining node.
    pub fn to_secret(&self) -> Secret {
        Secret::new(self.0.to_vec())
    }

    /// A public id of the key: 16 hex digits.
    pub fn id(&self) -> String {
        hex(&self.subkey("conclave root key id v1")[..8])
    }

    /// The bytes of `root.key`.
    ///
    /// # Errors
    /// [`StorageError::Key`].
    pub fn wrap(&self, master: &MasterKey) -> Result<Vec<u8>, StorageError> {
        master.seal(Self::LABEL, &self.to_secret())
    }

    /// Reads the bytes of `root.key`.
    ///
    /// # Errors
    /// [`StorageError::Key`] when another master key wrapped it, saying what to do;
    /// [`StorageError::DecryptionFailed`].
    pub fn unwrap(wrapped: &[u8], master: &MasterKey) -> Result<Self, StorageError> {
        Self::from_secret(&master.open(Self::LABEL, wrapped)?)
    }

    pub(super) fn subkey(&self, purpose: &str) -> Zeroizing<[u8; 32]> {
        subkey(&self.0, purpose)
    }
}

/// Data keys by generation. Generations start at 1 and increase by one with each rotation.
pub struct Keyring {
    keys: BTreeMap<u32, Zeroizing<[u8; 32]>>,
}

impl Keyring {
    /// A keyring with its first data key.
    ///
    /// # Errors
    /// [`StorageError::Key`] when the system has no randomness to give.
    pub fn generate() -> Result<Self, StorageError> {
        let mut keyring = Self { keys: BTreeMap::new() };
        keyring.rotate()?;
        Ok(keyring)
    }

    /// Adds a data key, which is used for encryption from now on.
    ///
    /// # Errors
    /// [`StorageError::Key`] when the system has no randomness to give.
    pub fn rotate(&mut self) -> Result<u32, StorageError> {
        let generation = self.generation() + 1;
        self.keys.insert(generation, Secret::random(32)?.to_key("a data key")?);
        Ok(generation)
    }

    /// A copy with one more data key.
    ///
    /// # Errors
    /// As [`Self::rotate`].
    pub fn rotated(&self) -> Result<Self, StorageError> {
        let mut next = Self { keys: self.keys.clone() };
        next.rotate()?;
        Ok(next)
    }

    /// Removes the data keys before a generation; values encrypted with them cannot be decrypted any more.
    pub fn retire_before(&mut self, generation: u32) {
        self.keys = self.keys.split_off(&generation.min(self.generation()));
    }

    /// The generations of all its data keys, the oldest first.
    pub fn generations(&self) -> Vec<u32> {
        self.keys.keys().copied().collect()
    }

    /// The newest generation.
    pub fn generation(&self) -> u32 {
        self.keys.last_key_value().map_or(0, |(generation, _)| *generation)
    }

    /// Encrypts the keyring for the replicated state.
    ///
    /// # Errors
    /// [`StorageError::Key`].
    // plain: count (u32) | each: generation (u32), key (32);   sealed: version | as in aead.rs
    pub fn wrap(&self, root: &RootKey) -> Result<WrappedKeyring, StorageError> {
        let mut plain = Zeroizing::new(Vec::with_capacity(4 + self.keys.len() * 36));
        plain.extend_from_slice(&len_u32(self.keys.len()).to_be_bytes());
        for (generation, key) in &self.keys {
            plain.extend_from_slice(&generation.to_be_bytes());
            plain.extend_from_slice(&key[..]);
        }
        let key = SealingKey::new(&root.subkey(KEYRING_PURPOSE));
        let wrapped = key.seal(vec![VERSION], &label_aad(VERSION, KEYRING_LABEL), &plain)?;
        Ok(WrappedKeyring { generation: self.generation(), wrapped: Sealed(wrapped) })
    }

    /// Decrypts a keyring.
    ///
    /// # Errors
    /// [`StorageError::DecryptionFailed`] when another root key wrapped it; [`StorageError::TooNew`];
    /// [`StorageError::Corrupt`].
    pub fn unwrap(wrapped: &WrappedKeyring, root: &RootKey) -> Result<Self, StorageError> {
        const WHAT: &str = "the keyring";
        let mut reader = Reader::new(&wrapped.wrapped.0, WHAT);
        reader.version(VERSION)?;
        let key = SealingKey::new(&root.subkey(KEYRING_PURPOSE));
        let plain =
            key.open(reader.into_rest(), &label_aad(VERSION, KEYRING_LABEL), &|| WHAT.to_owned())?;
        let mut reader = Reader::new(plain.expose_secret(), WHAT);
        let mut keys = BTreeMap::new();
        for _ in 0..reader.u32()? {
            let generation = reader.u32()?;
            keys.insert(generation, Zeroizing::new(reader.array()?));
        }
        reader.expect_end()?;
        let keyring = Self { keys };
        if keyring.generation() != wrapped.generation || wrapped.generation == 0 {
            return Err(StorageError::corrupt(
                WHAT,
                "its newest generation does not match its record",
            ));
        }
        Ok(keyring)
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = (u32, &[u8; 32])> {
        self.keys.iter().map(|(generation, key)| (*generation, &**key))
    }
}

const KEYRING_PURPOSE: &str = "conclave keyring v1";
