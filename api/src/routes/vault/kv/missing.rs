//! Decides whether a read that has found nothing may say so.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_domain::access::rbac::is_allowed;
use conclave_domain::rules::kv;
use http::StatusCode;

use super::target::{Endpoint, Target, descendants};
use super::versions::SeenPath;
use crate::routes::vault::coverage::may_report_missing;

/// Turns status 404 into 403, unless the caller's privileges cover the path and no value there is hidden from it.
pub(super) fn or_forbidden(
    call: &mut RequestContext,
    target: &Target,
    is_list: bool,
    outcome: Result<ApiResponse, ApiError>,
) -> Result<ApiResponse, ApiError> {
    if outcome.as_ref().map_or_else(ApiError::status, |found| found.status) != StatusCode::NOT_FOUND
    {
        return outcome;
    }
    let path = target.path().unwrap_or(&target.mount);
    let is_missing = may_report_missing(call, |state, caller| {
        let seen = SeenPath { state, caller, path };
        let covers = |privilege: &str| kv::is_covered(state, caller, privilege, path);
        let has_key_with = |privilege: &str| {
            kv::variables(state, path).any(|(_, id)| is_allowed(state, caller, privilege, id))
        };
        let hides_secret =
            || kv::keys(state, path).next().is_some() && seen.keys().next().is_none();
        let is_narrow = kv::has_narrow_privileges(state, &target.mount);
        if is_list {
            let hides_entry = || {
                descendants(state, path.account(), &target.prefix).any(|(rest, id)| {
                    rest.contains('/') && kv::has_value(state, id) && !seen.sees(id)
                })
            };
            let others: &[&str] = if is_narrow { &["list"] } else { &["execute", "update"] };
            (covers("read")
                || others.iter().copied().any(covers)
                || kv::may_add_keys(state, caller, path))
                && !hides_entry()
        } else if target.endpoint == Endpoint::Metadata {
            let others: &[&str] = if is_narrow { &["metadata"] } else { &["execute", "update"] };
            let mut privileges = others.iter().copied().chain(["read"]);
            (privileges.any(|one| covers(one) || has_key_with(one))
                || !is_narrow && seen.sees_all_keys())
                && !hides_secret()
        } else {
            (covers("execute") || has_key_with("execute")) && !hides_secret()
        }
    });
    if is_missing? { outcome } else { Err(ApiError::FORBIDDEN) }
}
