//! `/secrets…`: reads and writes secret values. They are kept in memory that is zeroized, and never
//! appear in errors, logs or audit records.

pub(crate) mod batch;
pub(crate) mod expire;
pub(crate) mod get;
pub(crate) mod set;

use conclave_api_core::error::ApiError;
use conclave_api_core::ports::View;
use conclave_api_core::settings::Settings;
use conclave_domain::id::{ResourceId, ResourceKind};
use conclave_domain::rbac::{self, Denial, Permit, Subject};
use conclave_policy::dynamic;

/// The error for dynamic secrets, which this server does not issue.
const NO_ENGINE: &str = "No ephemeral secret engine configured for Conjur";

/// Whether a variable gets its value from an issuer.
pub(super) fn is_dynamic(settings: &Settings, resource: &ResourceId) -> bool {
    settings.dynamic_secrets_enabled
        && resource.kind() == ResourceKind::Variable
        && resource.identifier().starts_with(dynamic::DYNAMIC_PREFIX)
}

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
