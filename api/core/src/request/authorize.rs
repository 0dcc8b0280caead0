//! Permission checks: applies the domain's rules to this request's view and maps denials to errors.

use conclave_domain::access::rbac::{self, Denial, Permit, Subject};
use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, ResourceId, RoleId};
use http::StatusCode;

use crate::error::ApiError;

/// Requires a privilege: 404 when the caller may not see the resource, 403 otherwise.
pub fn require_privilege<'a>(
    state: &State,
    subject: impl Into<Subject<'a>>,
    privilege: &str,
    resource: &ResourceId,
) -> Result<Permit, ApiError> {
    rbac::authorize(state, subject, privilege, resource).map_err(|denial| match denial {
        Denial::NotFound => ApiError::not_found(resource),
        Denial::Forbidden => ApiError::FORBIDDEN,
    })
}

/// Requires that the resource is visible; otherwise the error is the same as for a missing one.
pub fn require_visible(
    state: &State,
    subject: Subject<'_>,
    resource: &ResourceId,
) -> Result<(), ApiError> {
    if rbac::is_visible(state, subject, resource) {
        Ok(())
    } else {
        Err(ApiError::not_found(resource))
    }
}

/// Requires the right to see what concerns all accounts: the operator says which accounts can grant it.
pub fn require_cluster_read(
    state: &State,
    subject: Subject<'_>,
    cluster_accounts: &[AccountName],
) -> Result<Permit, ApiError> {
    let account = subject.role.account();
    let permit = require_privilege(state, subject, "read", &rbac::cluster_resource(account))?;
    let is_only = || state.accounts().all(|(name, _)| name == account || name.is_internal());
    if cluster_accounts.contains(account) || cluster_accounts.is_empty() && is_only() {
        return Ok(permit);
    }
    let text = format!(
        "account {account} is not allowed to view cluster information; add it to \
         api.cluster_accounts"
    );
    Err(ApiError::Plain(StatusCode::FORBIDDEN, text))
}

/// The role whose permissions are checked.
pub enum EffectiveRole<'a> {
    /// The caller itself.
    Caller(Subject<'a>),
    /// A role that the caller holds.
    Role(RoleId),
}

impl EffectiveRole<'_> {
    /// The role whose permissions apply.
    pub fn subject(&self) -> Subject<'_> {
        match self {
            Self::Caller(subject) => *subject,
            Self::Role(role) => role.into(),
        }
    }
}

/// The role to check permissions for: the caller, or the requested role if the caller holds it.
pub fn effective_role<'a>(
    state: &State,
    caller: Subject<'a>,
    requested: Option<&str>,
) -> Result<EffectiveRole<'a>, ApiError> {
    let Some(role_id) = requested else { return Ok(EffectiveRole::Caller(caller)) };
    let role: RoleId = role_id.parse().map_err(|_no_full_id| ApiError::FORBIDDEN)?;
    if role == *caller.role {
        Ok(EffectiveRole::Caller(caller))
    } else if state.role(&role).is_some() && rbac::holds(state, caller, &role) {
        Ok(EffectiveRole::Role(role))
    } else {
        Err(ApiError::FORBIDDEN)
    }
}
