//! What the requests to a provider's token and `UserInfo` endpoints have in common.

use conclave_outbound::client::{Outage, OutboundError};

use crate::attempt::Denied;

/// Largest response of a provider that is read, in bytes.
pub(super) const RESPONSE_BYTES_MAX: usize = 256 << 10;

/// Denies a login because of the provider, so it does not count as a failed attempt of the client.
pub(super) fn provider_failure(context: &str, error: &OutboundError) -> Denied {
    Denied::new(format!("{context}: {error}")).or_outage(error.outage().or(Some(Outage::Failed)))
}
