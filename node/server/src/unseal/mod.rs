//! How a node gets its master key: from a file, a systemd credential or an open file descriptor,
//! from a passphrase, an HSM, a KMS or recovery shares. The section `[unseal]` selects the method; `unseal.json` in the
//! data directory has its parameters ([`SealConfig`]).
//!
//! ```text
//! key         the secret is the key itself
//! passphrase  the key is derived from the secret and the salt in unseal.json (Argon2id)
//! pkcs11      a key in the HSM decrypts the key in unseal.json; the secret is the PIN
//! a KMS       a key in the service decrypts the key in unseal.json; there is no secret
//! shares      only recovery shares decrypt the key in unseal.json
//! ```
//!
//! With any method, `unseal.json` also contains the master key as encrypted to the cluster's recovery shares.
//!
//! Without its master key, a node has neither node key nor certificate and cannot connect to
//! others. It waits ([`crate::startup::waiting`]), and tells clients that it is sealed.

mod backup;
mod hsm;
mod recovery;
mod seal_config;
pub mod sealing;
mod share;
mod source;

pub use backup::{BackupKeySource, backup_master_key};
pub(crate) use hsm::has_safe_login;
pub(crate) use recovery::Contents;
pub use recovery::{RecoveryKey, ShareCollection, create_shares};
pub use seal_config::Coverage;
pub use sealing::{SealConfig, create_master_key, create_master_key_blocking};
pub use share::{Share, ShareError};
