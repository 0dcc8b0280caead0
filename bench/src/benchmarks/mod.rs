//! The benchmarks that have a report of their own, one in each module.

pub mod audit;
pub mod cost;
pub mod delivery;
pub mod distance;
pub mod edge;
pub mod events;
mod fixture;
pub mod idle;
pub mod layers;
pub mod ldap_sync;
pub mod paging;
pub mod revocation;
pub mod scale;
pub mod stalls;
