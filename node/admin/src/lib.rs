//! What a node and the operator's commands both need: the client of the admin socket, seed files, and the format of audit
//! exports. This crate must not know storage, Raft or the server's configuration, because the client contains it.

pub mod audit;
pub mod client;
pub mod level_hold;
pub mod names;
pub mod refusal;
pub mod seed;
pub mod socket_path;
