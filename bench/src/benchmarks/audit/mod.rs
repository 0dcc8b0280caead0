//! Measures what auditing costs, with reads whose records are then looked up in the chain.
//!
//! - [`storage`]: disk space and search time, on one node
//! - [`followers`]: what reads at followers cost the leader
//! - [`review`]: how the time of an access review grows
//! - `readers`: the hosts that read

pub mod followers;
mod readers;
pub mod review;
pub mod storage;
