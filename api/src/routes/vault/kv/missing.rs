//! Decides whether a request that has found nothing may say so.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::budget::off_runtime;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_domain::access::rbac::is_allowed;
use conclave_domain::rules::kv;
use http::StatusCode;

use super::target::{Target, descendants};
use super::versions::SeenPath;
use crate::routes::vault::coverage::may_report_missing;

/// What a request asks for.
#[derive(Clone, Copy)]
pub(super) enum Request {
    Data,
    Metadata,
    List,
    Patch,
}

/// Turns status 404 into 403, unless the caller's privileges cover the path and no value there is hidden from it.
pub(super) async fn or_forbidden(
    call: &mut RequestContext,
    target: &Target,
    request: Request,
    outcome: Result<ApiResponse, ApiError>,
) -> Result<ApiResponse, ApiError> {
    if outcome.as_ref().map_or_else(ApiError::status, |found| found.status) != StatusCode::NOT_FOUND
    {
        return outcome;
    }
    let path = target.path().unwrap_or(&target.mount);
    let decide = |call: &mut RequestContext| {
        may_report_missing(call, |state, caller| {
            let seen = SeenPath { state, caller, path };
            is_covered(seen, request) && !hides_value(seen, target, request)
        })
    };
    let is_missing = if target.is_small(call)? {
        decide(call)?
    } else {
        let _turn = call.scan_turn().await?;
        off_runtime(|| decide(call))?
    };
    if is_missing { outcome } else { Err(ApiError::FORBIDDEN) }
}

fn is_covered(seen: SeenPath<'_>, request: Request) -> bool {
    let SeenPath { state, caller, path } = seen;
    let on_path = |privilege: &&str| kv::is_covered(state, caller, privilege, path);
    let on_path_or_key = |privilege: &&str| {
        on_path(privilege)
            || kv::variables(state, path).any(|(_, id)| is_allowed(state, caller, privilege, id))
    };
    match (request, kv::has_narrow_privileges(state, path)) {
        (Request::Data, _) => on_path_or_key(&"execute"),
        (Request::Metadata, true) => ["read", "metadata"].iter().any(on_path_or_key),
        (Request::Metadata, false) => {
            ["read", "execute", "update"].iter().any(on_path_or_key) || seen.sees_all_keys()
        }
        (Request::List, is_narrow) => {
            let privileges: &[&str] =
                if is_narrow { &["read", "list"] } else { &["read", "execute", "update"] };
            privileges.iter().any(on_path) || kv::may_add_keys(state, caller, path)
        }
        (Request::Patch, _) => kv::may_patch(state, caller, path),
    }
}

fn hides_value(seen: SeenPath<'_>, target: &Target, request: Request) -> bool {
    let SeenPath { state, path, .. } = seen;
    match request {
        Request::List => descendants(state, path.account(), &target.prefix)
            .any(|(rest, id)| rest.contains('/') && kv::has_value(state, id) && !seen.sees(id)),
        Request::Data | Request::Metadata | Request::Patch => {
            kv::keys(state, path).next().is_some() && seen.keys().next().is_none()
        }
    }
}
