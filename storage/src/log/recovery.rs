//! Opens the log database after a crash, and checks that it still has everything that was durable.

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use super::format::{
    LogRecord, PURGE, PurgeMark, RECORD, RECORDS_END, RecordDigest, SavedVote, VOTE, decode_record,
    digest_of, index_of, key_of,
};
use super::size::LogSize;
use super::synced_mark::{self, SyncedMark};
use super::tail::{CACHE_BYTES_MAX, LogTail};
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
}

/// Reads and verifies the newest records, which fill the cache.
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
    let mut first = None;
    engine.scan(&[RECORD], RECORDS_END, &mut |key, _| {
        first = Some(index_of(key)?);
        Ok(ControlFlow::Break(()))
    })?;
    let is_new = vote.is_none() && tail.purged.is_none() && first.is_none();
    let vote = vote.unwrap_or_default();
    let (marker, durable) = Marker::open(datadir, is_new)?;
    let from = match first.filter(|first| tail.is_next_index(*first)) {
        Some(first) => skip_old_records(engine, &mut tail, first, durable.last_index)?,
        None => 0,
    };
    let mut found_digest = None;
    engine.scan(&key_of(RECORD, from), RECORDS_END, &mut |key, value| {
        let index = index_of(key)?;
        if !tail.is_next_index(index) {
            return Err(gap(tail.last, index));
        }
        let record = decode_successor(index, value, &tail.last_digest)?;
        tail.last_digest = digest_of(value);
        if index == durable.last_index {
            found_digest = Some(tail.last_digest);
        }
        tail.push(record);
        Ok(ControlFlow::Continue(()))
    })?;
    check_durable(&vote, &tail, &durable, found_digest)?;
    tail.synced = SyncedMark { index: tail.last, digest: tail.last_digest };
    let entries = first.map_or(0, |first| tail.last + 1 - first);
    Ok(RecoveredLog { vote, tail, marker, entries })
}

/// Advances `tail` past the records that would not fit into the cache, and returns the index of the next one. The last
/// durable record is never skipped.
fn skip_old_records(
    engine: &dyn Engine,
    tail: &mut LogTail,
    first: u64,
    last_durable: u64,
) -> Result<u64, StorageError> {
    let mut size = LogSize::load(engine, first)?;
    let Some(last) = size.entry_before(last_durable, CACHE_BYTES_MAX as u64) else { return Ok(0) };
    let Some(value) = engine.get(&key_of(RECORD, last))? else { return Ok(0) };
    size.truncate(last);
    (tail.last, tail.last_digest, tail.size) = (last, digest_of(&value), size);
    tail.last_log_id = Some(decode_record(last, &value)?.0.log_id);
    Ok(last + 1)
}

/// Verifies about `bytes_max` bytes of records from `from` on, and returns where to continue; `None` at the end.
pub(super) fn verify_records(
    engine: &dyn Engine,
    from: u64,
    bytes_max: usize,
) -> Result<Option<u64>, StorageError> {
    let (mut previous, mut bytes, mut next) = (None, 0, None);
    engine.scan(&key_of(RECORD, from), RECORDS_END, &mut |key, value| {
        let index = index_of(key)?;
        match previous.replace((index, digest_of(value))) {
            None => decode_record(index, value).map(drop)?,
            Some((last, _)) if index != last + 1 => return Err(gap(last, index)),
            Some((_, digest)) => decode_successor(index, value, &digest).map(drop)?,
        }
        // The next step begins with this record again, to check its successor.
        next = (bytes >= bytes_max.max(1)).then_some(index);
        bytes += value.len();
        Ok(if next.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    })?;
    Ok(next)
}

fn decode_successor(
    index: u64,
    value: &[u8],
    previous: &RecordDigest,
) -> Result<LogRecord, StorageError> {
    let (record, named) = decode_record(index, value)?;
    if named == *previous {
        return Ok(record);
    }
    let detail = format!("entry {index} does not continue the entry before it");
    Err(StorageError::corrupt("the log", detail))
}

fn gap(last: u64, next: u64) -> StorageError {
    StorageError::corrupt("the log", format!("entry {next} follows entry {last}"))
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
