//! A member of the cluster in its three forms: in the log ([`ClusterMember`]), for Raft
//! ([`NodeInfo`]), and as JSON for a node that joins ([`KnownMemberRecord`]).

use conclave_domain::model::records::{ClusterMember, MemberRole};
use conclave_domain::types::digest::{hex, unhex};
use conclave_raft::{KnownMember, NodeInfo, NodeRole, RaftHandle};
use serde::{Deserialize, Serialize};

use super::role;
use super::seed::SeedRole;
use crate::config::Config;

/// A member, as another member described it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KnownMemberRecord {
    /// Its id.
    pub id: u64,
    /// Its name.
    pub name: String,
    /// Its role.
    pub role: SeedRole,
    /// Whether it votes.
    pub votes: bool,
    /// Public half of its node key, hex.
    pub node_key: String,
    /// Its address for other nodes.
    pub peer_address: String,
    /// URL of its API.
    pub api_url: String,
}

impl KnownMemberRecord {
    /// Describes a member.
    pub fn of(member: &KnownMember) -> Self {
        let info = &member.info;
        Self {
            id: member.id,
            name: info.name.clone(),
            role: role::from_raft(info.role),
            votes: member.voter,
            node_key: hex(&info.node_key),
            peer_address: info.peer_address.clone(),
            api_url: info.api_url.clone(),
        }
    }

    /// The described member; none if its key is invalid.
    pub fn to_known(&self) -> Option<KnownMember> {
        Some(KnownMember {
            id: self.id,
            info: NodeInfo {
                name: self.name.clone(),
                role: role::to_raft(self.role),
                node_key: unhex(&self.node_key)?,
                peer_address: self.peer_address.clone(),
                api_url: self.api_url.clone(),
            },
            voter: self.votes,
        })
    }
}

/// The members that Raft knows now, for a join response.
pub fn known_members(raft: &RaftHandle) -> Vec<KnownMemberRecord> {
    raft.status()
        .members
        .into_iter()
        .map(|member| {
            let known = KnownMember { id: member.id, info: member.info, voter: member.voter };
            KnownMemberRecord::of(&known)
        })
        .collect()
}

/// This node as a voter, as Raft needs to know it.
pub fn voter_info(config: &Config, node_key: [u8; 32]) -> NodeInfo {
    NodeInfo {
        name: config.node.name.clone(),
        role: NodeRole::Voter,
        node_key,
        peer_address: config.peer.advertise.clone(),
        api_url: config.api.url.clone(),
    }
}

/// A voter as the log has it.
pub fn voter_in_log(info: NodeInfo) -> ClusterMember {
    ClusterMember {
        name: info.name,
        role: MemberRole::Voter,
        node_key: info.node_key,
        peer_address: info.peer_address,
        api_url: info.api_url,
    }
}

/// A member of the log as Raft needs to know it.
pub fn node_info(member: &ClusterMember) -> NodeInfo {
    NodeInfo {
        name: member.name.clone(),
        role: role::to_raft(member.role.into()),
        node_key: member.node_key,
        peer_address: member.peer_address.clone(),
        api_url: member.api_url.clone(),
    }
}
