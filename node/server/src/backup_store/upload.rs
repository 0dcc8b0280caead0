//! Creates one backup in the store: uploads it, reads it back, and only then deletes older ones.

use std::fs;
use std::io;
use std::sync::{Mutex, PoisonError};

use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::Retention;
use conclave_domain::model::recovery_set::RecoverySet;
use conclave_domain::types::time::Timestamp;
use conclave_operations::results::NewBackup;
use conclave_storage::backup::BackupWriter;
use conclave_storage::seal::MasterKey;

use super::catalog::{Catalog, Condition, awaits_verification};
use super::directory::{ensure_space, ensure_store_space};
use super::key::key_of;
use super::mount::ensure_mounted;
use super::name::{BackupName, DATA, timeline_of};
use super::retention::{expired, prune};
use super::verify::verify;
use crate::audit::events::{self, ClusterAuditEvent};
use crate::backup::{self, BackupInfo, BackupKey, Blocks, backup_failure};
use crate::config::{BackupConfig, NodeConfig};
use crate::running_node::RunningNode;
use crate::running_node::settings::SettingsView;

/// The subdirectory of the data directory in which a backup is unpacked, by one thread at a time.
static SCRATCH: Mutex<&str> = Mutex::new("backup-check");

/// How many earlier backups are verified after each new one, which must not be delayed for long.
const EARLIER_BACKUPS_PER_RUN: usize = 3;

/// The name of the job that keeps the schedule.
pub(crate) const BACKUP_JOB: &str = "backups";

/// A new backup in the store.
pub(crate) struct Uploaded {
    name: BackupName,
    info: BackupInfo,
    is_verified: bool,
    warning: Option<String>,
}

impl From<Uploaded> for NewBackup {
    fn from(Uploaded { name, info, is_verified, warning }: Uploaded) -> Self {
        Self { name: name.object(DATA), backup: info, verified: Some(is_verified), warning }
    }
}

impl Uploaded {
    /// Its time, whether it is verified, and its warning.
    pub(crate) fn into_progress(self) -> (Timestamp, bool, Option<String>) {
        (self.name.at, self.is_verified, self.warning)
    }
}

/// The newest backups in a store.
pub(crate) struct Newest {
    pub(crate) stored_at: Option<Timestamp>,
    pub(crate) verified_at: Option<Timestamp>,
    /// The newest one needs another key than the configured one, or is unverified.
    pub(crate) warning: Option<String>,
}

pub(crate) async fn inspect_newest(
    node: &RunningNode,
    config: &BackupConfig,
) -> Result<Newest, Failure> {
    let key = key_of(node, config).await?.id();
    let shares = node.core.state.read(|view| view.state.recovery_set().map(RecoverySet::id));
    let (config, cluster) = (config.clone(), node.identity.cluster_id.clone());
    let (timeline, control) = (timeline_of(node), node.core.control.clone());
    let data = node.config().node.data.clone();
    let inspect = move || {
        let catalog = Catalog::open(&config.store)?;
        ensure_mounted(&config.store, &data).map_err(|error| catalog.failure("use", &error))?;
        let all = catalog.usable_of(&cluster, &timeline, control.clock().last_agreed_time())?;
        let (newest, objects) = (all.last(), catalog.objects()?);
        let verified = all.iter().rfind(|name| !awaits_verification(name, &objects));
        let info = newest.and_then(|name| catalog.describe(name));
        // After a new root key or new shares, the operator needs a backup that they open.
        let is_outdated = config.key_file.is_none()
            && info.as_ref().is_some_and(|it| {
                it.has_cluster_key && (&it.master_key, &it.recovery_set) != (&key, &shares)
            });
        let used = info.map(|info| info.master_key).filter(|_| config.key_file.is_some());
        let warning = used.filter(|used| *used != key).map(|used| {
            format!("the newest backup requires key {used}, but backup.key_file contains key {key}")
        });
        let warning = warning.or_else(|| {
            let name = newest.filter(|_| newest != verified)?;
            Some(unverified_warning(&catalog.why_unverified(name)))
        });
        let [stored_at, verified_at] = [newest, verified].map(|name| Some(name?.at));
        Ok(Newest { stored_at: stored_at.filter(|_| !is_outdated), verified_at, warning })
    };
    node.core.control.blocking(inspect).await
}

fn unverified_warning(obstacle: &str) -> String {
    format!("the newest backup is unverified, so no old backups were deleted: {obstacle}")
}

pub(crate) async fn record_failure(node: &RunningNode, config: &BackupConfig, failure: &Failure) {
    tracing::warn!(%failure, "backup.failed");
    let event = ClusterAuditEvent {
        operation: "backup",
        subject: vec![("store", config.store.to_string())],
        client_ip: String::new(),
        message: format!("{} could not complete a backup", node.identity.name),
        error: Some(failure.message.clone()),
    };
    events::record(&node.core.control, event).await;
}

pub(crate) async fn back_up(
    node: &RunningNode,
    config: &BackupConfig,
) -> Result<Uploaded, Failure> {
    let (control, key) = (&node.core.control, key_of(node, config).await?);
    let timeline = timeline_of(node);
    let (at, mut info, writer) = backup::begin(node, &key).await?;
    info.has_cluster_key = config.key_file.is_none();
    if info.has_cluster_key && info.recovery_set.is_none() {
        return Err(Failure::new(Exit::Configuration, super::key::NEEDS_SHARES));
    }
    if timeline_of(node) != timeline {
        return Err(Failure::new(
            Exit::Unavailable,
            "a site was promoted during the backup; try again",
        ));
    }
    let name = BackupName { at, index: info.index, cluster: info.cluster_id.clone(), timeline };
    let (config, retention) = (config.clone(), retention_of(node, config).await);
    let lost = conclave_storage::audit::count_records(&node.core.state.lost_audit_records());
    let retention = match info.missing_audit_records.filter(|count| *count > lost) {
        None => retention,
        Some(count) => Err(Failure::new(
            Exit::Unavailable,
            format!("the new backup lacks {count} audit records, which older ones may have"),
        )),
    };
    let node = node.config().node.clone();
    let upload = move || {
        let catalog = Catalog::open(&config.store)?;
        Upload { catalog, config, node, key, name, info }.run(writer, retention)
    };
    control.blocking(upload).await
}

/// The configuration with the limits that keep the most among the members that share the store, and the time; `None`
/// while these limits are unknown.
async fn retention_of(
    node: &RunningNode,
    config: &BackupConfig,
) -> Result<Option<(BackupConfig, Retention)>, Failure> {
    let control = &node.core.control;
    let time = control.clock().retention().await?;
    let view = SettingsView::of(node, control).with_reports(node, control).await;
    let limits =
        view.for_deletion(node, control, "backup")?.and_then(|shared| shared.backup.clone());
    Ok(limits.filter(|limits| limits.store == config.store).map(|limits| (limits, time)))
}

/// How many backups the next one would delete with these limits.
pub(crate) async fn count_expired(
    node: &RunningNode,
    config: BackupConfig,
) -> Result<usize, Failure> {
    let (cluster, timeline) = (node.identity.cluster_id.clone(), timeline_of(node));
    let time = node.core.control.clock().retention().await?;
    let key = key_of(node, &config).await?.id();
    let count = move || {
        let catalog = Catalog::open(&config.store)?;
        let Some(newest) = catalog.usable_of(&cluster, &timeline, time.now)?.pop() else {
            return Ok(0);
        };
        // The unverified ones will probably count soon.
        let counted = [Condition::Readable, Condition::Unknown];
        Ok(expired(&catalog, &config, &newest, &key, &time, &counted)?.len())
    };
    node.core.control.blocking(count).await
}

struct Upload {
    catalog: Catalog,
    config: BackupConfig,
    node: NodeConfig,
    key: MasterKey,
    name: BackupName,
    info: BackupInfo,
}

impl Upload {
    fn run(
        self,
        writer: BackupWriter,
        retention: Result<Option<(BackupConfig, Retention)>, Failure>,
    ) -> Result<Uploaded, Failure> {
        let (catalog, name) = (&self.catalog, &self.name);
        self.write(writer).map_err(|error| catalog.failure("write to", &error))?;
        // If this deletion fails too, retention removes the object after a day.
        let obstacle =
            self.verify().inspect_err(|_| drop(catalog.store.delete(&name.object(DATA))))?;
        catalog.publish(name, &self.info, obstacle.as_deref())?;
        if let Some(obstacle) = obstacle {
            tracing::warn!(%name, bytes = self.info.bytes, obstacle, "backup.unverified");
            let warning = Some(unverified_warning(&obstacle));
            return Ok(Uploaded { name: self.name, info: self.info, is_verified: false, warning });
        }
        let earlier = self.verify_earlier();
        let pruned =
            retention.context(Exit::Unavailable, "no old backups were deleted").and_then(|known| {
                known.map_or(Ok(()), |(limits, time)| {
                    prune(catalog, &limits, name, &self.key.id(), &time)
                })
            });
        let warning = earlier.and(pruned).err().map(|failure| failure.message);
        tracing::info!(%name, bytes = self.info.bytes, warning, "backup.verified");
        Ok(Uploaded { name: self.name, info: self.info, is_verified: true, warning })
    }

    fn write(&self, writer: BackupWriter) -> io::Result<()> {
        ensure_store_space(&self.config.store, self.info.bytes, &self.node)?;
        let mut content = Blocks::new(writer);
        self.catalog.store.put(&self.name.object(DATA), self.info.bytes, &mut content)
    }

    /// Returns the obstacle if there was no place to unpack the backup. That is no reason to discard it, because this
    /// node has verified the tables of the snapshot, and the hashes prove that the backup has the same ones.
    fn verify(&self) -> Result<Option<String>, Failure> {
        let Unpacked::Skipped(error) = self.unpack(&self.name, &self.info)? else {
            return Ok(None);
        };
        let mut backup = self.catalog.open_backup(&self.name, BackupKey::Master(&self.key))?;
        backup.reader.verify(drop).map_err(|error| backup_failure(&backup.path, &error))?;
        Ok(Some(format!(
            "member {} cannot unpack it in its data directory: {error}",
            self.info.node
        )))
    }

    /// Verifies the newest backups whose condition is unknown, and returns the first failure.
    fn verify_earlier(&self) -> Result<(), Failure> {
        let (catalog, mut result, mut left) = (&self.catalog, Ok(()), EARLIER_BACKUPS_PER_RUN);
        for (name, condition) in catalog.series(&self.name, &self.key.id())?.iter().rev() {
            if *condition != Condition::Unknown || left == 0 {
                continue;
            }
            let Some(info) = catalog.describe(name) else { continue };
            let outcome = match self.unpack(name, &info) {
                Ok(Unpacked::Skipped(_)) => continue,
                Ok(Unpacked::Readable) => {
                    left -= 1;
                    catalog.mark_verified(name)
                }
                Err(failure) if self.is_damage(name, &info, &failure) => {
                    left -= 1;
                    tracing::warn!(%name, %failure, "backup.damaged");
                    catalog.mark_damaged(name, &failure).and(Err(failure))
                }
                Err(failure) => {
                    // If the whole store is down, each further backup would only add its timeouts.
                    catalog.objects()?;
                    Err(failure).context(Exit::Unavailable, format!("cannot verify {name}"))
                }
            };
            result = result.and(outcome);
        }
        result
    }

    fn is_damage(&self, name: &BackupName, info: &BackupInfo, failure: &Failure) -> bool {
        failure.exit == Exit::Failed
            || failure.exit == Exit::Configuration
                && self.catalog.has_damaged_header(name, info, &self.key)
    }

    fn unpack(&self, name: &BackupName, info: &BackupInfo) -> Result<Unpacked, Failure> {
        let data = &self.node.data;
        let reserved = SCRATCH.lock().unwrap_or_else(PoisonError::into_inner);
        let scratch = data.join(*reserved);
        // A crash may have left an earlier copy.
        fs::remove_dir_all(&scratch).ok();
        // The snapshot and the database that is created from it exist at the same time.
        let needed = info.bytes.saturating_mul(2);
        let space = ensure_space(data, needed, data, self.node.disk_reserve);
        if let Err(error) = space.and_then(|()| fs::create_dir_all(&scratch)) {
            return Ok(Unpacked::Skipped(error));
        }
        verify(self.catalog.open_backup(name, BackupKey::Master(&self.key))?, &scratch, |_, _| ())?;
        Ok(Unpacked::Readable)
    }
}

enum Unpacked {
    Readable,
    Skipped(io::Error),
}
