//! Finds the master key that opens a backup: that of the node that created it, unsealed with the
//! same method. The backup says which method; the secret is not in it.

use std::path::Path;

use conclave_common::exit::{Exit, Failure};
use conclave_storage::seal::{MasterKey, Secret};

use super::sealing::{SealConfig, derive_master_key};
use crate::config::{Pkcs11Config, SecretSource, UnsealConfig};

/// Where to find the secret.
#[derive(Debug, Clone, Copy)]
pub enum BackupKeySource<'a> {
    /// As in the section `[unseal]` of a configuration.
    Unseal(&'a UnsealConfig),
    /// In this file: the key, the passphrase, or the PIN of the HSM in a configuration.
    File(&'a Path, Option<&'a UnsealConfig>),
}

/// The master key of a backup, and the secret that opened it. `typed` asks a person for a
/// passphrase. Slow: do not call it from an async task.
///
/// # Errors
/// What is missing, and how to provide it.
pub fn backup_master_key(
    sealing: &SealConfig,
    key: BackupKeySource<'_>,
    typed: impl FnOnce() -> Result<Secret, Failure>,
) -> Result<(MasterKey, Option<Secret>), Failure> {
    let hint = |failure: Failure| match sealing.recovery_set() {
        Some(set) => Failure::new(
            failure.exit,
            format!(
                "{failure}. The recovery shares of the set {} also open the backup, with --share",
                set.id()
            ),
        ),
        None => failure,
    };
    if sealing.by() == UnsealConfig::Shares.method() {
        let text = "only recovery shares can open this backup; provide them with --share";
        return Err(Failure::new(Exit::Configuration, text));
    }
    open_with_method(sealing, key, typed).map_err(hint)
}

fn open_with_method(
    sealing: &SealConfig,
    key: BackupKeySource<'_>,
    typed: impl FnOnce() -> Result<Secret, Failure>,
) -> Result<(MasterKey, Option<Secret>), Failure> {
    let config = unseal_config(sealing, key)?;
    let other_way = || {
        let (configured, found) = (config.method(), sealing.by());
        let text = format!(
            "the backup is sealed by {found:?}, but [unseal] uses {configured:?}: pass the configuration \
             of the node that created the backup with --backup-config, or the file with its secret \
             with --backup-key-file"
        );
        Failure::new(Exit::Configuration, text)
    };
    if config.method() != sealing.by() {
        return Err(other_way());
    }
    let secret = if let UnsealConfig::Key(SecretSource::File(path)) = &config {
        // Loaded below, where its mode is checked too.
        if !path.exists() {
            let text = format!(
                "{} does not exist: put the master key file of the node that created the backup \
                 there, or pass it with --backup-key-file",
                path.display()
            );
            return Err(Failure::new(Exit::Configuration, text));
        }
        None
    } else if config.is_typed() {
        Some(typed()?)
    } else {
        let what = "secret of the node that created the backup";
        config.source().map(|source| source.read_secret(what)).transpose()?
    };
    let master = derive_master_key(&config, sealing, secret.as_ref())?.ok_or_else(other_way)?;
    Ok((master, secret))
}

fn unseal_config(sealing: &SealConfig, key: BackupKeySource<'_>) -> Result<UnsealConfig, Failure> {
    let (file, beside) = match key {
        BackupKeySource::Unseal(unseal) => return Ok(unseal.clone()),
        BackupKeySource::File(file, beside) => (SecretSource::File(file.to_owned()), beside),
    };
    match (sealing.by(), beside) {
        ("key", _) => Ok(UnsealConfig::Key(file)),
        ("passphrase", _) => Ok(UnsealConfig::Passphrase(file)),
        ("pkcs11", Some(UnsealConfig::Pkcs11(hsm))) => {
            Ok(UnsealConfig::Pkcs11(Pkcs11Config { pin: file, ..hsm.clone() }))
        }
        (method, _) => {
            let place = if method == "pkcs11" { "an HSM" } else { "a KMS" };
            let text = format!(
                "the master key of the backup is in {place}, so a file alone is not enough: pass the \
                 configuration of the node that created the backup"
            );
            Err(Failure::new(Exit::Configuration, text))
        }
    }
}
