//! Monitoring of the cluster. Only the leader hears from all members, so every node asks it every few
//! seconds, and keeps the answers in memory: they are still there when the leader is gone.

pub mod history;
pub mod members;
pub(crate) mod reporter;
