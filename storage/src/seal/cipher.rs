//! Encrypts and decrypts the values of resources and other secrets of an unsealed node, and computes
//! their fingerprints.
//!
//! Two encryptions of a value always differ, so the log compares a new value with the old one by a keyed
//! fingerprint.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use aws_lc_rs::hmac;
use conclave_domain::model::feature_level::PARTNERS;
use conclave_domain::model::lease::{Lease, LeaseId};
use conclave_domain::model::records::{Fingerprint, Sealed, Version};
use conclave_domain::types::id::ResourceId;
use zeroize::Zeroizing;

use super::aead::{SealingKey, label_aad};
use super::keyring::{Keyring, RootKey};
use super::password::password_with_symbols;
use super::secret::Secret;
use crate::error::StorageError;
use crate::util::encoding::Reader;

const VERSION: u8 = 1;

/// Maximum number of values that one node encrypts with one data key before the key must be rotated.
/// This is not a limit of the cipher, because each record has its own key and nonce; it limits how much
/// depends on one data key.
pub const SEALS_PER_GENERATION_MAX: u64 = 1 << 32;

/// Returns the active keyring, for a cipher that finds a data key it does not know yet.
pub type KeyringSource = Box<dyn Fn() -> Option<Keyring> + Send + Sync>;

/// Encrypts and decrypts with the keys of one keyring. Rebuilt when the active keyring changes.
pub struct Cipher {
    keys: BTreeMap<u32, SealingKey>,
    generation: u32,
    sealed: AtomicU64,
    fingerprints: hmac::Key,
    rotations: hmac::Key,
    tags: hmac::Key,
    keyring_source: Option<KeyringSource>,
}

/// A pseudorandom byte stream, keyed with the root key: the same on every node for the same resource,
/// version and seed.
pub struct RotationBytes<'a> {
    key: &'a hmac::Key,
    info: Vec<u8>,
    block: Option<hmac::Tag>,
    blocks: u32,
    position: usize,
}

impl RotationBytes<'_> {
    /// The next byte; the stream does not end.
    pub fn next_byte(&mut self) -> u8 {
        let block = match &self.block {
            Some(block) if self.position < block.as_ref().len() => block,
            _ => {
                let mut context = hmac::Context::with_key(self.key);
                context.update(&self.blocks.to_be_bytes());
                context.update(&self.info);
                self.blocks = self.blocks.wrapping_add(1);
                self.position = 0;
                self.block.insert(context.sign())
            }
        };
        let byte = block.as_ref().get(self.position).copied().unwrap_or_default();
        self.position += 1;
        byte
    }
}

impl Cipher {
    /// A cipher with the keys of a keyring.
    pub fn new(root: &RootKey, keyring: &Keyring) -> Self {
        let keys = keyring.keys().map(|(generation, key)| (generation, SealingKey::new(key)));
        Self {
            keys: keys.collect(),
            generation: keyring.generation(),
            sealed: AtomicU64::new(0),
            fingerprints: hmac::Key::new(
                hmac::HMAC_SHA256,
                &root.subkey("conclave fingerprint v1")[..],
            ),
            rotations: hmac::Key::new(hmac::HMAC_SHA256, &root.subkey("conclave rotation v1")[..]),
            tags: hmac::Key::new(hmac::HMAC_SHA256, &root.subkey("conclave tag v1")[..]),
            keyring_source: None,
        }
    }

    /// Sets the source of the active keyring, for values encrypted with a data key that is newer than this
    /// cipher. So all values stay readable during a rotation.
    #[must_use]
    pub fn with_keyring_source(mut self, newer: KeyringSource) -> Self {
        self.keyring_source = Some(newer);
        self
    }

    /// The generation used for encryption.
    pub fn generation(&self) -> u32 {
        self.generation
    }

    /// Number of values this cipher has encrypted.
    pub fn sealed_count(&self) -> u64 {
        self.sealed.load(Ordering::Relaxed)
    }

    /// Encrypts a value for one resource.
    ///
    /// # Errors
    /// [`StorageError::Key`] when the data key has reached its limit and must be rotated.
    // version | generation (u32) | as in aead.rs
    pub fn seal(&self, resource: &ResourceId, secret: &Secret) -> Result<Sealed, StorageError> {
        self.seal_with(&resource_aad(resource), secret)
    }

    /// Decrypts a value of that resource.
    ///
    /// # Errors
    /// [`StorageError::DecryptionFailed`] if it belongs to another resource or was changed;
    /// [`StorageError::Key`] if its data key is not in the keyring; [`StorageError::TooNew`].
    pub fn open(&self, resource: &ResourceId, sealed: &Sealed) -> Result<Secret, StorageError> {
        // The id is not secret, so the error may name it.
        self.open_with(&resource_aad(resource), sealed, &|| format!("the value of {resource}"))
    }

    /// Encrypts something other than a resource's value (a cluster key, a token-signing key). The same
    /// `label` is needed to decrypt it.
    ///
    /// # Errors
    /// As [`Cipher::seal`].
    pub fn seal_labelled(&self, label: &str, secret: &Secret) -> Result<Sealed, StorageError> {
        self.seal_with(&label_aad(VERSION, label), secret)
    }

    /// Decrypts the result of [`Cipher::seal_labelled`] with the same label.
    ///
    /// # Errors
    /// As [`Cipher::open`].
    pub fn open_labelled(&self, label: &str, sealed: &Sealed) -> Result<Secret, StorageError> {
        self.open_with(&label_aad(VERSION, label), sealed, &|| format!("the {label}"))
    }

    /// The generation of the data key of an encrypted value; `None` if its header is invalid.
    pub fn generation_of(sealed: &Sealed) -> Option<u32> {
        sealed.generation()
    }

    /// A keyed digest of a value, bound to its resource. It shows only whether the value has changed.
    pub fn fingerprint(&self, resource: &ResourceId, secret: &Secret) -> Fingerprint {
        let mut context = hmac::Context::with_key(&self.fingerprints);
        context.update(resource.to_text().as_bytes());
        context.update(&[0]);
        context.update(secret.expose_secret());
        let mut fingerprint = [0; 16];
        fingerprint.copy_from_slice(&context.sign().as_ref()[..16]);
        Fingerprint(fingerprint)
    }

    /// HMAC-SHA256 of some parts for one purpose, keyed with the root key: the same on every node.
    pub fn hmac_tag(&self, purpose: &str, parts: &[&[u8]]) -> Zeroizing<[u8; 32]> {
        let mut context = hmac::Context::with_key(&self.tags);
        // Prefix each part with its length, so that different parts cannot give the same input.
        for part in std::iter::once(purpose.as_bytes()).chain(parts.iter().copied()) {
            context.update(&(part.len() as u64).to_be_bytes());
            context.update(part);
        }
        let mut tag = Zeroizing::new([0; 32]);
        tag.copy_from_slice(context.sign().as_ref());
        tag
    }

    /// Bytes for the new value when a rotation replaces `version` of a resource. They are the same on every
    /// leader, so an interrupted rotation can be resumed.
    pub fn rotation_bytes(
        &self,
        resource: &ResourceId,
        version: Version,
        seed: &[u8],
    ) -> RotationBytes<'_> {
        let mut info = version.0.to_be_bytes().to_vec();
        // Prefix the id with its length, so that different ids and seeds cannot give the same input.
        let id = resource.to_string();
        info.extend_from_slice(&(id.len() as u64).to_be_bytes());
        info.extend_from_slice(id.as_bytes());
        info.extend_from_slice(seed);
        RotationBytes { key: &self.rotations, info, block: None, blocks: 0, position: 0 }
    }

    /// Identifies the root key and the alphabet with which [`Cipher::lease_password`] derives the password of a lease
    /// that is requested at this feature level. So a lease keeps its password when the level rises.
    pub fn lease_key_check(&self, level: u32) -> [u8; 8] {
        let purpose = if level < PARTNERS { "lease key check" } else { "lease key check v2" };
        self.hmac_tag(purpose, &[]).first_chunk().copied().unwrap_or_default()
    }

    /// The password of a leased user: 32 characters, the same on every node, and stored nowhere. `None` if
    /// the lease was requested under another root key.
    pub fn lease_password(&self, id: LeaseId, lease: &Lease) -> Option<Zeroizing<String>> {
        const LENGTH: usize = 32;
        // No secret has version 0, so no rotation uses the same stream.
        let mut stream = self.rotation_bytes(
            &lease.variable,
            Version(0),
            &[&id.0, lease.username.as_bytes()].concat(),
        );
        if lease.key_check == self.lease_key_check(PARTNERS) {
            return Some(password_with_symbols(LENGTH, || stream.next_byte()));
        }
        if lease.key_check != self.lease_key_check(PARTNERS - 1) {
            return None;
        }
        let characters = std::iter::repeat_with(|| char::from(stream.next_byte() & 0x7f));
        let mut password = Zeroizing::new(String::with_capacity(LENGTH));
        password.extend(characters.filter(char::is_ascii_alphanumeric).take(LENGTH));
        Some(password)
    }

    fn seal_with(&self, aad: &[u8], secret: &Secret) -> Result<Sealed, StorageError> {
        if self.sealed.fetch_add(1, Ordering::Relaxed) >= SEALS_PER_GENERATION_MAX {
            let generation = self.generation;
            return Err(StorageError::Key(format!(
                "data key {generation} has reached its limit: run `conclave cluster keys rotate`"
            )));
        }
        let Some(key) = self.keys.get(&self.generation) else {
            return Err(StorageError::Key("the keyring has no data key".to_owned()));
        };
        let mut header = Vec::with_capacity(5 + 40 + secret.len());
        header.push(VERSION);
        header.extend_from_slice(&self.generation.to_be_bytes());
        key.seal(header, aad, secret.expose_secret()).map(Sealed)
    }

    fn open_with(
        &self,
        aad: &[u8],
        sealed: &Sealed,
        what: &dyn Fn() -> String,
    ) -> Result<Secret, StorageError> {
        let mut reader = Reader::new(&sealed.0, "a sealed value");
        reader.version(VERSION)?;
        let generation = reader.u32()?;
        if let Some(key) = self.keys.get(&generation) {
            return key.open(reader.into_rest(), aad, what);
        }
        match self.newer_key(generation) {
            Some(key) => key.open(reader.into_rest(), aad, what),
            None => Err(StorageError::Key(format!(
                "{} is encrypted with data key {generation}, which is not in the keyring: this \
                 node may be behind, or the key was retired too early",
                what()
            ))),
        }
    }

    fn newer_key(&self, generation: u32) -> Option<SealingKey> {
        let newer = self.keyring_source.as_ref().filter(|_| generation > self.generation)?()?;
        let mut keys = newer.keys();
        keys.find(|(known, _)| *known == generation).map(|(_, key)| SealingKey::new(key))
    }
}

/// Associated data of a resource's value: the format byte and the full id.
fn resource_aad(resource: &ResourceId) -> Vec<u8> {
    [&[VERSION], resource.to_text().as_bytes()].concat()
}
