//! `GET /audit/records`: the audit records of the caller's account as they are stored, oldest first.

use conclave_api_core::audit::filter::{AuditFilter, AuditSearch as _, widen_to_folder};
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;

use super::predecessor::first_own_record;
use super::request::{add_audit_event, authorize, check_spelling, common_filter, number, text};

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
        let is_first_page = filter.from == 0;
        widen_to_folder(view.state, Some(&account), &mut filter.subject);
        filter.from = filter.from.max(first_own_record(view, &account, budget)?);
        let page = filter.search(view.audit_chain(), Some(&account), budget);
        let page = page.map_err(|fault| ApiError::unreadable_chain(&fault))?;
        if is_first_page && page.records.is_empty() {
            check_spelling(&filter)?;
        }
        Ok(ApiResponse::json(&page))
    });
    page.await
}
