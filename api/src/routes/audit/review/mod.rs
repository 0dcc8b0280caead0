//! `GET /review/{account}`: each user and host, with its last login and the permits that it has not used.
//!
//! The audit trail is read once for all roles. A request reads one section of it and leaves the result in the page cache,
//! so no request outlasts its budget, and other searches get their turn. The cursor describes the whole question, so a
//! node that lacks the result merely starts again.

mod evidence;
mod permits;
mod roles;
mod trail;

use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::error::ApiError;
use conclave_api_core::page_cache::PageCache;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::time::milliseconds;
use conclave_api_types::review::ReviewPage;
use conclave_domain::types::budget::Budget;
use conclave_domain::types::id::{AccountName, Id, RoleId};
use conclave_domain::types::time::Timestamp;
use conclave_storage::View;

use self::roles::Reviewer;
use self::trail::{Question, Trail};
use super::arrival::late_members;
use super::predecessor::first_own_record;
use super::request;

const DAY_SECONDS: u32 = 24 * 60 * 60;
const PERIOD_SECONDS: u32 = 90 * DAY_SECONDS;
const PERIOD_DAYS_MAX: u32 = 3650;
const PERIOD_SECONDS_MAX: u32 = PERIOD_DAYS_MAX * DAY_SECONDS;

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    request::add_audit_event(call, "the roles and their unused permits");
    let seconds = call.number("unused_for", 1..=PERIOD_SECONDS_MAX)?.unwrap_or(PERIOD_SECONDS);
    let given = call.query.non_blank("cursor").map(Cursor::parse).transpose()?;
    let mut access = request::authorize_report(call)?;
    let caller = call.caller()?.clone();
    if *call.account()? != caller.account {
        return Err(ApiError::FORBIDDEN);
    }
    let cursor = if let Some(cursor) = given {
        cursor
    } else {
        let late_members = late_members(call).await?;
        access = request::authorize_report(call)?;
        let last = call.with_view(|view, _| Ok(view.state.audit_head().last))?;
        Cursor { began_at: call.now, last, late_members, after: None }
    };
    let (cache, now) = (call.services.page_cache.clone(), call.now);
    let page = access.search(call, move |view, budget| {
        let since = cursor.began_at.before(Duration::from_secs(seconds.into()));
        let question = Question { account: caller.account.clone(), since, last: cursor.last };
        let trail = read_further(view, &cache, question, budget)?;
        let complete_since = complete_since(view, &trail, &caller.account, now)?;
        let (records_read, record_count) = trail.progress();
        let (roles, next) = if trail.is_finished() {
            let reviewer = Reviewer {
                state: view.state,
                viewer: caller.as_subject(),
                trail: &trail,
                complete_since: if cursor.late_members > 0 { now } else { complete_since },
                now,
            };
            let (roles, last) = reviewer.page(cursor.after.as_ref(), budget)?;
            (roles, last.map(|last| Cursor { after: Some(last), ..cursor }))
        } else {
            (Vec::new(), Some(cursor.clone()))
        };
        if next.is_some() {
            cache.keep(view.state, &trail);
        }
        Ok(ApiResponse::json(&ReviewPage {
            since: milliseconds(since),
            complete_since: milliseconds(complete_since),
            late_members: cursor.late_members,
            records_read,
            record_count,
            roles,
            next: next.as_ref().map(Cursor::to_text),
        }))
    });
    page.await
}

/// What earlier requests have read, and the next section if there is one.
fn read_further(
    view: &View<'_>,
    cache: &PageCache,
    question: Question,
    budget: Budget<'_>,
) -> Result<Arc<Trail>, ApiError> {
    let head = view.state.audit_head();
    if question.last > head.last {
        return Err(ApiError::unavailable(
            "this node does not have all audit records of the review yet",
        ));
    }
    let mut trail = match cache.find(view.state, |one: &Trail| one.question == question) {
        Some(trail) if trail.is_finished() => return Ok(trail),
        Some(trail) => Trail::clone(&trail),
        None => {
            let first = first_own_record(view, &question.account, budget)?;
            Trail::new(question, first.max(head.first))
        }
    };
    trail.read_section(view, budget)?;
    Ok(Arc::new(trail))
}

fn complete_since(
    view: &View<'_>,
    trail: &Trail,
    account: &AccountName,
    now: Timestamp,
) -> Result<Timestamp, ApiError> {
    let created_at = view.state.account(account).map_or(now, |account| account.created_at);
    Ok(trail.incomplete_until(view, now)?.map_or(created_at, |until| until.max(created_at)))
}

/// The position in a review, and what its first request has found out.
#[derive(Clone)]
struct Cursor {
    began_at: Timestamp,
    /// The number of the last audit record to read.
    last: u64,
    late_members: usize,
    after: Option<RoleId>,
}

impl Cursor {
    fn to_text(&self) -> String {
        let after = self.after.as_ref().map_or_default(Id::to_text);
        format!("{}.{}.{}.{after}", self.began_at.0, self.last, self.late_members)
    }

    fn parse(text: &str) -> Result<Self, ApiError> {
        let parse = || {
            let mut parts = text.splitn(4, '.');
            Some(Self {
                began_at: Timestamp(parts.next()?.parse().ok()?),
                last: parts.next()?.parse().ok()?,
                late_members: parts.next()?.parse().ok()?,
                after: match parts.next()? {
                    "" => None,
                    role => Some(role.parse().ok()?),
                },
            })
        };
        parse().ok_or_else(|| {
            ApiError::InvalidArgument(format!(
                "invalid value {text:?} in 'cursor'; use the value of 'next' from the previous page"
            ))
        })
    }
}
