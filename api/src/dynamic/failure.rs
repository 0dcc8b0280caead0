//! The errors for a database or STS that did not issue credentials. They never contain an address.

use conclave_api_core::error::ApiError;
use conclave_outbound::client::Outage;

const FAILED: &str = "Failed to create the dynamic secret";

/// Conjur's clients know this form.
pub(super) fn refused(server: &str, code: &str, description: &str) -> ApiError {
    ApiError::IssuerRefused(format!(
        "{FAILED}. Code: {code}, Message: {server} rejected the request, description: {description}"
    ))
}

pub(super) fn unreachable(server: &str, outage: Outage) -> ApiError {
    let problem = match outage {
        Outage::Failed => "is unavailable",
        Outage::Busy => {
            return ApiError::unavailable(format!(
                "{FAILED}: {server} is overloaded; try again later"
            ));
        }
        Outage::TimedOut => "did not respond in time",
    };
    ApiError::Plain(outage.status(), format!("{FAILED}: {server} {problem}; try again later"))
}
