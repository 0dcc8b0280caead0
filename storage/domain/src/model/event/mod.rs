//! Events: what a command has changed. They are stored in history and sent to event streams.
//!
//! The binary format is in [`codec`]; [`crate::rules::evolve`] applies events to the state. Events read
//! from history have no ciphertext and no password hashes.

pub mod codec;

pub use crate::model::tables::log::Event;

impl Event {
    /// Whether a restore, recovery or promotion continues the log here, so that later changes may have been lost.
    pub fn starts_timeline(&self) -> bool {
        matches!(self, Self::ClusterRefounded { .. })
            || matches!(self, Self::Sites(event) if event.is_promotion())
    }
}
