//! Detects members that came back with an old copy of their disk, which must not vote. The check itself is in
//! `storage/src/datadir/marker.rs`; this module encodes and decodes the disk state that nodes exchange.

use bytes::Bytes;
use conclave_storage::datadir::marker::{DiskCheck, DiskState, LogProgress, StorageId};
use conclave_storage::{LogStore, StorageError};

use super::convert;
use crate::engine::types::{EngineLogId, to_log_index};
use crate::transport::{AdmissionError, Origin};
use crate::wire::DecodeError;
use crate::wire::codec::{WireReader, WireWriter};

const VERSION: u8 = 1;

/// Encodes the disk state of this node.
pub(crate) fn encode_disk_state(log: &LogStore) -> Result<Bytes, DecodeError> {
    let vote_term = match log.vote() {
        Some(bytes) => convert::term(&convert::decode_vote(&bytes)?),
        None => 0,
    };
    let last = log.last().map(|(_, id)| convert::decode_log_id(&id)).transpose()?;
    let disk_state = DiskState {
        storage: log.storage_id(),
        generation: log.generation(),
        progress: log_progress(vote_term, last),
    };
    let mut out = WireWriter::with_capacity(64);
    let LogProgress { vote_term, last_term, last_index } = disk_state.progress;
    out.u8(VERSION).raw(&disk_state.storage.0).u64(disk_state.generation);
    out.u64(vote_term).u64(last_term).u64(last_index);
    Ok(out.finish())
}

pub(crate) fn log_progress(vote_term: u64, last: Option<EngineLogId>) -> LogProgress {
    LogProgress {
        vote_term,
        last_term: last.map_or(0, |id| convert::log_id(&id).term),
        last_index: last.map_or(0, |id| to_log_index(id.index)),
    }
}

fn decode(bytes: Bytes) -> Result<DiskState, DecodeError> {
    let mut input = WireReader::new(bytes);
    match input.u8()? {
        VERSION => {}
        found => return Err(DecodeError::Version { what: "disk state", found, known: VERSION }),
    }
    let storage = StorageId(input.array()?);
    let generation = input.u64()?;
    let progress =
        LogProgress { vote_term: input.u64()?, last_term: input.u64()?, last_index: input.u64()? };
    input.finish()?;
    Ok(DiskState { storage, generation, progress })
}

/// Checks the disk state of a peer, and saves it if the peer is at the member's address. Blocks on the disk.
///
/// # Errors
/// If this node's own log has failed; the node must then stop.
pub(crate) fn check_peer_disk(
    log: &LogStore,
    id: u64,
    shown: &Bytes,
    origin: Origin,
) -> Result<Result<(), AdmissionError>, StorageError> {
    let shown = match decode(shown.clone()) {
        Ok(shown) => shown,
        Err(error) => return Ok(Err(AdmissionError::NotChecked(error.to_string()))),
    };
    let verdict = match origin {
        Origin::MemberAddress => log.check_peer(id, shown)?,
        Origin::Elsewhere => log.compare_peer(id, shown),
    };
    let cause = match verdict {
        DiskCheck::Current => return Ok(Ok(())),
        DiskCheck::OldDisk { .. } => format!("node {id} restarted with an old copy of its disk"),
        DiskCheck::OtherStorage { .. } => {
            format!("another data directory uses the ID of node {id}")
        }
    };
    Ok(Err(AdmissionError::Disk(format!(
        "{cause}: start it with its current data directory, or move this one aside and replace the \
         member with `conclave cluster seed --replace`"
    ))))
}
