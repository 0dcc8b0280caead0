//! The errors of service CAs.

use std::fmt::Display;

use conclave_api_core::pki::port::CaError;
use conclave_domain::model::outcome::Rejection;

/// The CA cannot do what was asked.
pub(crate) fn failed(error: impl Display) -> CaError {
    CaError::Failed(error.to_string())
}

/// The settings of the service mesh cannot be used. Consul's clients know the prefix.
pub(super) fn misconfigured(detail: impl Display) -> CaError {
    failed(format!("error configuring provider: {detail}"))
}

/// As [`misconfigured`], with status 400, for mistakes that Consul does not detect.
pub(super) fn refused_setting(detail: impl Display) -> CaError {
    CaError::BadRequest(misconfigured(detail).to_string())
}

/// Whether the state has changed since the command was prepared.
pub(crate) fn is_stale(error: &CaError) -> bool {
    matches!(error, CaError::Rejected(Rejection::Stale { .. }))
}
