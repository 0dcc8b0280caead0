//! What a node saves in order to fence other nodes, and to avoid being fenced by mistake.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use conclave_storage::{LogMetadata, LogStore, StorageError};
use serde::{Deserialize, Serialize};

use super::codec;
use super::lineage::{Timeline, TimelineId};
use crate::transport::Identity;
use crate::transport::identity::verify;

const CONTEXT: &[u8] = b"conclave timeline endorsement 1";
/// Those of the oldest timelines are dropped first.
const ENDORSEMENTS_MAX: usize = 64;

/// The signed statement of one of a timeline's first voters that the timeline is committed. Anyone can pass it on, so
/// it outlives its signer and does not depend on certificates.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Endorsement {
    pub(crate) timeline: Timeline,
    pub(crate) signer: u64,
    pub(crate) node_key: [u8; 32],
    pub(crate) signature: Vec<u8>,
}

impl Endorsement {
    pub(crate) fn sign(me: &Identity, timeline: Timeline) -> Self {
        let signature = me.key.sign(&message(me.cluster, me.node_id, &timeline)).to_vec();
        Self { timeline, signer: me.node_id, node_key: me.key.public_key(), signature }
    }

    /// The caller must also check that `node_key` is the key of `signer`.
    pub(crate) fn is_valid(&self, cluster: [u8; 16]) -> bool {
        let message = message(cluster, self.signer, &self.timeline);
        self.timeline.voters.contains(&self.signer)
            && verify(&self.node_key, &message, &self.signature)
    }
}

/// It includes the cluster, because a recovered node keeps its node ID and its key.
fn message(cluster: [u8; 16], signer: u64, timeline: &Timeline) -> Vec<u8> {
    [CONTEXT, codec::encode(&(cluster, signer, timeline)).as_slice()].concat()
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Evidence {
    /// Those of the newest timeline come first.
    pub(crate) endorsements: Vec<Endorsement>,
    /// The IDs of recovered clusters whose fence an operator has lifted.
    pub(crate) lifted: BTreeSet<String>,
    /// The IDs of recovered clusters that have retired a voter while the others kept their majority.
    pub(crate) disputed: BTreeSet<String>,
}

impl Evidence {
    pub(crate) fn load(log: &LogStore) -> Result<Self, StorageError> {
        codec::load(log, LogMetadata::Fencing)
    }

    pub(crate) fn save(&self, log: &LogStore) -> Result<(), StorageError> {
        log.save_metadata(LogMetadata::Fencing, &codec::encode(self))
    }

    pub(crate) fn has(&self, timeline: TimelineId, signer: u64) -> bool {
        self.endorsements.iter().any(|one| (one.timeline.id, one.signer) == (timeline, signer))
    }

    pub(crate) fn add(&mut self, endorsement: Endorsement) {
        if !self.has(endorsement.timeline.id, endorsement.signer) {
            self.endorsements.push(endorsement);
            self.endorsements.sort_by_key(|one| Reverse(one.timeline.id));
            self.endorsements.truncate(ENDORSEMENTS_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::NodeKey;

    #[test]
    fn endorsement_is_valid_only_for_its_cluster_timeline_and_signer() {
        let identity = |node_id| Identity {
            cluster: [7; 16],
            node_id,
            key: NodeKey::generate().unwrap().0,
            disk_state: bytes::Bytes::new(),
        };
        let timeline = Timeline { voters: [4, 5].into(), ..Timeline::default() };
        let valid = Endorsement::sign(&identity(4), timeline.clone());
        assert!(valid.is_valid([7; 16]) && !valid.is_valid([8; 16]));
        let other_timeline = Timeline { first_index: 1, ..timeline.clone() };
        for invalid in [
            Endorsement { signer: 5, ..valid.clone() },
            Endorsement { timeline: other_timeline, ..valid.clone() },
            Endorsement { node_key: identity(4).key.public_key(), ..valid },
            Endorsement::sign(&identity(6), timeline),
        ] {
            assert!(!invalid.is_valid([7; 16]), "{invalid:?}");
        }
    }
}
