//! Who is at the other end of a connection, what the connection is for, and who was refused.

use std::fmt;
use std::net::SocketAddr;

/// The purpose of a connection. Each lane to each peer has its own connection, so that entries and
/// snapshots cannot delay heartbeats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lane {
    /// Heartbeats, votes, read indexes, and short proposals and service calls.
    Control,
    /// Log entries, and long proposals and service calls.
    Append,
    /// Snapshots and audit segments.
    Snapshot,
    /// Requests of a node that is not a member yet and may only join.
    Join,
}

impl Lane {
    pub(crate) const ALL: [Self; 4] = [Self::Control, Self::Append, Self::Snapshot, Self::Join];

    pub(crate) fn tag(self) -> u8 {
        match self {
            Self::Control => 1,
            Self::Append => 2,
            Self::Snapshot => 3,
            Self::Join => 4,
        }
    }

    pub(crate) fn from_tag(tag: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|lane| lane.tag() == tag)
    }
}

/// The priority of a call within its lane.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Priority {
    /// Service calls with long responses, which use the connection for snapshots.
    Bulk,
    /// Service calls: joining, audit batches.
    Low,
    /// Proposals forwarded to the leader.
    Normal,
    /// Votes, heartbeats and read barriers.
    High,
}

impl Priority {
    pub(crate) fn stream_priority(self) -> i32 {
        match self {
            Self::Bulk => -20,
            Self::Low => -10,
            Self::Normal => 0,
            Self::High => 10,
        }
    }
}

/// The id and address of a peer.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Peer {
    /// The member's id.
    pub id: u64,
    /// Its `host:port`.
    pub address: String,
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {} ({})", self.id, self.address)
    }
}

/// The identity of the peer of an accepted connection, verified by its node key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PeerIdentity {
    /// A member or a joining node.
    pub who: PeerKind,
    /// Whether it has a follower certificate: such a peer may never act as a voter, whatever its id.
    pub follower_certificate: bool,
    /// Its address; `None` in simulations.
    pub address: Option<SocketAddr>,
}

/// See [`PeerIdentity`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeerKind {
    /// A member.
    Member(u64),
    /// A joining node with a certificate of the cluster and this node key.
    Joiner([u8; 32]),
}

/// What a refused peer tried to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RefusedOperation {
    /// Connect.
    Connect,
    /// Request a vote or a pre-vote.
    Vote,
    /// Transfer leadership.
    TakeOver,
    /// Append entries.
    Append,
    /// Install a snapshot.
    Snapshot,
    /// Propose a command.
    Propose,
    /// Any other request that only members may send.
    Ask,
}

impl RefusedOperation {
    /// The name in audit records and logs.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Connect => "connect",
            Self::Vote => "vote",
            Self::TakeOver => "take-over",
            Self::Append => "append",
            Self::Snapshot => "snapshot",
            Self::Propose => "propose",
            Self::Ask => "ask",
        }
    }
}

/// A peer that was refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RefusedPeer {
    /// The member id that it has or claims; `None` if it did not get that far.
    pub member: Option<u64>,
    /// Its address; `None` in simulations.
    pub address: Option<SocketAddr>,
    /// What it tried to do.
    pub attempt: RefusedOperation,
    /// Why it was refused.
    pub reason: String,
    /// Whether it was refused because it is not in the member list, or not as a voter. The list of
    /// this node may be outdated then.
    pub maybe_outdated: bool,
}
