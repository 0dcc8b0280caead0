//! Keeps a new leader from resending entries that a peer already has.
//!
//! The engine finds the end of a peer's log by binary search, and each step costs a round trip and a full append.
//! Usually the peer has everything that the leader has applied. One empty append confirms that, and the steps up to
//! that entry are then answered locally. These responses cannot commit anything, because the entry is committed.

use conclave_storage::StateStore;
use openraft::LogIdOptionExt;
use openraft::entry::RaftEntry;
use openraft::raft::AppendEntriesRequest;

use super::convert;
use crate::engine::types::{EngineLogId, TypeConfig};

/// Resending fewer entries than this is cheaper than another round trip.
const SKIPPED_MIN: u64 = 16;

/// The last entry that a peer's log is known or expected to share with the leader's.
pub(super) enum CommonPrefix {
    Unknown,
    Expected(EngineLogId),
    Confirmed(EngineLogId),
}

impl CommonPrefix {
    pub(super) fn applied(state: &StateStore) -> Self {
        let applied = state.applied().and_then(|mark| convert::decode_log_id(&mark.log_id).ok());
        applied.map_or(Self::Unknown, Self::Expected)
    }

    /// The append that would confirm the expected prefix, if it is worth sending before `request`. There is only one
    /// attempt.
    pub(super) fn take_probe(
        &mut self,
        request: &AppendEntriesRequest<TypeConfig>,
    ) -> Option<AppendEntriesRequest<TypeConfig>> {
        let Self::Expected(end) = *self else { return None };
        *self = Self::Unknown;
        (request.prev_log_id.next_index() + SKIPPED_MIN <= end.index).then(|| {
            AppendEntriesRequest {
                vote: request.vote,
                prev_log_id: Some(end),
                entries: Vec::new(),
                leader_commit: request.leader_commit,
            }
        })
    }

    /// Removes the entries that the peer has, and returns whether that made the append unnecessary.
    pub(super) fn trim(&self, request: &mut AppendEntriesRequest<TypeConfig>) -> bool {
        let Self::Confirmed(end) = self else { return false };
        let known = request.entries.partition_point(|entry| entry.index() <= end.index);
        let Some(last) = request.entries.drain(..known).next_back() else { return false };
        request.prev_log_id = Some(last.log_id());
        request.entries.is_empty()
    }
}
