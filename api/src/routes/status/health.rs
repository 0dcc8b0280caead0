//! `/health`: reports whether this node is alive, and whether it is ready to serve.
//!
//! `/health` is 200 when ready and 502 when not, as load balancers for Conjur expect; it is also
//! 502 on a node whose role is not in
//! [`Settings::health_ok_for`](conclave_api_core::settings::Settings::health_ok_for). `/health/live` is always
//! 200, `/health/ready` and `/health/leader` are 200 or 503. `/remote_health/{member}` returns the
//! health of another member.
//!
//! When a check is for the leader only, the leader first confirms with a majority that it still
//! leads. So an old leader that was paused or cut off does not report healthy beside the new one.

use conclave_api_core::error::ApiError;
use conclave_api_core::health::{DRAINING, HealthReport, confirm_leadership};
use conclave_api_core::ports::{HealthError, RaftRole};
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::status::{Leadership, Liveness, Readiness};
use http::StatusCode;
use http::header::{HeaderName, HeaderValue};
use serde_json::json;

/// The status and header that load balancers check.
const fn health_status(ok: bool) -> (StatusCode, HeaderValue) {
    if ok {
        (StatusCode::OK, HeaderValue::from_static("OK"))
    } else {
        (StatusCode::BAD_GATEWAY, HeaderValue::from_static("NOT OK"))
    }
}

const CONJUR_HEALTH_HEADER: HeaderName = HeaderName::from_static("conjur-health");
/// Tells a load balancer to prefer nodes that do not send it.
const FALLBACK_HEADER: HeaderName = HeaderName::from_static("x-conclave-fallback");
/// Lets a production load balancer refuse a rehearsal, which has certificates of the same CA.
const REHEARSAL_HEADER: HeaderName = HeaderName::from_static("x-conclave-rehearsal");

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let mut report = HealthReport::of(&call.services);
    let healthy_roles = call.services.settings().health_ok_for;
    if report.status.role == RaftRole::Leader && !healthy_roles.contains(RaftRole::Standby) {
        report.is_role_wanted &= confirm_leadership(&call.services).await;
    }
    let (status, word) = health_status(report.exclusion_reason().is_none());
    Ok(mark_rehearsal(
        ApiResponse::json(&report.document()).status(status).header(CONJUR_HEALTH_HEADER, word),
    ))
}

fn mark_rehearsal(response: ApiResponse) -> ApiResponse {
    if conclave_api_core::rehearsal::is_active() {
        response.header(REHEARSAL_HEADER, HeaderValue::from_static("true"))
    } else {
        response
    }
}

/// The health of another member. Only names of members are accepted, so that this node calls no
/// other hosts.
pub(crate) async fn remote(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let member = call.params.name.clone().unwrap_or_default();
    match call.services.proposer.member_health(&member).await {
        Ok(health) => {
            let (status, word) = health_status(health.ok);
            Ok(ApiResponse::json_bytes(health.document)
                .status(status)
                .header(CONJUR_HEALTH_HEADER, word))
        }
        Err(HealthError::ThisNode) => show(call).await,
        Err(HealthError::MemberNotFound) => {
            Ok(ApiResponse::json(&json!({"ok": false, "error": "member not found"}))
                .status(StatusCode::NOT_FOUND))
        }
        Err(HealthError::Unreachable(reason)) => {
            // The reason can contain addresses, which must not be public.
            tracing::info!(member, reason, "health.unreachable");
            let (status, word) = health_status(false);
            Ok(ApiResponse::json(&json!({"ok": false, "error": "the member cannot be reached"}))
                .status(status)
                .header(CONJUR_HEALTH_HEADER, word))
        }
    }
}

pub(crate) async fn live(_call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    Ok(ApiResponse::json(&Liveness { alive: true }))
}

/// A draining node still serves connected clients. Some load balancers, such as HAProxy with
/// `disable-on-404`, recognise this by the status 404 and keep existing connections.
pub(crate) async fn ready(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let report = HealthReport::of(&call.services);
    let obstacle = report.not_ready_reason();
    let status = match obstacle {
        Some(DRAINING) => StatusCode::NOT_FOUND,
        obstacle => ready_status(obstacle.is_none()),
    };
    let readiness = Readiness { ready: obstacle.is_none(), reason: obstacle.map(str::to_owned) };
    let response = mark_rehearsal(ApiResponse::json(&readiness).status(status));
    Ok(if report.status.role == RaftRole::Passive {
        response.header(FALLBACK_HEADER, HeaderValue::from_static("passive"))
    } else {
        response
    })
}

pub(crate) async fn leader(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let may_serve = HealthReport::of(&call.services).not_ready_reason().is_none();
    let leads = may_serve && confirm_leadership(&call.services).await;
    let term = call.services.proposer.status().term;
    Ok(ApiResponse::json(&Leadership { leader: leads, term: Some(term) })
        .status(ready_status(leads)))
}

const fn ready_status(yes: bool) -> StatusCode {
    if yes { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }
}
