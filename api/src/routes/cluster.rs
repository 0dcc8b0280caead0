//! `GET /cluster`: the leader and the members. Privileges are checked on the local view, since this route is needed
//! most when there is no leader.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::authorize::require_cluster_read;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;

pub(crate) async fn members(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    add_view_event(call, "members");
    let accounts = call.services.settings().cluster_accounts.clone();
    let _permit = call.with_view(|view, caller| {
        require_cluster_read(view.state, caller.as_subject(), &accounts)
    })?;
    let members = call.services.cluster_port()?.members().await;
    Ok(ApiResponse::json(&members.map_err(|error| ApiError::unavailable(error.0))?))
}

pub(super) fn add_view_event(call: &mut RequestContext, what: &str) {
    let user = call.user();
    call.add_audit_event(
        "cluster",
        "show",
        vec![("report".into(), what.to_owned())],
        format!("{user} viewed the cluster {what}"),
        format!("{user} failed to view the cluster {what}"),
    );
}
