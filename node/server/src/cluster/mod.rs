//! What nodes do with each other besides consensus: joining, service calls, proposals of their own, and
//! reports of their health.

pub(crate) mod api_probe;
pub(crate) mod audit_groups;
pub mod audit_segments;
pub(crate) mod backup_progress;
pub mod certificates;
pub(crate) mod control_host;
pub(crate) mod diagnosis;
pub mod divergence;
pub(crate) mod edge_monitor;
pub(crate) mod host_health;
pub(crate) mod job_status;
pub mod join;
pub mod member_monitor;
pub mod monitor;
pub mod peer_service;
pub(crate) mod retirement;
pub mod scrubber;
pub(crate) mod site_health;
