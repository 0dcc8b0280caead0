//! `GET /history`: the changes in the caller's account, oldest first.

use conclave_api_core::audit::event_types::EVENT_TYPES;
use conclave_api_core::audit::filter::HistoryFilter;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_operations::socket::to_bytes;
use conclave_operations::{Operation, SearchHistory};

use super::request::{add_audit_event, authorize, number, one_of, text, time};
use crate::routes::operations::operate;

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    add_audit_event(call, "the change history");
    let access = authorize(call)?;
    let query = &call.query;
    let filter = HistoryFilter {
        from: number(query, "from")?.unwrap_or(0),
        from_event: number(query, "from_event")?.unwrap_or(0),
        to: number(query, "to")?,
        role: text(query, "role"),
        about: text(query, "about"),
        event: one_of(query, "event", EVENT_TYPES)?,
        since: access.since(time(query, "since")?),
        until: time(query, "until")?,
    };
    let body = to_bytes(&SearchHistory { filter })
        .map_err(|error| ApiError::Internal(error.to_string()))?;
    operate(call, SearchHistory::SPEC.name, body, None).await
}
