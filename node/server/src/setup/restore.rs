//! `conclave backup restore`: creates the first node of a new cluster from a backup. Everything is
//! restored except the members: ids, node keys and seeds of the old cluster are not valid here.

use std::path::PathBuf;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::model::cluster::SettingValues;
use conclave_domain::model::cluster_ca::CLUSTER_CERT;
use conclave_domain::model::command::Command;
use conclave_domain::model::keys::KeyCommand;
use conclave_operations::settings::Source;
use conclave_raft::{NodeKey, reinitialize as refound_disk};
use conclave_storage::seal::{Cipher, Keyring, MasterKey, RootKey, Secret};
use conclave_storage::{Datadir, FailPoints, LogStore, StateStore};
use serde::Serialize;

use super::reinitialize::{ensure_certificate_can_be_issued, new_cluster_id, reinitialize_cluster};
use crate::audit::events::ClusterAuditEvent;
use crate::backup::{self, BackupInfo, OpenBackup};
use crate::cluster_ca::repair::ClientTrust;
use crate::cluster_ca::{CertificateError, CertificateWithKey, issuer, plan};
use crate::config::{Config, UnsealConfig, find_setting};
use crate::data_dir::owner::become_node_user;
use crate::data_dir::{NodeDir, NodeFile};
use crate::membership::members::voter_info;
use crate::membership::rehearsal_id::{is_rehearsal, marked_if};
use crate::membership::seed::SeedRole;
use crate::unseal::sealing::create_master_key_for_shares;
use crate::unseal::{self, SealConfig};

/// The result of `restore`.
#[derive(Debug, Serialize)]
pub struct Restored {
    /// The new cluster.
    pub cluster_id: String,
    /// Whether it is a rehearsal.
    pub rehearsal: bool,
    /// This node's id in it.
    pub node_id: u64,
    /// Its name.
    pub name: String,
    /// PEM file with the roots that clients must trust.
    pub root_certificate: PathBuf,
    /// What has changed for clients.
    #[serde(flatten)]
    pub trust: ClientTrust,
    /// The ID of the recovery shares that it has kept.
    pub recovery_set: Option<String>,
    /// The stored settings that describe the surroundings of the old cluster, such as its load balancers.
    pub inherited_settings: SettingValues,
    /// The backup it was created from.
    pub backup: BackupInfo,
}

/// What the operator has decided about the new cluster.
#[derive(Debug, Clone, Copy)]
pub struct Choices {
    /// Whether it is a rehearsal. The backup of a rehearsal becomes one anyway.
    pub rehearsal: bool,
    /// Whether it keeps the backup's recovery shares, which would then open its disks and backups.
    pub keeps_shares: bool,
}

/// Refuses a directory that already contains a node.
///
/// # Errors
/// The text says what to do.
pub fn ensure_not_set_up(config: &Config) -> Result<(), Failure> {
    let data = &config.node.data;
    if !NodeDir::new(data).is_set_up() {
        return Ok(());
    }
    let text = format!(
        "{} already contains a node, but restoring requires an empty directory: move the \
         existing directory, or change node.data",
        data.display()
    );
    Err(Failure::new(Exit::Configuration, text))
}

/// Restores a backup into the configured, empty data directory as the first node of a new cluster.
/// `secret` is the new node's own secret, if
/// it was read already. `read` is called with the number of bytes read.
///
/// # Errors
/// When the directory is not empty, the backup cannot be opened or is damaged, or a step fails. An
/// interrupted restore can be started again with the same command.
pub async fn restore(
    config: &Config,
    backup: OpenBackup,
    secret: Option<Secret>,
    choices: Choices,
    read: impl FnMut(&BackupInfo, usize),
) -> Result<Restored, Failure> {
    let data = &config.node.data;
    let folder = NodeDir::new(data);
    ensure_not_set_up(config)?;
    let secret = become_node_user(config, secret)?;
    folder.begin_setup()?;
    let datadir = Datadir::open(data, FailPoints::new()).context(Exit::Fault, "data directory")?;
    let (master, mut sealing) = match (&config.unseal, &backup.shares) {
        (UnsealConfig::Shares, Some(shares)) => create_master_key_for_shares(shares)?,
        _ => unseal::create_master_key(config, secret).await?,
    };
    if let Some(earlier) = &backup.sealing {
        sealing = sealing.succeeding(earlier);
        if let Some(set) = earlier.recovery_set().filter(|_| choices.keeps_shares) {
            sealing = sealing.covered_by(&set, &master)?;
        }
    }
    let rehearsal = choices.rehearsal || is_rehearsal(&backup.info.cluster_id);
    let cluster_id = marked_if(rehearsal, new_cluster_id()?);
    let described = backup.info.clone();
    // It reads and writes the whole state.
    let (node_id, inherited_settings) = tokio::task::block_in_place(|| {
        install_backup(config, &folder, &datadir, (&master, &sealing), backup, read)
    })?;
    let name = config.node.name.clone();
    let node =
        NodeFile::new(cluster_id.clone(), node_id, name.clone(), SeedRole::Voter, Vec::new());
    let event = ClusterAuditEvent {
        operation: "restore",
        subject: vec![
            ("cluster", cluster_id.clone()),
            ("from-cluster", described.cluster_id.clone()),
            ("index", described.index.to_string()),
        ],
        client_ip: String::new(),
        message: format!(
            "the operator restored cluster {cluster_id} from a backup of cluster {} as of index \
             {}, created on {} at {}",
            described.cluster_id, described.index, described.node, described.made_at
        ),
        error: None,
    };
    let kept_set = described.recovery_set.clone().filter(|_| choices.keeps_shares);
    let discard = (kept_set != described.recovery_set)
        .then_some(Command::Keys(KeyCommand::RemoveRecoverySet));
    let trust =
        reinitialize_cluster(config, &folder, &datadir, &master, &node, discard, event).await?;
    folder.write_node(&node)?;
    let root_certificate = folder.root_certificate();
    Ok(Restored {
        cluster_id,
        rehearsal,
        node_id,
        name,
        root_certificate,
        trust,
        recovery_set: kept_set,
        inherited_settings,
        backup: described,
    })
}

/// Fills the data directory with the state, keys and certificates of a backup; returns the node's
/// id and the [inherited settings](Restored::inherited_settings).
fn install_backup(
    config: &Config,
    folder: &NodeDir,
    datadir: &Datadir,
    sealed: (&MasterKey, &SealConfig),
    backup: OpenBackup,
    mut read: impl FnMut(&BackupInfo, usize),
) -> Result<(u64, SettingValues), Failure> {
    let OpenBackup { path, info: description, mut reader, .. } = backup;
    let state = StateStore::open(datadir).context(Exit::Fault, "storage")?;
    let installed = reader.install(&state, |bytes| read(&description, bytes));
    installed.map_err(|error| backup::backup_failure(&path, &error))?;
    state.read(|view| ensure_certificate_can_be_issued(config, view.state))?;
    let root_key = &reader.contents().root_key;
    let (node_key, pkcs8) = NodeKey::generate().context(Exit::Fault, "node key")?;
    let (roots_pem, presented) = certificates_in_backup(&state, root_key)?;
    folder.write_keys(sealed, pkcs8, root_key, &roots_pem, &presented)?;
    let (log, _) = LogStore::open(datadir).context(Exit::Fault, "storage")?;
    let stored = state.read(|view| view.state.cluster_settings().map(|it| it.stored.clone()));
    let mut inherited = stored.unwrap_or_default();
    let effective = config.with_cluster(&inherited, &[]);
    inherited.retain(|key, _| {
        find_setting(key).is_some_and(|setting| !setting.must_agree())
            && effective.as_ref().is_some_and(|it| it.source_of(key) == Source::Stored)
    });
    let node_id = refound_disk(&log, &state, None, voter_info(config, node_key.public_key()));
    Ok((node_id.context(Exit::Fault, "storage")?, inherited))
}

/// The roots, and a certificate for the node until it has one of the new cluster. No other node
/// sees it.
fn certificates_in_backup(
    state: &StateStore,
    root_key: &RootKey,
) -> Result<(String, CertificateWithKey), Failure> {
    let keyring = state.read(|view| view.state.keyring().cloned());
    let keyring = keyring.ok_or_else(|| Failure::new(Exit::Fault, "the backup has no keyring"))?;
    let keyring = Keyring::unwrap(&keyring, root_key).context(Exit::Fault, "keyring")?;
    let cipher = Cipher::new(root_key, &keyring);
    let found: Result<_, CertificateError> = state.read(|view| {
        let (key, record) = view.state.newest_certificate(CLUSTER_CERT).ok_or_else(|| {
            CertificateError::Refused(format!("the backup has no certificate {CLUSTER_CERT}"))
        })?;
        Ok((plan::roots_pem(view.state), issuer::open(&cipher, key, &record.certificate)?))
    });
    found.context(Exit::Fault, "certificates in the backup")
}
