//! Calls between nodes that are not part of consensus: joining, audit batches, loaded certificates.
//! This crate transports them; the registered [`Service`] handles them.

use futures::future::BoxFuture;

use crate::transport::peer::{PeerIdentity, RefusedPeer};
pub use crate::wire::SERVICE_RETIRE;

/// The kind that this crate answers itself; see `confirmation`. Earlier versions refuse it.
pub(crate) const SERVICE_CONFIRM_TERM: u8 = u8::MAX;
/// The kind for [`crate::sites`]. It crosses between timelines.
pub(crate) const SERVICE_TIMELINE: u8 = u8::MAX - 1;

/// Asks a voter for the endorsements of timelines that it has.
pub(crate) const SERVICE_ENDORSEMENTS: u8 = 17;
/// Asks the leader to have all members prepare a staged change.
pub(crate) const SERVICE_PREPARE_ALL: u8 = 19;
/// Asks one member to prepare it.
pub(crate) const SERVICE_PREPARE: u8 = 20;
/// Asks the leader for a read index, and confirms its term.
pub(crate) const SERVICE_READ_INDEX: u8 = 22;
/// Forwards a proposal together with its premise.
pub(crate) const SERVICE_FORWARD_IF: u8 = 24;
/// Says why a member has stopped. It may come from a process that only has the member's node key.
pub const SERVICE_FAULT: u8 = 25;
/// Asks a voter which entries the majority has committed.
pub(crate) const SERVICE_HISTORY: u8 = 27;

/// Why a service refused a call; the text is sent to the caller.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ServiceError(pub String);

/// Answers node-level calls.
pub trait Service: Send + Sync + 'static {
    /// Handles one call. The identity `from` is verified; the service must check what it may do (a
    /// joining node can only call [`crate::SERVICE_JOIN`] and [`SERVICE_RETIRE`]).
    fn call(
        &self,
        from: PeerIdentity,
        kind: u8,
        body: Vec<u8>,
    ) -> BoxFuture<'_, Result<Vec<u8>, ServiceError>>;

    /// Called for each refused peer, which may be very often. Must not block.
    fn on_refused(&self, refused: RefusedPeer) {
        let RefusedPeer { member, address, attempt, reason, .. } = refused;
        tracing::debug!(?member, ?address, attempt = attempt.as_str(), reason, "peer refused");
    }
}
