//! Lists and opens the backups in a store, and records their condition. No object is ever replaced.

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::path::Path;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::types::time::Timestamp;
use conclave_operations::results::StoredBackup;
use conclave_storage::backup::{BackupError, BackupReader};
use conclave_storage::seal::MasterKey;
use serde::{Deserialize, Serialize};

use super::bucket::BucketStore;
use super::directory::DirectoryStore;
use super::name::{BackupName, DAMAGED, DATA, MANIFEST, UNVERIFIED, VERIFIED};
use super::selection::{Selection, previous};
use super::store::Store;
use crate::backup::{BackupInfo, BackupKey, OpenBackup};
use crate::config::StoreConfig;

const MANIFEST_BYTES_MAX: u64 = 64 << 10;
const NOTE_BYTES_MAX: u64 = 1 << 10;

/// The contents of a backup's `.json` file.
#[derive(Serialize, Deserialize)]
struct Description {
    #[serde(flatten)]
    info: BackupInfo,
    #[serde(default)]
    contents_verified: bool,
}

impl Description {
    fn condition(&self, name: &BackupName, objects: &BTreeSet<String>) -> Condition {
        if objects.contains(&name.object(DAMAGED)) {
            Condition::Damaged
        } else if self.contents_verified || objects.contains(&name.object(VERIFIED)) {
            Condition::Readable
        } else {
            Condition::Unknown
        }
    }
}

/// What is known about the data in a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Condition {
    Readable,
    /// It equals its source, but was not unpacked. Releases before 0.3.0 never did that.
    Unknown,
    Damaged,
}

/// The backups in a store. All methods block.
pub struct Catalog {
    pub(super) store: Box<dyn Store>,
    location: String,
}

impl Catalog {
    /// Reads the credentials of the store, if it has any.
    ///
    /// # Errors
    /// When they cannot be read.
    pub fn open(config: &StoreConfig) -> Result<Self, Failure> {
        conclave_outbound::rehearsal::ensure_inactive("backup stores")
            .map_err(|blocked| Failure::new(Exit::Refused, blocked))?;
        let location = format!("backup store {config}");
        let store: Box<dyn Store> = match config {
            StoreConfig::Directory(path) => Box::new(DirectoryStore(path.clone())),
            StoreConfig::Bucket(bucket) => {
                Box::new(BucketStore::new(bucket).context(Exit::Configuration, &location)?)
            }
        };
        Ok(Self { store, location })
    }

    /// The backups of all clusters that are not known to be damaged, oldest first.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn list(&self) -> Result<Vec<StoredBackup>, Failure> {
        let objects = self.objects()?;
        let describe = |name: &BackupName| {
            let found = self.description(name);
            let condition = found.as_ref().map(|found| found.condition(name, &objects));
            StoredBackup {
                name: name.object(DATA),
                timeline: Some(name.timeline.clone()),
                verified: Some(condition == Some(Condition::Readable)),
                backup: found.map(|found| found.info),
            }
        };
        Ok(usable(&objects).iter().map(describe).collect())
    }

    /// Opens the newest backup that the selection allows.
    ///
    /// # Errors
    /// When there is none, the choice is ambiguous, the backup is damaged, or the key does not match.
    pub fn open_newest(
        &self,
        selection: &Selection,
        key: BackupKey<'_>,
    ) -> Result<OpenBackup, Failure> {
        // A backup that has lost its data is damaged, and must not be passed over.
        let objects = self.objects()?;
        let all: Vec<_> =
            objects.iter().filter_map(|one| BackupName::parse(one, MANIFEST)).collect();
        let newest = selection.newest(&all, &self.location)?;
        let object = newest.object(DATA);
        let opened = if objects.contains(&object) {
            self.open_backup(newest, key)
        } else {
            let text =
                format!("{} has the description of {object}, but not that file", self.location);
            Err(Failure::new(Exit::Failed, text))
        };
        opened.map_err(|failure| {
            if ![Exit::Failed, Exit::Configuration].contains(&failure.exit) {
                return failure;
            }
            // A damaged header looks like a wrong key, or like a file that is not a backup.
            match (self.describe(newest).filter(|_| failure.exit == Exit::Configuration), key) {
                (Some(info), BackupKey::Master(key)) if info.master_key != key.id() => {
                    let text = format!(
                        "{object} was encrypted with the backup key {}, but the given key is {}; \
                         specify the right one with --backup-key-file, or use --share",
                        info.master_key,
                        key.id()
                    );
                    Failure::new(Exit::Configuration, text)
                }
                _ => self.suggest_previous(Path::new(&object), failure),
            }
        })
    }

    /// Adds the name of the previous backup to the failure of the one with this [`OpenBackup::path`].
    pub fn suggest_previous(&self, path: &Path, failure: Failure) -> Failure {
        let name = BackupName::parse(&path.to_string_lossy(), DATA);
        let (Some(name), Ok(objects)) = (name, self.objects()) else { return failure };
        let advice = match previous(&usable(&objects), &name) {
            Some(previous) => format!(
                "If this backup is damaged, select the previous one with --name {}",
                previous.object(DATA)
            ),
            None => "Its timeline has no earlier backup; see `conclave backup list`.".to_owned(),
        };
        Failure::with_text(failure.exit, &Text::lines(failure.message.lines()).then(advice))
    }

    pub(super) fn open_backup(
        &self,
        name: &BackupName,
        key: BackupKey<'_>,
    ) -> Result<OpenBackup, Failure> {
        let object = name.object(DATA);
        let input = self.store.get(&object).map_err(|error| self.failure("read", &error))?;
        let backup = OpenBackup::new(object.clone().into(), input, key)?;
        // The name is not authenticated, so an old backup could be passed off as a new one.
        let found = (&backup.info.cluster_id, backup.reader.header().made_at, backup.info.index);
        if found != (&name.cluster, name.at, name.index) {
            return Err(Failure::new(
                Exit::Failed,
                format!("{object} contains a different backup than its name indicates"),
            ));
        }
        Ok(backup)
    }

    /// Whether a backup's header contradicts its description, which names this key. Without a description, such damage
    /// looks like another kind of file, another key or a later format.
    pub(super) fn has_damaged_header(
        &self,
        name: &BackupName,
        info: &BackupInfo,
        key: &MasterKey,
    ) -> bool {
        let Ok(input) = self.store.get(&name.object(DATA)) else { return false };
        match BackupReader::open(io::BufReader::new(input), key) {
            Err(BackupError::NotABackup | BackupError::WrongMasterKey { .. }) => true,
            Err(BackupError::TooNew { .. }) => {
                release(&info.program) <= release(env!("CARGO_PKG_VERSION"))
            }
            _ => false,
        }
    }

    /// The complete backups up to `newest` with its timeline and this key, oldest first. The verified backups with the
    /// cluster's own keys belong together, because the same shares or their successors open them.
    pub(super) fn series(
        &self,
        newest: &BackupName,
        key_id: &str,
    ) -> Result<Vec<(BackupName, Condition)>, Failure> {
        let objects = self.objects()?;
        let names = complete(&objects).into_iter().filter(|name| {
            (&name.cluster, &name.timeline) == (&newest.cluster, &newest.timeline)
                && name.at <= newest.at
        });
        let has_cluster_key = self
            .describe(newest)
            .is_some_and(|info| info.has_cluster_key && info.master_key == key_id);
        let described = names.filter_map(|name| {
            let Some(found) = self.description(&name) else {
                tracing::warn!(%name, "backup.unreadable: retention skips a backup whose description cannot be read");
                return None;
            };
            let condition = found.condition(&name, &objects);
            let has_earlier_key =
                has_cluster_key && found.info.has_cluster_key && condition == Condition::Readable;
            (found.info.master_key == key_id || has_earlier_key).then_some((name, condition))
        });
        Ok(described.collect())
    }

    /// Backups from the future are ignored, so that a wrong clock can neither stop nor displace later ones.
    pub(super) fn usable_of(
        &self,
        cluster: &str,
        timeline: &str,
        now: Timestamp,
    ) -> Result<Vec<BackupName>, Failure> {
        Ok(usable(&self.objects()?)
            .into_iter()
            .filter(|name| name.cluster == cluster && name.timeline == timeline && name.at <= now)
            .collect())
    }

    pub(super) fn objects(&self) -> Result<BTreeSet<String>, Failure> {
        self.store.list().map(BTreeSet::from_iter).map_err(|error| self.failure("list", &error))
    }

    pub(super) fn describe(&self, name: &BackupName) -> Option<BackupInfo> {
        self.description(name).map(|description| description.info)
    }

    fn description(&self, name: &BackupName) -> Option<Description> {
        let manifest = self.store.get(&name.object(MANIFEST)).ok()?;
        serde_json::from_reader(io::BufReader::new(manifest.take(MANIFEST_BYTES_MAX))).ok()
    }

    /// Why a backup could not be unpacked when it was created.
    pub(super) fn why_unverified(&self, name: &BackupName) -> String {
        let note = self.store.get(&name.object(UNVERIFIED));
        note.and_then(|note| io::read_to_string(note.take(NOTE_BYTES_MAX)))
            .unwrap_or_else(|error| self.failure("read", &error).message)
    }

    /// Makes a new backup available. `obstacle` says why its contents were not read.
    pub(super) fn publish(
        &self,
        name: &BackupName,
        info: &BackupInfo,
        obstacle: Option<&str>,
    ) -> Result<(), Failure> {
        if let Some(obstacle) = obstacle {
            self.put(&name.object(UNVERIFIED), obstacle.as_bytes())?;
        }
        let description = Description { info: info.clone(), contents_verified: obstacle.is_none() };
        let json =
            serde_json::to_vec_pretty(&description).context(Exit::Failed, "backup description")?;
        self.put(&name.object(MANIFEST), &json)
    }

    pub(super) fn mark_verified(&self, name: &BackupName) -> Result<(), Failure> {
        self.put(&name.object(VERIFIED), b"The contents of this backup have been verified.\n")
    }

    /// The backup stays, because the fault may have been in the download or on this node's disk.
    pub(super) fn mark_damaged(&self, name: &BackupName, why: &Failure) -> Result<(), Failure> {
        self.put(&name.object(DAMAGED), format!("{why}\n").as_bytes())
    }

    fn put(&self, object: &str, mut content: &[u8]) -> Result<(), Failure> {
        let stored = self.store.put(object, content.len() as u64, &mut content);
        stored.map_err(|error| self.failure("write to", &error))
    }

    pub(super) fn failure(&self, action: &str, error: &io::Error) -> Failure {
        Failure::new(Exit::Unavailable, format!("cannot {action} {}: {error}", self.location))
    }
}

/// Whether a backup could not be unpacked when it was created, and has not been verified since.
pub(super) fn awaits_verification(name: &BackupName, objects: &BTreeSet<String>) -> bool {
    objects.contains(&name.object(UNVERIFIED)) && !objects.contains(&name.object(VERIFIED))
}

fn release(version: &str) -> Vec<u32> {
    version.split(['.', '-']).map_while(|number| number.parse().ok()).collect()
}

/// The complete backups that are not known to be damaged, oldest first.
fn usable(objects: &BTreeSet<String>) -> Vec<BackupName> {
    let mut names = complete(objects);
    names.retain(|name| !objects.contains(&name.object(DAMAGED)));
    names
}

/// The backups that have both their data and their description, oldest first.
fn complete(objects: &BTreeSet<String>) -> Vec<BackupName> {
    let names = objects.iter().filter_map(|object| BackupName::parse(object, MANIFEST));
    let mut names: Vec<_> = names.filter(|name| objects.contains(&name.object(DATA))).collect();
    names.sort();
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newest_backup_without_its_data_is_not_passed_over() {
        let dir = tempfile::tempdir().unwrap();
        let [older, newest] = [1, 2].map(|index| BackupName {
            at: Timestamp(0),
            index,
            cluster: "ab".repeat(16),
            timeline: "ab".repeat(4),
        });
        for object in [older.object(DATA), older.object(MANIFEST), newest.object(MANIFEST)] {
            std::fs::write(dir.path().join(object), "").unwrap();
        }
        let catalog = Catalog::open(&StoreConfig::Directory(dir.path().to_owned())).unwrap();
        let key = MasterKey::create(&dir.path().join("key")).unwrap();
        let key = BackupKey::Master(&key);
        let opened = catalog.open_newest(&Selection::default(), key);
        let failure = opened.err().unwrap();
        assert_eq!(failure.exit, Exit::Failed);
        assert!([older, newest].iter().all(|name| failure.message.contains(&name.object(DATA))));
    }
}
