//! Chooses between "not found" and "forbidden". Vault's clients take status 404 for a deletion, so only a caller whose
//! privileges cover a path learns that nothing is there.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_domain::access::rbac::{Subject, admin_role, holds};
use conclave_domain::rules::vault_upgrade::{HIDE_FORBIDDEN_PATHS, is_preserved};
use conclave_domain::state::State;
use http::StatusCode;

use super::caller::denied;

/// Whether the caller may be told that a path does not exist.
pub(super) fn may_report_missing(
    call: &mut RequestContext,
    is_covered: impl FnOnce(&State, Subject<'_>) -> bool,
) -> Result<bool, ApiError> {
    let hides = call.services.settings().vault_hides_forbidden_paths;
    call.with_view(|view, caller| {
        Ok(hides
            || is_preserved(view.state, HIDE_FORBIDDEN_PATHS)
            || is_covered(view.state, caller.as_subject()))
    })
}

/// The error for a path that nothing serves. As in Vault, only the administrator's privileges cover it.
pub(super) fn unserved(call: &mut RequestContext, reason: &str) -> ApiError {
    let is_admin = |state: &State, caller: Subject<'_>| {
        holds(state, caller, &admin_role(caller.role.account()))
    };
    match may_report_missing(call, is_admin) {
        Ok(true) => ApiError::Plain(StatusCode::NOT_FOUND, reason.to_owned()),
        Ok(false) => denied(&format!("permission denied: {reason}")),
        Err(error) => error,
    }
}
