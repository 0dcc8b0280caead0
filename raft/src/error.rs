//! The errors that a [`crate::RaftHandle`] returns, grouped by what the caller can do about them.

use std::time::Duration;

pub use conclave_storage::StorageError;

/// Why a proposal failed. Except for [`ProposeError::Unknown`] the command was not and will not be applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// No leader could be reached. Retry shortly.
    #[error("no leader is available; the command was not applied, retry shortly")]
    NoLeader {
        /// The last leader known to this node.
        leader: Option<u64>,
    },
    /// Too many bytes of proposals are in flight. Retry later.
    #[error("{in_flight} bytes of proposals are in flight, the limit is {most}; retry later")]
    Overloaded {
        /// Bytes in flight at that time.
        in_flight: usize,
        /// The limit.
        most: usize,
    },
    /// The leader's disk is full. Retry when it has free space.
    #[error("the leader's disk is full; the command was not applied")]
    DiskFull,
    /// The other site may be accepting writes. Retry when it is reachable again.
    #[error(
        "writes are suspended because the other site may have been promoted; the command was not \
         applied. Check `conclave cluster site status`"
    )]
    WritesSuspended,
    /// The command conflicts with a staged change that is about to be committed, or it commits a change that must be
    /// prepared again. Retry shortly.
    #[error(
        "a large change of the same records is in progress; the command was not applied, retry shortly"
    )]
    Deferred,
    /// The command is too long.
    #[error("the command has {found} bytes, the limit is {most}; it was not applied")]
    TooLarge {
        /// Its length.
        found: usize,
        /// The limit.
        most: usize,
    },
    /// The command cannot be decoded, so no member could apply it.
    #[error("the command cannot be decoded: {0}; it was not applied")]
    Unreadable(String),
    /// The leader accepts no proposals from this node, because it is a follower. Use a voter.
    #[error("followers cannot modify the cluster: send the request to a voter")]
    Forbidden,
    /// The command was proposed, but no reply came: it may have been applied or may still be. Retry with
    /// the same request id, or report the result as unknown, never as failed.
    #[error("the command was proposed, but it is not known whether it was applied")]
    Unknown,
    /// This node's storage has failed; the process is about to exit.
    #[error("this node's storage has failed: {0}")]
    Storage(String),
    /// This node is shut down.
    #[error("this node is shut down")]
    Closed,
}

/// Why a linearizable read cannot be served now. It can always be retried.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// No leader could confirm the commit index.
    #[error("no leader could confirm the commit index; retry shortly, or read locally")]
    NoLeader {
        /// The last leader known to this node.
        leader: Option<u64>,
    },
    /// The leader answered, but this node did not apply the index in time.
    #[error("this node is behind: it has applied entry {applied}, but needs {required}; retry")]
    Behind {
        /// The last applied index.
        applied: u64,
        /// The required index.
        required: u64,
    },
    /// This node is shut down or has failed.
    #[error("this node is shut down")]
    Closed,
}

/// Why a change of members or leadership failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// Only the leader can do it.
    #[error("this node is not the leader{}", leader.map_or(String::new(), |id| format!("; node {id} is")))]
    NotLeader {
        /// The leader, as far as this node knows.
        leader: Option<u64>,
    },
    /// The member was not found.
    #[error("node {0} is not a member")]
    NotAMember(u64),
    /// The id is in use, or was: ids are never reused.
    #[error("node {0} is already a member")]
    AlreadyAMember(u64),
    /// The last voter cannot be removed.
    #[error("node {0} is the only voter")]
    LastVoter(u64),
    /// The member did not catch up in time.
    #[error(
        "node {id} has not caught up within {waited:?}: its last replicated entry is \
         {matched:?}, and the log ends at {last}"
    )]
    NotCaughtUp {
        /// The member's id.
        id: u64,
        /// The last entry it has.
        matched: Option<u64>,
        /// The entry it had to reach.
        last: u64,
        /// The time waited.
        waited: Duration,
    },
    /// Another change is in progress.
    #[error("another membership change is in progress")]
    InProgress,
    /// Refused for another reason.
    #[error("refused: {0}")]
    Refused(String),
    /// It is not known whether the change was made; check the status.
    #[error("it is not known whether the change was made: check the status of the cluster")]
    Unknown,
    /// This node is shut down or has failed.
    #[error("this node is shut down")]
    Closed,
}

/// Why a call to a peer failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// No connection; nothing was sent.
    #[error("no connection to {peer}: {reason}")]
    Unreachable {
        /// The peer.
        peer: String,
        /// Why there is no connection.
        reason: String,
    },
    /// Sent, but no response in time.
    #[error("no response from {peer} within {waited:?}")]
    Timeout {
        /// The peer.
        peer: String,
        /// The time waited.
        waited: Duration,
    },
    /// The connection broke after something was sent.
    #[error("connection to {peer} was lost: {reason}")]
    Broken {
        /// The peer.
        peer: String,
        /// Why it broke.
        reason: String,
    },
    /// The peer refused the request.
    #[error("{peer} refused: {reason}")]
    Refused {
        /// The peer.
        peer: String,
        /// The reason it gave.
        reason: String,
    },
    /// The response cannot be decoded.
    #[error("invalid response from {peer}: {reason}")]
    Malformed {
        /// The peer.
        peer: String,
        /// What is wrong with it.
        reason: String,
    },
    /// The member was not found, or there is no leader.
    #[error("no peer is available: {0}")]
    NoPeer(String),
}

impl CallError {
    /// Whether it is certain that the request was not sent.
    pub fn was_not_sent(&self) -> bool {
        matches!(self, Self::Unreachable { .. } | Self::NoPeer(_))
    }
}
