//! `GET /requests/{account}`: the requests that the caller can see, and the groups that it can request.

use std::cmp::Reverse;

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::requests::{AccessRequestList, RequestableGroup};
use conclave_domain::access::rbac;
use conclave_domain::rules::access_request::{Rules, may_see};
use conclave_domain::types::id::ResourceKind;

use super::approvers::count_awaiting;
use super::document::describe;

const LIMIT: u32 = 100;
const LIMIT_MAX: u32 = 1000;

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (account, user, now) = (call.account()?.clone(), call.user(), call.now);
    let (did, tried) = (
        format!("{user} listed requests for access"),
        format!("{user} failed to list requests for access"),
    );
    call.add_audit_event("request", "list", Vec::new(), did, tried);
    if account != call.caller()?.account {
        return Err(ApiError::NOT_FOUND);
    }
    let wants_closed = call.boolean("all")?;
    let limit = call.number("limit", 1..=LIMIT_MAX)?.unwrap_or(LIMIT) as usize;
    let offset = call.number("offset", 0..=u32::MAX)?.unwrap_or(0) as usize;
    call.with_view(|view, caller| {
        let (state, viewer) = (view.state, caller.as_subject());
        let mut found = state.access_requests().of_account(&account);
        found.retain(|(_, one)| {
            (wants_closed || one.closure_at(now).is_none()) && may_see(state, viewer, one)
        });
        found.sort_by_key(|(_, one)| Reverse(one.created_at));
        let page = found.iter().skip(offset).take(limit);
        let groups =
            rbac::visible_resources(state, viewer, Some(&account), Some(ResourceKind::Group));
        let groups = groups.filter_map(|(group, _)| {
            let rules = Rules::of(state, group)
                .ok()
                .filter(|_| rbac::is_allowed(state, viewer, "request", group))?;
            Some(RequestableGroup {
                group: group.to_text(),
                max_ttl: rules.max_ttl.as_secs(),
                approvals_required: rules.approvals,
            })
        });
        Ok(ApiResponse::json(&AccessRequestList {
            requests: page.map(|one| describe(state, viewer, *one, now)).collect(),
            count: found.len(),
            to_approve: Some(count_awaiting(state, viewer, now)),
            groups: groups.take(LIMIT_MAX as usize).collect(),
        }))
    })
}
