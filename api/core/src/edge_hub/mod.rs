//! What a member needs to serve edges, and what it knows about them.

pub mod limits;
pub mod port;
pub mod reports;
