//! Opens the log database after a crash, and checks that it still has everything that was durable.

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use super::format::{
    PURGE, PurgeMark, RECORD, RECORDS_END, RecordDigest, SavedVote, VOTE, decode_record, digest_of,
    index_of, key_of,
};
use super::synced_mark::{self, SyncedMark};
use super::tail::LogTail;
use crate::datadir::Datadir;
use crate::datadir::marker::{DurableState, Marker};
use crate::disk::Disk;
use crate::engine::{Engine, Profile};
use crate::error::StorageError;

/// What is in the log database.
pub(super) struct RecoveredLog {
    pub(super) vote: SavedVote,
    pub(super) tail: LogTail,
    pub(super) marker: Marker,
    /// Number of entries.
    pub(super) entries: u64,
    /// Their size in bytes.
    pub(super) bytes: u64,
}

/// Reads and verifies every record.
pub(super) fn recover(
    datadir: &Datadir,
    engine: &dyn Engine,
) -> Result<RecoveredLog, StorageError> {
    let mut tail = LogTail::default();
    let vote = engine.get(VOTE)?.map(|bytes| SavedVote::decode(&bytes)).transpose()?;
    if let Some(bytes) = engine.get(PURGE)? {
        let PurgeMark { index, digest, log_id } = PurgeMark::decode(&bytes)?;
        tail.last = index;
        tail.last_digest = digest;
        tail.last_log_id = Some(log_id.clone());
        tail.purged = Some((index, log_id));
    }
    let mut is_new = vote.is_none() && tail.purged.is_none();
    let vote = vote.unwrap_or_default();
    engine.scan(&[RECORD], RECORDS_END, &mut |_, _| {
        is_new = false;
        Ok(ControlFlow::Break(()))
    })?;
    let (marker, durable) = Marker::open(datadir, is_new)?;
    let mut found_digest = None;
    let (mut entries, mut bytes) = (0, 0);
    engine.scan(&[RECORD], RECORDS_END, &mut |key, value| {
        let index = index_of(key)?;
        if !tail.is_next_index(index) {
            let detail = format!("entry {index} follows entry {}", tail.last);
            return Err(StorageError::corrupt("the log", detail));
        }
        let (record, previous) = decode_record(index, value)?;
        if previous != tail.last_digest {
            let detail = format!("entry {index} does not continue the entry before it");
            return Err(StorageError::corrupt("the log", detail));
        }
        tail.last_digest = digest_of(value);
        if index == durable.last_index {
            found_digest = Some(tail.last_digest);
        }
        entries += 1;
        bytes += value.len() as u64;
        tail.push(record);
        Ok(ControlFlow::Continue(()))
    })?;
    check_durable(&vote, &tail, &durable, found_digest)?;
    tail.synced = SyncedMark { index: tail.last, digest: tail.last_digest };
    Ok(RecoveredLog { vote, tail, marker, entries, bytes })
}

/// Opens the log database. After a power cut a torn tail that was never synced is dropped, because nobody
/// was told of it. If a mark shows that more was synced, data is lost and opening fails.
pub(super) fn open_engine(disk: &dyn Disk, folder: &Path) -> Result<Arc<dyn Engine>, StorageError> {
    let damage = match disk.open_engine(folder, Profile::Log) {
        Err(StorageError::Corrupt { detail, .. }) => detail,
        opened => return opened,
    };
    if let Some(note) = synced_mark::last_synced_mark(disk, folder)?
        && !survives_recovery(disk, folder, &note)?
    {
        let detail = format!(
            "entry {} was synced, but it or entries before it are missing ({damage})",
            note.index
        );
        return Err(StorageError::OldDisk { detail });
    }
    tracing::warn!(%damage, "dropping the damaged end of the log, which was never synced");
    disk.open_engine(folder, Profile::TornLog)
}

/// Whether the marked entry survives, or is already purged, if the database drops everything after the
/// damage.
fn survives_recovery(
    disk: &dyn Disk,
    folder: &Path,
    note: &SyncedMark,
) -> Result<bool, StorageError> {
    if note.digest == RecordDigest::default() {
        return Ok(true);
    }
    if let Some(bytes) = disk.read_key(folder, PURGE)?
        && PurgeMark::decode(&bytes)?.index >= note.index
    {
        return Ok(true);
    }
    let record = disk.read_key(folder, &key_of(RECORD, note.index))?;
    Ok(record.is_some_and(|record| digest_of(&record) == note.digest))
}

/// Checks that the log still has everything that the marker recorded as durable.
fn check_durable(
    vote: &SavedVote,
    tail: &LogTail,
    durable: &DurableState,
    found_digest: Option<RecordDigest>,
) -> Result<(), StorageError> {
    if vote.count < durable.vote_count {
        let detail =
            format!("{} votes were saved, the log has only {}", durable.vote_count, vote.count);
        return Err(StorageError::OldDisk { detail });
    }
    let is_empty = durable.last_digest == RecordDigest::default();
    if is_empty || tail.purged.as_ref().is_some_and(|(index, _)| durable.last_index <= *index) {
        return Ok(());
    }
    match found_digest {
        None => {
            let (last_durable, last) = (durable.last_index, tail.last);
            let detail =
                format!("entries up to {last_durable} were durable, but the log ends at {last}");
            Err(StorageError::OldDisk { detail })
        }
        Some(digest) if digest != durable.last_digest => {
            let detail =
                format!("entry {} differs from the one that was durable", durable.last_index);
            Err(StorageError::OldDisk { detail })
        }
        Some(_) => Ok(()),
    }
}
