//! Opens the master key of a data directory.

use conclave_common::exit::{Context, Exit, Failure};
use conclave_storage::seal::{MasterKey, Secret};

use crate::config::{Config, UnsealConfig};
use crate::data_dir::NodeDir;
use crate::unseal::RecoveryKey;
use crate::unseal::sealing::{MasterKeyError, SealConfig, derive_master_key, recover_master_key};

/// The master key of the configured node. Does not wait for a person or another system.
///
/// # Errors
/// Why it is not available.
pub async fn master_key_now(config: &Config) -> Result<MasterKey, Failure> {
    let (unseal, folder) = (config.unseal.clone(), NodeDir::new(&config.node.data));
    let opening = tokio::task::spawn_blocking(move || open_master_key(&unseal, &folder, None));
    Ok(opening.await.context(Exit::Failed, "unseal")??)
}

/// Opens the master key of a data directory and checks that it belongs to it. `provided` is the
/// secret, if it was typed or read already. Slow: do not call it from an async task.
///
/// # Errors
/// [`MasterKeyError`]; for a wrong secret, the text says what to do.
pub fn open_master_key(
    config: &UnsealConfig,
    folder: &NodeDir,
    provided: Option<&Secret>,
) -> Result<MasterKey, MasterKeyError> {
    folder.finish_resealing()?;
    let master = open_with_method(config, &folder.seal_config()?, provided)?;
    folder.check_master_key(&master, config.method())?;
    Ok(master)
}

/// The key to which the configured method leads. Changes no file.
pub(crate) fn open_with_method(
    config: &UnsealConfig,
    sealing: &SealConfig,
    provided: Option<&Secret>,
) -> Result<MasterKey, MasterKeyError> {
    derive_master_key(config, sealing, provided)?.ok_or_else(|| {
        let (configured, found) = (config.method(), sealing.by());
        let text = format!(
            "unseal.by is {configured:?}, but this data directory is sealed by {found:?}: restore the \
             old [unseal] section and start the node, then change it and run conclave cluster keys rewrap"
        );
        Failure::new(Exit::Configuration, text).into()
    })
}

/// As [`open_master_key`], with recovery shares instead of the configured method.
pub(crate) fn open_with_shares(
    folder: &NodeDir,
    shares: &RecoveryKey,
) -> Result<MasterKey, Failure> {
    folder.finish_resealing()?;
    let master = recover_master_key(&folder.seal_config()?, shares)?;
    folder.check_master_key(&master, "shares")?;
    Ok(master)
}
