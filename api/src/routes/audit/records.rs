//! `GET /audit/records`: the audit records of the caller's account as they are stored, oldest first.

use conclave_api_core::audit::filter::{AuditFilter, AuditSearch as _};
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;

use super::predecessor::first_own_record;
use super::request::{add_audit_event, authorize, common_filter, number, text};

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    add_audit_event(call, "audit records");
    let access = authorize(call)?;
    let query = &call.query;
    let common = common_filter(query)?;
    let mut filter = AuditFilter {
        from: number(query, "from")?.unwrap_or(0),
        node: number(query, "node")?,
        operation: text(query, "operation"),
        request: text(query, "request"),
        since: access.since(common.since),
        ..common
    };
    let account = call.caller()?.account.clone();
    let page = access.search(call, move |view, budget| {
        filter.from = filter.from.max(first_own_record(view, &account, budget)?);
        let page = filter.search(view.audit_chain(), Some(&account), budget);
        Ok(ApiResponse::json(&page.map_err(|fault| ApiError::unreadable_chain(&fault))?))
    });
    page.await
}
