//! `GET /cluster`, `/cluster/history` and `/cluster/certificates`: the members, their last day, and the
//! cluster's own certificates. Rights are checked on the local view, since these routes are needed most when
//! there is no leader.

use std::sync::Arc;

use conclave_api_core::error::ApiError;
use conclave_api_core::ports::{ClusterReporter, ReportError};
use conclave_api_core::request::authorize::require_cluster_read;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use serde_json::Value;

pub(crate) async fn members(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    respond(authorize(call, "members")?.members().await)
}

pub(crate) async fn status(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let reporter = authorize(call, "status")?;
    let account = call.caller()?.account.clone();
    respond(reporter.status(account).await)
}

pub(crate) async fn history(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    respond(authorize(call, "history")?.history())
}

pub(crate) async fn certificates(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    respond(authorize(call, "certificates")?.certificates().await)
}

fn authorize(call: &mut RequestContext, what: &str) -> Result<Arc<dyn ClusterReporter>, ApiError> {
    let user = call.user();
    call.add_audit_event(
        "cluster",
        "show",
        vec![("report".into(), what.to_owned())],
        format!("{user} viewed the cluster {what}"),
        format!("{user} failed to view the cluster {what}"),
    );
    let accounts = call.services.settings().cluster_accounts.clone();
    let _permit = call.with_view(|view, caller| {
        require_cluster_read(view.state, caller.as_subject(), &accounts)
    })?;
    call.services.cluster_reporter()
}

fn respond(report: Result<Value, ReportError>) -> Result<ApiResponse, ApiError> {
    let document = report.map_err(|error| ApiError::unavailable(error.0))?;
    Ok(ApiResponse::json(&document))
}
