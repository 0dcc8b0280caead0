//! The process around a node: stop signals, systemd, logs, metrics, and the threads of Raft.

pub mod host;
pub(crate) mod job_metrics;
pub(crate) mod limits;
pub mod log_queue;
pub mod metrics;
pub mod raft_runtime;
pub mod shutdown;
pub(crate) mod site_metrics;
pub mod systemd;
pub mod telemetry;
pub mod termination;
