//! What a write keeps while its barrier is [deferred](super::route_info::Barrier::Deferred), so that it can be retried.

use conclave_domain::model::records::RequestId;
use zeroize::Zeroizing;

use crate::audit::AuditEvent;

/// A request with a larger body takes its barrier first, because a retry needs a copy of the body.
pub(super) const BODY_BYTES_MAX: u64 = 32 << 10;

pub(crate) struct DeferredBarrier {
    /// The last entry that was applied before the request took its view.
    pub(super) index: u64,
    pub(super) attempt: Attempt,
    pub(super) body: Option<Zeroizing<Vec<u8>>>,
    /// The unread fields before the first attempt.
    pub(super) unread: Vec<Option<String>>,
    /// The ID of the first attempt's command, if that may be in the log.
    pub(super) in_doubt: Option<RequestId>,
    /// The audit events of that command.
    pub(super) events: Vec<AuditEvent>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Attempt {
    /// The outcome so far rests on an unconfirmed view.
    Tentative,
    /// The outcome stands, because the leader has received the command or the body could not be read.
    Final,
    /// The request runs again, after a barrier.
    Retry,
}
