//! What the backup commands learn from the node of their configuration file, if it is running.

use conclave_common::exit::{Context, Exit, Failure};
use conclave_operations::settings::Source;
use conclave_operations::{ExportBackupKey, ListSettings};
use conclave_server::admin::client as admin;
use conclave_server::config::Config;
use conclave_storage::seal::MasterKey;
use tokio::runtime::Handle;
use tokio::task::block_in_place;

/// The configuration with the cluster's backup store, unless the file has one.
pub(super) async fn with_stored_backup_store(config: Config) -> Config {
    if config.backup.is_some() {
        return config;
    }
    let Ok(list) = admin::send(&config.node.data, &ListSettings {}).await else { return config };
    let stored = list.settings.into_iter();
    let stored =
        stored.filter(|one| one.source == Source::Stored && one.key.starts_with("backup."));
    // A string or a number is the same in TOML and in JSON.
    config.with_cluster(&stored.map(|one| (one.key, one.value)).collect(), &[]).unwrap_or(config)
}

/// The cluster's own backup key.
pub(super) fn cluster_backup_key(config: &Config) -> Result<MasterKey, Failure> {
    let request = admin::send(&config.node.data, &ExportBackupKey {});
    let exported = block_in_place(|| Handle::current().block_on(request))?;
    MasterKey::from_text(exported.key.expose().as_bytes(), "the key")
        .context(Exit::Fault, "backup key")
}
