//! `GET /whoami`: shows the caller's identity, as in its token.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::time;
use conclave_api_types::authn::WhoAmI;
use conclave_domain::types::time::Timestamp;
use http::header::USER_AGENT;

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let user = call.user();
    call.add_audit_event(
        "identity-check",
        "check",
        vec![("role".into(), user.clone())],
        format!("{user} checked its identity using whoami"),
        format!("{user} failed to check its identity using whoami"),
    );
    let caller = call.with_view(|_, caller| Ok(caller.clone()))?;
    let answer = WhoAmI {
        client_ip: call.client_ip.to_string(),
        user_agent: call.header(USER_AGENT.as_str()).map(str::to_owned),
        account: caller.account.to_string(),
        username: caller.subject.clone(),
        token_issued_at: time::with_offset(Timestamp(caller.issued_at.saturating_mul(1000))),
        groups: caller.groups.iter().map(|group| group.identifier().to_owned()).collect(),
    };
    Ok(ApiResponse::json(&answer))
}
