//! Finds out what is damaged after an [alarm](crate::datadir::damage), and sets it aside. The stores must not be open.
//!
//! The state and the snapshot can be derived again, but the log holds the node's vote and what it has acknowledged. A
//! repair therefore never changes the log, and is impossible if the log is damaged.
//!
//! | Damaged | The state is derived from |
//! |---|---|
//! | snapshot | itself |
//! | state | the snapshot and the log |
//! | both | a peer's snapshot and the log; or the log alone, if it has every entry |
//!
//! Nothing is moved until its replacement is on the disk, and the finding is removed last, so a crash repeats the repair.

use std::path::Path;

use crate::datadir::Datadir;
use crate::datadir::damage::is_damage;
use crate::disk::Tables;
use crate::error::StorageError;
use crate::keys::Table;
use crate::log::{self, LogStore};
use crate::snapshot::applied_mark::AppliedMark;
use crate::snapshot::{self, SnapshotFiles};
use crate::state::generation::{
    ensure_generation_exists, generation_folder, read_current_generation,
};

/// In the directory of the files that were set aside.
const FINDING_FILE: &str = "finding";

/// The result of verifying every block of a data directory.
pub struct Assessment {
    datadir: Datadir,
    /// What is wrong with the state.
    state_damage: Option<String>,
    snapshot_damage: Option<String>,
    /// The state or the snapshot is gone as a whole, so there is nothing to verify.
    has_lost_files: bool,
    /// The last entry of the state or the snapshot that is intact, whichever is later.
    intact_index: u64,
    /// The last entry of the snapshot, even if that is damaged.
    snapshot_index: u64,
    snapshot: Option<SnapshotFiles>,
    finding: String,
}

impl Assessment {
    /// Verifies the data directory if an earlier process has found damage in it.
    ///
    /// # Errors
    /// [`StorageError::Unrepairable`] if the log is damaged; errors of the disk.
    pub fn after_alarm(datadir: &Datadir) -> Result<Option<Self>, StorageError> {
        let Some(finding) = datadir.alarm().saved_finding()? else { return Ok(None) };
        datadir.alarm().ensure_never_diverged()?;
        tracing::warn!(finding, "storage.verifying: this node has found damaged data");
        verify_log(datadir).map_err(StorageError::with_remedy)?;
        let (applied, state_damage) = separate_damage(verify_state(datadir))?;
        let snapshot_index = snapshot_dirs(datadir)?.last().map_or(0, |(index, _)| *index);
        let (snapshot, unreadable) = separate_damage(snapshot::newest(datadir))?;
        let ((), damage) =
            separate_damage(snapshot.as_ref().map_or(Ok(()), SnapshotFiles::verify))?;
        let snapshot_damage = unreadable.or(damage);
        let intact = snapshot.as_ref().filter(|_| snapshot_damage.is_none());
        // A new node has no snapshot either.
        let has_lost_snapshot =
            snapshot_index == 0 && finding.contains(&*datadir.snapshots_dir().to_string_lossy());
        Ok(Some(Self {
            datadir: datadir.clone(),
            has_lost_files: applied == 0 || has_lost_snapshot,
            intact_index: intact.map_or(0, |snapshot| snapshot.mark().index).max(applied),
            state_damage,
            snapshot_damage,
            snapshot_index,
            snapshot,
            finding,
        }))
    }

    /// What is damaged, or else what had raised the alarm.
    pub fn finding(&self) -> &str {
        self.state_damage.as_ref().or(self.snapshot_damage.as_ref()).unwrap_or(&self.finding)
    }

    /// The node's own snapshot. Its intact tables need not be fetched.
    pub fn take_snapshot(&mut self) -> Option<SnapshotFiles> {
        self.snapshot.take()
    }

    /// The entry that a peer's snapshot must include; `None` if the node's own files suffice.
    ///
    /// # Errors
    /// [`StorageError::OnlyCopyDamaged`].
    pub fn required_index(
        &self,
        log: &LogStore,
        has_other_voters: bool,
    ) -> Result<Option<u64>, StorageError> {
        let purged = log.last_purged().map_or(0, |(index, _)| index);
        // A snapshot from a leader is acknowledged before the log is moved up to it.
        let required = if has_other_voters { purged.max(self.snapshot_index) } else { purged };
        if self.intact_index >= required {
            Ok(None)
        } else if has_other_voters {
            Ok(Some(required))
        } else {
            Err(StorageError::OnlyCopyDamaged(self.finding().to_owned()))
        }
    }

    /// Sets the damaged files aside, in place of those of an earlier repair. `fetched` is the snapshot from a peer, which
    /// the state store installs when it opens. Returns whether anything had to be repaired.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn finish(self, fetched: Option<&SnapshotFiles>) -> Result<bool, StorageError> {
        let (datadir, disk) = (&self.datadir, self.datadir.disk());
        let is_repair = self.state_damage.is_some()
            || self.snapshot_damage.is_some()
            || fetched.is_some()
            || self.has_lost_files;
        if is_repair {
            let aside = datadir.set_aside_dir();
            disk.remove(&aside)?;
            disk.create_dir(&aside)?;
            disk.replace_file(&aside.join(FINDING_FILE), self.finding().as_bytes())?;
            if self.snapshot_damage.is_some() {
                for (_, name) in snapshot_dirs(datadir)? {
                    let folder = datadir.snapshots_dir().join(&name);
                    if fetched.is_none_or(|fetched| fetched.dir() != folder) {
                        move_durably(datadir, &folder, &aside.join(name))?;
                    }
                }
            }
            if self.state_damage.is_some() {
                move_durably(datadir, &datadir.state_dir(), &aside.join("state"))?;
            }
            tracing::warn!(finding = self.finding(), set_aside = %aside.display(), "storage.repaired");
        }
        datadir.alarm().remove_saved_finding()?;
        Ok(is_repair)
    }
}

/// What the last repair has found, for as long as its files are set aside.
///
/// # Errors
/// [`StorageError::Io`].
pub fn last_repair(datadir: &Datadir) -> Result<Option<String>, StorageError> {
    let bytes =
        datadir.disk().read_file(&datadir.set_aside_dir().join(FINDING_FILE), usize::MAX)?;
    Ok(bytes.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
}

fn separate_damage<T: Default>(
    result: Result<T, StorageError>,
) -> Result<(T, Option<String>), StorageError> {
    match result {
        Ok(value) => Ok((value, None)),
        Err(error) if is_damage(&error) => Ok((T::default(), Some(error.to_string()))),
        Err(error) => Err(error),
    }
}

fn verify_log(datadir: &Datadir) -> Result<(), StorageError> {
    // The log store decides whether a missing log has held anything.
    if datadir.disk().list_dir(&datadir.log_dir())?.is_empty() {
        return Ok(());
    }
    // First, because it drops a torn end that was never synced.
    log::verify_closed(datadir)?;
    datadir.disk().verify_tables(&datadir.log_dir(), Tables::All)
}

/// Returns the last applied entry.
fn verify_state(datadir: &Datadir) -> Result<u64, StorageError> {
    let Some(number) = read_current_generation(datadir)? else { return Ok(0) };
    ensure_generation_exists(datadir, number)?;
    let (disk, folder) = (datadir.disk(), generation_folder(datadir, number));
    if disk.list_dir(&folder)?.is_empty() {
        return Ok(0);
    }
    disk.verify_tables(&folder, Tables::All)?;
    let mark = disk.read_key(&folder, &[Table::Mark as u8])?;
    mark.map_or(Ok(0), |mark| Ok(AppliedMark::decode(&mark)?.index))
}

/// The index and the name of each complete snapshot, the newest last.
fn snapshot_dirs(datadir: &Datadir) -> Result<Vec<(u64, String)>, StorageError> {
    let names = datadir.disk().list_dir(&datadir.snapshots_dir())?.into_iter();
    Ok(names.filter_map(|name| Some((name.split_once('-')?.0.parse().ok()?, name))).collect())
}

fn move_durably(datadir: &Datadir, from: &Path, to: &Path) -> Result<(), StorageError> {
    datadir.disk().rename(from, to)?;
    let mut parents = [from, to].into_iter().filter_map(Path::parent);
    parents.try_for_each(|parent| datadir.disk().sync_dir(parent))
}
