//! `GET /accounts`: lists the names of all accounts.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_domain::types::id::AccountName;

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    super::add_audit_event(call, "list", None);
    let names: Vec<String> = call.with_view(|view, caller| {
        super::require_privilege(view.state, caller.as_subject(), "read")?;
        let names = view.state.accounts().map(|(name, _)| name);
        Ok(names.filter(|name| !name.is_internal()).map(AccountName::to_string).collect())
    })?;
    Ok(ApiResponse::json(&names))
}
