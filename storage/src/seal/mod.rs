//! Encryption and decryption. The only module that creates, decrypts or wipes secret bytes.
//!
//! ```text
//! master key (one per node: from a file, a passphrase, an HSM, …)
//!   └─ encrypts the root key on disk (`root.key`), the node's own secrets, and the key of each backup
//!        root key (one per cluster, in the memory of unsealed nodes)
//!          ├─ encrypts the keyring, which is stored in the replicated state
//!          │    keyring: a data key for each generation
//!          │      └─ a key for each record, derived with 24 random bytes ─ AES-256-GCM
//!          ├─ keys the fingerprints
//!          └─ signs checkpoints of the audit chain
//! ```
//!
//! Every ciphertext is bound to its purpose: the associated data is the format byte and the full resource
//! id, or a label that cannot equal an id. Copied to another resource it cannot be decrypted.

mod aead;
mod audit_key;
mod cipher;
mod keyring;
mod master;
mod passphrase;
mod password;
mod secret;
mod stream;

pub use audit_key::AuditKey;
pub use cipher::{Cipher, KeyringSource, RotationBytes, SEALS_PER_GENERATION_MAX};
pub use conclave_domain::model::audit::is_checkpoint_signed;
pub use keyring::{Keyring, RootKey};
pub use master::MasterKey;
pub use passphrase::{PASSPHRASE_CHARS_MIN, PassphraseParams};
pub use password::{PASSWORD_CHARS_MIN, password_with_symbols};
pub use secret::Secret;
pub(crate) use stream::{CHUNK_BYTES, ChunkCipher, OpenedChunk, TAG_BYTES};
