//! What identifies a member: the seed with which it joins, and its records in the log and in Raft.

pub(crate) mod former_cluster;
pub mod members;
pub mod rehearsal_id;
pub(crate) mod role;

pub use conclave_admin::seed;
