//! What a member knows about the faults of its disk and its links.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use super::RaftHandle;
use crate::adapter::disk_timer::DiskLatency;
use crate::adapter::history;
use crate::transport::{Identity, LinkFailure};

impl RaftHandle {
    /// This node's ID.
    pub fn node_id(&self) -> u64 {
        self.0.config.node_id
    }

    /// The identity that this node proves to its peers.
    pub fn identity(&self) -> Option<Identity> {
        self.0.transport.identity()
    }

    /// How fast the disk of this node's log is.
    pub fn disk_latency(&self) -> DiskLatency {
        self.0.flusher.timer.latency()
    }

    /// See [`crate::Transport::link_failure`].
    pub fn link_failure(&self, member: u64) -> Option<LinkFailure> {
        self.0.transport.link_failure(member)
    }

    /// The term of the last applied entry.
    pub fn applied_term(&self) -> u64 {
        history::applied(&self.0.state).term
    }

    /// A member whose committed entries contradict those of this node, while this node has no majority.
    pub fn conflicting_member(&self) -> Option<u64> {
        self.0.conflicting_member()
    }

    /// See [`crate::Transport::duplicates`].
    pub fn duplicates(&self) -> BTreeMap<u64, SocketAddr> {
        self.0.transport.duplicates()
    }

    /// Closes all connections without touching the disk, which may have failed.
    pub async fn disconnect(&self) {
        self.0.transport.close().await;
    }
}
