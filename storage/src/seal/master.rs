//! The master key: 32 bytes that encrypt the root key on disk and the node's own secrets. A key file has
//! 64 hex digits on one line and is readable only by its owner.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;

use zeroize::Zeroizing;

use super::aead::{SealingKey, label_aad, subkey};
use super::secret::Secret;
use crate::disk::read_small_file;
use crate::error::StorageError;
use crate::util::encoding::{Reader, hex};

const VERSION: u8 = 1;
const KEY_ID_BYTES: usize = 8;
const SEAL_LABEL: &str = "conclave master seal v1";

/// A node's master key.
pub struct MasterKey {
    bytes: Zeroizing<[u8; 32]>,
    key: SealingKey,
    id: [u8; KEY_ID_BYTES],
}

impl Clone for MasterKey {
    fn clone(&self) -> Self {
        let key = SealingKey::new(&subkey(&self.bytes, SEAL_LABEL));
        Self { bytes: self.bytes.clone(), key, id: self.id }
    }
}

impl MasterKey {
    /// Creates a new key file with mode 0600; never overwrites an existing one.
    ///
    /// # Errors
    /// [`StorageError::Io`] when the file exists already or cannot be written.
    pub fn create(path: &Path) -> Result<Self, StorageError> {
        let key = Self::from_secret(&Secret::random(32)?)?;
        key.save(path).map(|()| key)
    }

    /// Writes this key as [`MasterKey::create`] writes a new one.
    ///
    /// # Errors
    /// As [`MasterKey::create`].
    pub fn save(&self, path: &Path) -> Result<(), StorageError> {
        let digits = Zeroizing::new(hex(&self.bytes[..]));
        let text = Zeroizing::new(format!("{}\n", *digits));
        let mut file = OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(path)
            .map_err(|error| StorageError::io("create", path, error))?;
        file.write_all(text.as_bytes())
            .and_then(|()| file.sync_all())
            .map_err(|error| StorageError::io("write", path, error))?;
        if let Some(folder) = path.parent().filter(|folder| !folder.as_os_str().is_empty()) {
            std::fs::File::open(folder)
                .and_then(|folder| folder.sync_all())
                .map_err(|error| StorageError::io("sync", folder, error))?;
        }
        Ok(())
    }

    /// Reads a key file.
    ///
    /// # Errors
    /// [`StorageError::Key`] if others may read or write the file, or it has no valid key;
    /// [`StorageError::Io`].
    pub fn load(path: &Path) -> Result<Self, StorageError> {
        let shown = path.display();
        if path.try_exists().is_ok_and(|exists| !exists) {
            let text = format!("{shown} does not exist: restore the file, or correct its path");
            return Err(StorageError::Key(text));
        }
        let meta =
            std::fs::metadata(path).map_err(|error| StorageError::io("open", path, error))?;
        if !meta.is_file() {
            return Err(StorageError::Key(format!("master key {shown} is not a file")));
        }
        if meta.mode() & 0o077 != 0 {
            let mode = meta.mode() & 0o777;
            return Err(StorageError::Key(format!(
                "master key {shown} is accessible to other users (mode {mode:03o}): run chmod 600 \
                 {shown}, and if others could have read it, create a new one and rotate the keys"
            )));
        }
        let text = Zeroizing::new(read_small_file(path, 1024)?);
        Self::from_text(&text, &format!("master key {shown}"))
    }

    /// Parses the text of a key file; errors call it `what`.
    ///
    /// # Errors
    /// [`StorageError::Key`] if it is not a valid key.
    pub fn from_text(text: &[u8], what: &str) -> Result<Self, StorageError> {
        let key = decode_hex(text.trim_ascii()).ok_or_else(|| {
            StorageError::Key(format!("{what} must be 64 hex digits on one line"))
        })?;
        Self::from_secret(&key)
    }

    /// Creates a key from its 32 bytes, for example from a key store.
    ///
    /// # Errors
    /// [`StorageError::Key`] for any other length.
    pub fn from_secret(secret: &Secret) -> Result<Self, StorageError> {
        let key = secret.to_key("the master key")?;
        let mut id = [0; KEY_ID_BYTES];
        id.copy_from_slice(&subkey(&key, "conclave master key id")[..KEY_ID_BYTES]);
        Ok(Self { key: SealingKey::new(&subkey(&key, SEAL_LABEL)), id, bytes: key })
    }

    /// Its 32 bytes, to encrypt them with another key.
    pub fn to_secret(&self) -> Secret {
        Secret::new(self.bytes.to_vec())
    }

    /// A short public id of the key.
    pub fn id(&self) -> String {
        hex(&self.id)
    }

    /// The id of the key that encrypted something; `None` if it is too short.
    pub fn id_of(sealed: &[u8]) -> Option<String> {
        Some(hex(sealed.get(1..=KEY_ID_BYTES)?))
    }

    /// Encrypts something that belongs to this node. The same `label` is needed to decrypt it.
    ///
    /// # Errors
    /// [`StorageError::Key`].
    // version | id of the master key (8) | sealed
    pub fn seal(&self, label: &str, secret: &Secret) -> Result<Vec<u8>, StorageError> {
        let mut header = vec![VERSION];
        header.extend_from_slice(&self.id);
        self.key.seal(header, &label_aad(VERSION, label), secret.expose_secret())
    }

    /// Decrypts the result of [`MasterKey::seal`] with the same label.
    ///
    /// # Errors
    /// [`StorageError::Key`] if it was encrypted with another master key, with the ids of both;
    /// [`StorageError::DecryptionFailed`]; [`StorageError::TooNew`].
    pub fn open(&self, label: &str, sealed: &[u8]) -> Result<Secret, StorageError> {
        let mut reader = Reader::new(sealed, "a blob sealed by the master key");
        reader.version(VERSION)?;
        let id: [u8; KEY_ID_BYTES] = reader.array()?;
        if id != self.id {
            let (sealed_by, own_id) = (hex(&id), self.id());
            return Err(StorageError::Key(format!(
                "the {label} was encrypted with master key {sealed_by}, but the node has master \
                 key {own_id}: configure the master key file, passphrase or HSM that the node was \
                 set up with. If that is already the case, the encrypted file is damaged"
            )));
        }
        self.key.open(reader.into_rest(), &label_aad(VERSION, label), &|| format!("the {label}"))
    }
}

fn decode_hex(text: &[u8]) -> Option<Secret> {
    if text.len() != 64 {
        return None;
    }
    let mut key = Zeroizing::new(Vec::with_capacity(32));
    for pair in text.as_chunks::<2>().0 {
        let digit = |byte: u8| char::from(byte).to_digit(16);
        key.push(u8::try_from(digit(pair[0])? << 4 | digit(pair[1])?).ok()?);
    }
    Some(Secret::new(std::mem::take(&mut *key)))
}
