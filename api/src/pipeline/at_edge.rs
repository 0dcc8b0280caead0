//! Confines the requests of an edge to what it can answer as a voter would.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_domain::access::rbac::is_visible;
use conclave_domain::model::kv::KvPath;
use conclave_domain::types::id::ResourceId;
use http::StatusCode;

/// The routes that describe the edge itself.
const STATUS_ROUTES: [&str; 14] = [
    "root.show",
    "root.options",
    "health.show",
    "health.live",
    "health.ready",
    "health.leader",
    "info.show",
    "metrics.show",
    "authenticators.list",
    "vault.health",
    "vault.init",
    "vault.leader",
    "vault.seal_status",
    "whoami.show",
];
const LOGIN_ROUTES: [&str; 10] = [
    "authn.login",
    "authn.authenticate",
    "authn.authenticate_jwt",
    "authn.authenticate_service",
    "vault.login",
    "vault.token",
    "vault.named_token",
    "vault.renew_token",
    "vault.renew_named_token",
    "vault.create_token",
];
const READ_ROUTES: [&str; 11] = [
    "resources.check",
    "secrets.get",
    "secrets.batch",
    "folders.show",
    "folders.export",
    KV_READ,
    "vault.mount",
    "vault.mounts",
    "vault.mounts_by_class",
    "vault.listed_mount",
    "vault.capabilities",
];
/// Its handler reports a path as missing only if the edge has all of it, and the caller's privileges cover it.
const KV_READ: &str = "vault.kv_read";

/// Refuses any other route. That comes before the credential, which may be meant for the cluster.
pub(super) fn check_route(call: &RequestContext) -> Result<(), ApiError> {
    let name = call.route.name;
    if STATUS_ROUTES.contains(&name) {
        return Ok(());
    }
    if !READ_ROUTES.contains(&name) && !LOGIN_ROUTES.contains(&name) {
        return Err(call.services.not_at_edge("this request"));
    }
    call.services.stuck_reason().map_or(Ok(()), |reason| Err(ApiError::unavailable(reason)))
}

/// Clients take status 404 for a deletion, so it becomes 403 unless the edge knows. All such refusals have one text,
/// which would otherwise reveal what the edge holds.
pub(super) fn confine(
    call: &mut RequestContext,
    outcome: Result<ApiResponse, ApiError>,
) -> Result<ApiResponse, ApiError> {
    let status = outcome.as_ref().map_or_else(ApiError::status, |response| response.status);
    if !READ_ROUTES.contains(&call.route.name)
        || !matches!(status, StatusCode::FORBIDDEN | StatusCode::NOT_FOUND)
        || status == StatusCode::NOT_FOUND && is_known_to_be_missing(call, outcome.as_ref().err())
    {
        return outcome;
    }
    let cluster = call.services.voters_url().unwrap_or_default();
    Err(ApiError::Plain(
        StatusCode::FORBIDDEN,
        format!(
            "permission denied, or this edge does not hold all of that; the cluster is at {cluster}"
        ),
    ))
}

fn is_known_to_be_missing(call: &mut RequestContext, error: Option<&ApiError>) -> bool {
    let Some(ApiError::SecretMissing { id }) = error else { return call.route.name == KV_READ };
    let Ok(id) = id.parse::<ResourceId>() else { return false };
    let mut sees = |id: &ResourceId| {
        call.with_view(|view, caller| Ok(is_visible(view.state, caller.as_subject(), id)))
            == Ok(true)
    };
    let folder = KvPath::of(&id).map(|(path, _)| path.folder());
    sees(&id)
        || folder.filter(|one| sees(one)).is_some_and(|one| call.require_whole(&one, false).is_ok())
}
