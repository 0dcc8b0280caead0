//! What nodes do with each other besides consensus: joining, service calls, proposals of their own, and
//! reports of their health.

pub(crate) mod audit_groups;
pub mod join;
pub mod member_monitor;
pub mod monitor;
pub mod peer_service;
pub mod propose;
pub(crate) mod retirement;
mod scrubber;
pub(crate) mod site_health;
