//! `GET /roles/{account}/{kind}/{id}?members`: lists the direct members of this role.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::authorize;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::documents;
use conclave_api_types::resources::Count;
use conclave_domain::types::id::ResourceKind;

use super::add_audit_event;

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
    let kinds: Vec<String> = call.query.values("kind").map(str::to_owned).collect();
    let search = call.query.non_blank("search").map(str::to_lowercase);
    let mut rows = call.with_view(|view, caller| {
        authorize::require_visible(view.state, caller.as_subject(), &role)?;
        Ok(documents::members(view.state, &role))
    })?;
    rows.retain(|row| {
        let of_kind = |kind: &String| kind.parse::<ResourceKind>() == Ok(row.member().kind());
        let found = |search: &String| row.member().identifier().to_lowercase().contains(search);
        (kinds.is_empty() || kinds.iter().any(of_kind)) && search.as_ref().is_none_or(found)
    });
    let rows = rows.into_iter().skip(offset.unwrap_or(0)).take(limit);
    if call.query.has("count") {
        return Ok(ApiResponse::json(&Count { count: rows.count() }));
    }
    Ok(ApiResponse::json(&rows.collect::<Vec<_>>()))
}
