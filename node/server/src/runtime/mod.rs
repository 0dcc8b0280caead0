//! Runs a node from start to stop, and watches that it makes progress.

mod fault_notice;
pub mod lifecycle;
pub mod local_socket;
mod restart;
pub mod watchdog;

pub use restart::is_restart;
