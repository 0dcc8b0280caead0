//! `/v1/sys/…`: whether the server can sign or serve reads, as load balancers and clients of Vault ask.

use conclave_api_core::error::ApiError;
use conclave_api_core::health::HealthReport;
use conclave_api_core::ports::RaftRole;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::query::Query;
use conclave_domain::model::feature_level;
use conclave_domain::types::time::Timestamp;
use http::StatusCode;
use serde_json::{Value, json};

/// A version of Vault whose API this is; clients choose by it.
const VERSION: &str = "1.17.0";

struct State {
    sealed: bool,
    can_sign: bool,
    standby: bool,
}

fn state(call: &RequestContext) -> State {
    let services = &call.services;
    let status = services.proposer.status();
    let forwards = services.settings().forward_writes;
    let sealed = services.ciphers.cipher().is_none();
    let can_write = match status.role {
        RaftRole::Follower => forwards && status.leader.is_some(),
        RaftRole::Leader | RaftRole::Standby | RaftRole::Passive => status.leader.is_some(),
        RaftRole::Candidate | RaftRole::Joining | RaftRole::Stopped => false,
    };
    let has_cas = services.state.read(|view| view.state.feature_level())
        >= feature_level::CERTIFICATE_SERVICE;
    State {
        sealed,
        can_sign: can_write && has_cas && !sealed,
        standby: status.role != RaftRole::Leader,
    }
}

/// Codes that clients choose for the states of a node.
pub(crate) const HEALTH_CODES: [u16; 8] = [204, 299, 429, 472, 473, 500, 501, 502];

/// The code that a client wants for a state instead of the usual one.
pub(crate) fn replaced_code(query: &Query, name: &str) -> Option<StatusCode> {
    let code: u16 = query.non_blank(name)?.parse().ok()?;
    let is_known = matches!(code, 200 | 503) || HEALTH_CODES.contains(&code);
    StatusCode::from_u16(code).ok().filter(|_| is_known)
}

/// What a sealed node answers.
pub(crate) fn sealed_health(now: Timestamp) -> Value {
    health_document(now, true, true)
}

fn health_document(now: Timestamp, sealed: bool, standby: bool) -> Value {
    json!({
        "initialized": true,
        "sealed": sealed,
        "standby": standby,
        "performance_standby": false,
        "replication_performance_mode": "disabled",
        "replication_dr_mode": "disabled",
        "server_time_utc": now.seconds(),
        "version": VERSION,
        "cluster_name": "conclave",
        "cluster_id": "",
    })
}

pub(crate) fn seal_document(sealed: bool) -> Value {
    json!({
        "type": "shamir",
        "initialized": true,
        "sealed": sealed,
        "t": 1,
        "n": 1,
        "progress": 0,
        "nonce": "",
        "version": VERSION,
        "storage_type": "raft",
        "cluster_name": "conclave",
        "cluster_id": "",
    })
}

/// 200 on every node that can have things signed, and with `standbyok` on every node that can serve reads.
/// Query parameters may replace the codes.
pub(crate) async fn health(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let State { sealed, can_sign, standby } = state(call);
    // As in Vault, the parameter alone means true.
    let is_set = |name| {
        call.query.value(name).is_some_and(|value| {
            ["", "1", "t", "true"].iter().any(|yes| value.eq_ignore_ascii_case(yes))
        })
    };
    let accepts_standby = ["standbyok", "perfstandbyok"].map(is_set).contains(&true);
    let can_read = || HealthReport::of(&call.services).not_ready_reason().is_none();
    let (name, code) = match (can_sign || accepts_standby && can_read(), sealed) {
        (true, _) => ("activecode", StatusCode::OK),
        (false, true) => ("sealedcode", StatusCode::SERVICE_UNAVAILABLE),
        (false, false) => ("standbycode", StatusCode::SERVICE_UNAVAILABLE),
    };
    let document = health_document(call.now, sealed, standby && !can_sign);
    let code = replaced_code(&call.query, name).unwrap_or(code);
    Ok(ApiResponse::json(&document).status(code))
}

/// A node that answers has a cluster.
pub(crate) async fn init(_call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    Ok(ApiResponse::json(&json!({ "initialized": true })))
}

/// Every node that can sign serves all requests, so it is presented as a server without standbys.
pub(crate) async fn leader(_call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    Ok(ApiResponse::json(&json!({
        "ha_enabled": false,
        "is_self": false,
        "leader_address": "",
        "leader_cluster_address": "",
        "performance_standby": false,
    })))
}

pub(crate) async fn seal_status(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let State { sealed, .. } = state(call);
    Ok(ApiResponse::json(&seal_document(sealed)))
}
