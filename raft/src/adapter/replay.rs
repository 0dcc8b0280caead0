//! Applies entries of the log to the state without the engine. After a crash the state is only as new as
//! its last flush.

use conclave_storage::{LogStore, StateStore};

use super::convert::{self, to_storage_entry};
use crate::engine::types::{EngineLogId, to_log_index};
use crate::error::StorageError;
use crate::wire::{DecodeError, latest as wire};

/// Bytes of entries applied at a time.
const BATCH_BYTES: usize = 1 << 20;

/// Applies the entries that the log knows to be committed and that the state does not have yet.
///
/// # Errors
/// [`StorageError`] if log and state do not belong together; disk errors.
pub fn apply_committed(log: &LogStore, state: &StateStore) -> Result<(), StorageError> {
    apply_through(log, state, known_committed(log)?)
}

/// The last entry of the log that is known to be committed.
pub(crate) fn known_committed(log: &LogStore) -> Result<Option<EngineLogId>, StorageError> {
    let Some(bytes) = log.read_committed()? else { return Ok(None) };
    let committed = engine_id(&bytes)?;
    // The saved index is only a hint, and after a power cut its entry may be missing. Then the
    // remaining entries are known to be committed only if the same leader wrote them.
    let is_known = |last: &EngineLogId| {
        committed <= *last || convert::log_id(&committed).term == convert::log_id(last).term
    };
    Ok(last_id(log)?.filter(is_known).map(|last| committed.min(last)))
}

/// The commit index that the log has saved; 0 if there is none.
pub(crate) fn saved_commit_index(log: &LogStore) -> Result<u64, StorageError> {
    let id = log.read_committed()?.map(|bytes| engine_id(&bytes)).transpose()?;
    Ok(id.map_or(0, |id| to_log_index(id.index)))
}

/// Applies the entries up to `last` that the state does not have yet.
pub(crate) fn apply_through(
    log: &LogStore,
    state: &StateStore,
    last: Option<EngineLogId>,
) -> Result<(), StorageError> {
    let applied = state.applied();
    log.check_no_gap_after(applied.as_ref().map(|mark| mark.index))?;
    let marked = applied.map(|mark| engine_id(&mark.log_id)).transpose()?;
    // If the log ends in an older term than the state, its tail was truncated and the truncation was lost.
    let Some(last) = last.filter(|_| last > marked) else { return Ok(()) };
    loop {
        let missing = state.applied_index() + 1..to_log_index(last.index) + 1;
        let records = log.read(missing, BATCH_BYTES)?;
        if records.is_empty() {
            return Ok(());
        }
        let entries = records.into_iter().map(|record| {
            let id = engine_id(&record.log_id)?;
            let payload =
                wire::Payload::decode_record(record.payload).map_err(|error| damaged(&error))?;
            let entry = wire::WireEntry { id: convert::log_id(&id), payload };
            Ok(to_storage_entry(&convert::engine_entry(entry).map_err(|error| damaged(&error))?))
        });
        state.apply(&entries.collect::<Result<Vec<_>, StorageError>>()?)?;
    }
}

/// The id of the last entry of the log.
pub(crate) fn last_id(log: &LogStore) -> Result<Option<EngineLogId>, StorageError> {
    log.last().map(|(_, bytes)| engine_id(&bytes)).transpose()
}

pub(crate) fn engine_id(bytes: &[u8]) -> Result<EngineLogId, StorageError> {
    convert::decode_log_id(bytes).map_err(|error| damaged(&error))
}

pub(crate) fn damaged(error: &DecodeError) -> StorageError {
    StorageError::corrupt("the log", error.to_string())
}
