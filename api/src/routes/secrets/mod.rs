//! `/secrets…`: reads and writes secret values. They are kept in memory that is zeroized, and never
//! appear in errors, logs or audit records.

pub(crate) mod batch;
pub(crate) mod destroy;
pub(crate) mod expire;
pub(crate) mod get;
pub(crate) mod set;

use conclave_api_core::error::ApiError;
use conclave_api_core::ports::View;
use conclave_domain::access::rbac::{self, Denial, Permit, Subject};
use conclave_domain::types::id::ResourceId;

/// Requires permission to fetch a value. An invisible variable gets the same error as one without a
/// value.
pub(super) fn require_execute(
    view: &View<'_>,
    subject: Subject<'_>,
    resource: &ResourceId,
) -> Result<Permit, ApiError> {
    match rbac::authorize(view.state, subject, "execute", resource) {
        Ok(permit) => Ok(permit),
        Err(Denial::NotFound) => Err(ApiError::secret_missing(resource)),
        Err(Denial::Forbidden) => Err(ApiError::FORBIDDEN),
    }
}
