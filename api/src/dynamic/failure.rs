//! The errors for a database or STS that did not issue credentials. They never contain an address.

use conclave_api_core::error::ApiError;
use http::StatusCode;

const FAILED: &str = "Failed to create the dynamic secret";

/// Conjur's clients know this form.
pub(super) fn refused(server: &str, code: &str, description: &str) -> ApiError {
    ApiError::IssuerRefused(format!(
        "{FAILED}. Code: {code}, Message: {server} rejected the request, description: {description}"
    ))
}

pub(super) fn unreachable(server: &str, is_timeout: bool) -> ApiError {
    let (status, problem) = if is_timeout {
        (StatusCode::GATEWAY_TIMEOUT, "did not respond in time")
    } else {
        (StatusCode::BAD_GATEWAY, "is unavailable")
    };
    ApiError::Plain(status, format!("{FAILED}: {server} {problem}; try again later"))
}
