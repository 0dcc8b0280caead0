//! The types that openraft is instantiated with.

use std::fmt;

use bytes::Bytes;

use super::runtime::ConclaveRuntime;
use crate::wire::node_info::NodeInfo;

openraft::declare_raft_types!(
    /// Standard Raft (one leader per term) with opaque commands and replies.
    pub(crate) TypeConfig:
        D = Opaque,
        R = Opaque,
        NodeId = u64,
        Node = NodeInfo,
        Term = u64,
        LeaderId = openraft::impls::leader_id_std::LeaderId<u64, u64>,
        AsyncRuntime = ConclaveRuntime,
);

pub(crate) type EngineLogId = openraft::alias::LogIdOf<TypeConfig>;
pub(crate) type EngineLeaderId = openraft::alias::CommittedLeaderIdOf<TypeConfig>;
pub(crate) type EngineVote = openraft::alias::VoteOf<TypeConfig>;
pub(crate) type EngineEntry = openraft::alias::EntryOf<TypeConfig>;
pub(crate) type EngineMembership = openraft::Membership<u64, NodeInfo>;
pub(crate) type EngineStoredMembership = openraft::alias::StoredMembershipOf<TypeConfig>;
pub(crate) type EngineSnapshotMeta = openraft::alias::SnapshotMetaOf<TypeConfig>;

/// A command or a reply, as opaque bytes.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Opaque(pub(crate) Bytes);

impl fmt::Debug for Opaque {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Opaque({} bytes)", self.0.len())
    }
}

impl fmt::Display for Opaque {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// Converts the engine's index, which starts at 0, to the log index used elsewhere, which starts at 1.
pub(crate) const fn to_log_index(engine_index: u64) -> u64 {
    engine_index.saturating_add(1)
}
