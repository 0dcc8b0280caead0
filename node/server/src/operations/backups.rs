//! The operations that create and list backups.

use conclave_common::exit::{Exit, Failure};
use conclave_domain::types::digest::hex;
use conclave_operations::results::{BackupList, ExportedBackupKey};
use conclave_operations::{ExportBackupKey, ListBackups, PrivateText, StoreBackup, StreamBackup};

use super::call::{Call, Outcome, Perform};
use crate::backup;
use crate::backup_store::{BACKUP_JOB, Catalog, back_up, cluster_key};
use crate::config::BackupConfig;
use crate::running_node::RunningNode;

impl Perform for StreamBackup {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        // A node without contact to the others still returns what it has, and says so.
        let is_current = call.node.core.raft.read_barrier().await.is_ok();
        let (_, info, writer) = backup::prepare(call.node, None, is_current).await?;
        call.describe(format!("created a backup of the cluster as of index {}", info.index));
        call.note("index", info.index.to_string());
        // A backup contains every secret.
        call.record_first().await?;
        tracing::info!(index = info.index, bytes = info.bytes, "backup.begun");
        call.backup = Some(writer);
        Ok(info)
    }
}

impl Perform for StoreBackup {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let config = configured(call.node)?;
        call.note("store", config.store.to_string());
        let uploaded = back_up(call.node, &config).await;
        // So that the status does not lag behind the store.
        call.node.core.control.wake(|name| name == BACKUP_JOB);
        Ok(uploaded?.into())
    }
}

impl Perform for ExportBackupKey {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let key = cluster_key(call.node)?;
        call.note("key", key.id());
        call.record_first().await?;
        Ok(ExportedBackupKey { key: PrivateText::new(hex(key.to_secret().expose_secret())) })
    }
}

impl Perform for ListBackups {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let store = configured(call.node)?.store;
        let list = move || {
            Ok(BackupList { backups: Catalog::open(&store)?.list()?, store: store.to_string() })
        };
        let mut list = call.node.core.control.blocking(list).await?;
        if call.only_account().is_some() {
            // Other clusters may share the store.
            let cluster = &call.node.identity.cluster_id;
            list.backups.retain(|stored| {
                stored.backup.as_ref().is_some_and(|info| info.cluster_id == *cluster)
            });
            list.store = format!("the store of {}", call.node.identity.name);
        }
        Ok(list)
    }
}

fn configured(node: &RunningNode) -> Result<BackupConfig, Failure> {
    // The store refuses too, but only after a snapshot has been taken for it.
    conclave_outbound::rehearsal::ensure_inactive("backup stores")
        .map_err(|blocked| Failure::new(Exit::Refused, blocked))?;
    node.config().backup.clone().ok_or_else(|| {
        let name = &node.identity.name;
        let text = format!(
            "{name} has no backup store; run `conclave cluster config set backup.to STORE`"
        );
        Failure::new(Exit::Configuration, text)
    })
}
