//! Reinitializes a cluster: turns the log and state of one node into a new cluster with that node as its only
//! member. Used after a restore from a backup, and by a survivor after the loss of a majority.
//!
//! ```text
//! state ─ apply the rest of the log ─▶ everything on this disk
//!       ─ applied mark with a higher index and term, membership [me] ─▶ snapshot ─▶ purge the log
//! ```
//!
//! The log index jumps ahead, so that no index, and no node id derived from it, is used twice:
//! clients may know indexes that this disk has never seen, and the old cluster may still be
//! running.

use std::collections::{BTreeMap, BTreeSet};

use conclave_storage::{AppliedMark, LogMetadata, LogStore, StateStore};

use crate::adapter::replay::{apply_through, damaged, engine_id, last_id};
use crate::adapter::{convert, history};
use crate::engine::types::EngineMembership;
use crate::error::StorageError;
use crate::timeline::INDEX_GAP;
use crate::timeline::evidence::Evidence;
use crate::timeline::record::Record;
use crate::wire::latest as wire;
use crate::wire::node_info::NodeInfo;

/// Makes a node the only member of a new cluster, and returns its id: the given one, or else the
/// new log index. The rest of the log is applied, whether a majority had it or not. Everything is
/// durable on return; if it is interrupted, run it again.
///
/// # Errors
/// [`StorageError`] if log and state do not belong together; disk errors.
pub fn reinitialize(
    log: &LogStore,
    state: &StateStore,
    id: Option<u64>,
    me: NodeInfo,
) -> Result<u64, StorageError> {
    let last = last_id(log)?;
    apply_through(log, state, last)?;
    let Some(mark) = state.applied() else {
        return Err(StorageError::InvalidOperation(
            "cannot reinitialize: this node has no data".to_owned(),
        ));
    };
    let voted = log
        .vote()
        .map(|bytes| convert::decode_vote(&bytes).map_err(|error| damaged(&error)))
        .transpose()?;
    let ids = [Some(engine_id(&mark.log_id)?), last].into_iter().flatten();
    let terms = ids.map(|id| convert::log_id(&id).term);
    let term = terms.chain(voted.iter().map(convert::term)).max().unwrap_or(0) + 1;
    let new_index = mark.index.max(log.last().map_or(0, |(index, _)| index)) + INDEX_GAP;
    let id = id.unwrap_or(new_index);

    let members = EngineMembership::new(vec![BTreeSet::from([id])], BTreeMap::from([(id, me)]))
        .map_err(|error| StorageError::InvalidOperation(error.to_string()))?;
    let first = convert::founding_mark(wire::LogId { term, index: new_index - 1 }, members);
    let vote = convert::engine_vote(wire::Vote { term, node: id, committed: false });
    let log_id = first.log_id.clone();
    log.save_vote(&convert::encode_vote(&vote))?;
    for other in peers(&mark)?.into_iter().filter(|other| *other != id) {
        log.remove_peer(other)?;
    }
    // The new cluster starts in its first timeline.
    if log.read_metadata(LogMetadata::Timeline)?.is_some() {
        Record::default().save(log)?;
    }
    if log.read_metadata(LogMetadata::Fencing)?.is_some() {
        Evidence::default().save(log)?;
    }
    state.advance_applied_mark(first)?;
    drop(state.build_snapshot()?);
    log.save_committed(&log_id)?;
    log.purge_upto(new_index, &log_id)?;
    if history::has_conflict(log)? {
        history::set_conflict(log, false)?;
    }
    log.sync()?;
    Ok(id)
}

/// The ID of the cluster that has replaced the cluster of a stopped node, if that node is retired.
///
/// # Errors
/// Disk errors.
pub fn retired_by(log: &LogStore) -> Result<Option<String>, StorageError> {
    Ok(Record::load(log)?.retired_by)
}

/// The member ids in an applied mark.
fn peers(mark: &AppliedMark) -> Result<Vec<u64>, StorageError> {
    let stored =
        convert::decode_stored_membership(&mark.membership).map_err(|error| damaged(&error))?;
    Ok(stored.membership().nodes().map(|(id, _)| *id).collect())
}
