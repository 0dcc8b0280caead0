//! `GET /roles/{account}/{kind}/{id}?members`: lists the direct members of this role.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::authorize;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::documents;
use conclave_api_types::resources::Count;

use super::{add_audit_event, search_filter};

/// The default limit if there is an offset.
const LIMIT_WITH_OFFSET: usize = 10;

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let role = add_audit_event(call, "members", "list")?;
    let number = |name: &'static str| match call.query.non_blank(name) {
        None => Ok(None),
        Some(text) => text.trim().parse::<usize>().map(Some).map_err(|_not_a_number| {
            ApiError::InvalidArgument(format!("'{name}' contains an invalid value."))
        }),
    };
    let (limit, offset) = (number("limit")?, number("offset")?);
    let limit = limit.or(offset.map(|_| LIMIT_WITH_OFFSET)).unwrap_or(usize::MAX);
    let matches = search_filter(call);
    let mut rows = call.with_view(|view, caller| {
        authorize::require_visible(view.state, caller.as_subject(), &role)?;
        Ok(documents::members(view.state, &role))
    })?;
    rows.retain(|row| matches(row.member()));
    // Unlike that of resources, Conjur's count of members ignores the page.
    if call.query.has("count") {
        return Ok(ApiResponse::json(&Count { count: rows.len() }));
    }
    let rows = rows.into_iter().skip(offset.unwrap_or(0)).take(limit);
    Ok(ApiResponse::json(&rows.collect::<Vec<_>>()))
}
