//! Runs a node from start to stop, and watches that it makes progress.

pub mod lifecycle;
pub mod local_socket;
pub mod watchdog;
