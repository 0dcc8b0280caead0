//! The conditions in which a node serves nothing but its own status, because it may have missed revocations.

use conclave_raft::RaftHandle;
use conclave_raft::timeline::Phase;

/// Why a node is out of service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outage {
    /// It is no longer a member.
    Removed,
    /// Its timeline was replaced. This ends when it has a snapshot of the new one.
    Fenced,
    /// Its whole cluster was replaced.
    Retired,
    /// It has just started, and may be about to be fenced.
    Checking,
}

impl Outage {
    /// The current outage of a member, if any.
    pub fn of(raft: &RaftHandle) -> Option<Self> {
        // Read first, because a check that ends in a fence sets the phase before it clears this flag.
        let is_checking = raft.is_checking_timeline();
        match raft.timeline_phase() {
            Phase::Retired => Some(Self::Retired),
            _ if raft.is_removed() => Some(Self::Removed),
            Phase::Replaced | Phase::Rejoining => Some(Self::Fenced),
            Phase::Current | Phase::Promised | Phase::Founding => {
                is_checking.then_some(Self::Checking)
            }
        }
    }

    /// The text for clients and health checks.
    pub const fn reason(self) -> &'static str {
        match self {
            Self::Removed => "this node has been removed from the cluster",
            Self::Fenced => {
                "this node is fenced until it has the data of the promoted site; use another node"
            }
            Self::Retired => {
                "this node is fenced because a recovery has replaced its cluster; use the new cluster"
            }
            Self::Checking => {
                "this node is starting and checking for a site promotion; try again shortly"
            }
        }
    }
}
