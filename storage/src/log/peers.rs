//! The disk states that the other nodes have reported and acknowledged; see [`crate::datadir::marker`].

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use super::format::{PEER, PEERS_END, index_of};
use crate::datadir::marker::{DiskCheck, DiskState, LogProgress};
use crate::engine::Engine;
use crate::error::StorageError;

/// Entries between two writes of a peer's progress.
const ENTRIES_PER_WRITE: u64 = 1024;

/// The last known disk state of each peer, by node id.
pub(super) struct KnownPeers(BTreeMap<u64, KnownPeer>);

struct KnownPeer {
    latest: DiskState,
    /// The state in the database.
    saved: DiskState,
}

impl KnownPeers {
    pub(super) fn load(engine: &dyn Engine) -> Result<Self, StorageError> {
        let mut peers = Self(BTreeMap::new());
        engine.scan(&[PEER], PEERS_END, &mut |key, value| {
            peers.insert(index_of(key)?, DiskState::decode(value)?);
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(peers)
    }

    /// Checks the state that a peer reports. Returns the state to save, or why the peer is refused.
    pub(super) fn check(&self, node: u64, shown: DiskState) -> Result<DiskState, DiskCheck> {
        // Save only the vote term: entries that the peer has not acknowledged may still be truncated by a
        // leader of the same term, and their loss does not mean that the disk is old.
        let vote_term = shown.progress.vote_term;
        let mut progress = LogProgress { vote_term, ..LogProgress::default() };
        if let Some(peer) = self.0.get(&node) {
            let verdict = DiskState::check(&peer.latest, &shown);
            if verdict != DiskCheck::Current {
                return Err(verdict);
            }
            progress = progress.max(peer.latest.progress);
        }
        Ok(DiskState { progress, ..shown })
    }

    /// Whether the database has this state of a peer.
    pub(super) fn is_saved(&self, node: u64, state: &DiskState) -> bool {
        self.0.get(&node).is_some_and(|peer| peer.saved == *state)
    }

    /// Remembers a state that is in the database.
    pub(super) fn insert(&mut self, node: u64, state: DiskState) {
        self.0.insert(node, KnownPeer { latest: state, saved: state });
    }

    /// Records what a known peer has acknowledged as durable. Returns the state to save, if it is time to.
    pub(super) fn record_progress(
        &mut self,
        node: u64,
        progress: LogProgress,
    ) -> Option<DiskState> {
        let peer = self.0.get_mut(&node).filter(|peer| progress > peer.latest.progress)?;
        peer.latest.progress = progress;
        let saved = peer.saved.progress;
        let is_due = progress.vote_term != saved.vote_term
            || progress.last_index >= saved.last_index + ENTRIES_PER_WRITE;
        is_due.then(|| {
            peer.saved = peer.latest;
            peer.latest
        })
    }

    pub(super) fn remove(&mut self, node: u64) {
        self.0.remove(&node);
    }
}
