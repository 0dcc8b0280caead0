//! Converts between the role of a member in Raft and in files and reports.

use conclave_operations::seed::SeedRole;
use conclave_raft::NodeRole;

pub(crate) const fn to_raft(role: SeedRole) -> NodeRole {
    match role {
        SeedRole::Voter => NodeRole::Voter,
        SeedRole::Follower => NodeRole::Follower,
    }
}

pub(crate) const fn from_raft(role: NodeRole) -> SeedRole {
    match role {
        NodeRole::Voter => SeedRole::Voter,
        NodeRole::Follower => SeedRole::Follower,
    }
}
