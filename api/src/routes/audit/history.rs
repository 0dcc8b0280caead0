//! `GET /history`: the changes in the caller's account, oldest first.

use std::sync::Arc;

use conclave_api_core::audit::event_types::EVENT_TYPES;
use conclave_api_core::audit::filter::HistoryFilter;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;

use super::request::{add_audit_event, authorize, check_ids, number, one_of, text, time};
use crate::events::read_history;
use crate::routes::journal::unreadable;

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
        event: one_of(query, "event", &EVENT_TYPES)?,
        since: access.since(time(query, "since")?),
        until: time(query, "until")?,
    };
    let (caller, cache) = (Arc::clone(call.caller()?), call.services.page_cache.clone());
    let page = access.search(call, move |view, budget| {
        let page = read_history(view, &cache, Some(caller.as_subject()), &filter, budget);
        let page = page.map_err(unreadable)?;
        if filter.from == 0 && page.entries.is_empty() {
            check_ids([("about", &filter.about), ("role", &filter.role)])?;
        }
        Ok(ApiResponse::json(&page))
    });
    page.await
}
