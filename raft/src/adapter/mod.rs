//! Implements openraft's traits over our storage and transport.

pub(crate) mod catch_up;
mod commit_sync;
mod common_prefix;
#[cfg(test)]
mod conformance;
pub(crate) mod convert;
pub(crate) mod disk_state;
pub(crate) mod disk_timer;
pub(crate) mod election_floor;
mod fatal;
mod flusher;
pub(crate) mod history;
mod log;
mod network;
pub(crate) mod quorum;
pub(crate) mod replay;
pub(crate) mod snapshot;
mod state_machine;

pub(crate) use commit_sync::CommitSync;
pub use fatal::FatalErrorHook;
pub(crate) use flusher::Flusher;
pub(crate) use log::LogAdapter;
pub(crate) use network::Network;
pub(crate) use snapshot::{receive_snapshot, refused_frame, to_engine_snapshot};
pub(crate) use state_machine::{AppliedIndex, Engine, StateMachine};
