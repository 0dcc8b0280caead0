//! `GET /events`: opens an event stream, which the pipeline then delivers, or serves one long poll.

use std::sync::Arc;

use conclave_api_core::audit::event_types::EVENT_TYPES;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::timeline;
use conclave_api_core::wire::path::canonical;
use conclave_domain::state::State;
use conclave_domain::types::id::Id;
use conclave_domain::types::time::LogIndex;
use http::StatusCode;
use http::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use serde_json::json;
use tokio::time::Instant;

use super::journal::{path_prefix, require_journal, unreadable};
use crate::events::batch::{check_position, oldest_position};
use crate::events::feed::{Feed, SILENCE_MAX};
use crate::events::reader::Hub;
use crate::events::wire::{cursor, parse_cursor, with_cursors};
use crate::events::{EndReason, Filter, Message, ScanError};

const EVENT_STREAM: &str = "text/event-stream";

pub(crate) async fn watch(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let hub = call.extensions.get::<Arc<Hub>>().cloned();
    let hub = hub.ok_or_else(|| ApiError::Internal("the request has no event hub".into()))?;
    let mut feed = match call.extensions.remove::<Feed>() {
        Some(feed) => feed,
        None => open(call, &hub).await?,
    };
    let accept = call.header("accept").unwrap_or_default().to_ascii_lowercase();
    let is_poll = accept.contains("application/json") && !accept.contains(EVENT_STREAM);
    if is_poll && (!call.may_wait() || requested_cursor(call).is_none()) {
        return poll_response(call, &hub, feed).await;
    }
    call.begin_waiting()?;
    if is_poll {
        wait_for_messages(call, &mut feed).await?;
    }
    call.extensions.insert(feed);
    Ok(ApiResponse::empty(StatusCode::OK)
        .header(CONTENT_TYPE, HeaderValue::from_static(EVENT_STREAM))
        .header(HeaderName::from_static("x-accel-buffering"), HeaderValue::from_static("no")))
}

async fn open(call: &mut RequestContext, hub: &Hub) -> Result<Feed, ApiError> {
    let filter = filter(call)?;
    let until = call.query.value("until").map(|text| {
        text.parse().map(LogIndex).map_err(|_| {
            ApiError::InvalidArgument(format!("'until' must be a log index, got {text:?}"))
        })
    });
    let until = until.transpose()?;
    if call.services.is_draining() {
        return Err(ApiError::unavailable("this node is draining; use another node"));
    }
    call.check_staleness()?;
    let after = start(call, hub).await?;
    check_position(&call.version().view(), after).map_err(|error| refusal(call, hub, error))?;
    Ok(Feed::new(call, hub, filter, after, until))
}

fn requested_cursor(call: &RequestContext) -> Option<&str> {
    let after = call.query.value("after");
    call.header("last-event-id").filter(|id| !id.is_empty()).or(after)
}

async fn start(call: &mut RequestContext, hub: &Hub) -> Result<LogIndex, ApiError> {
    let Some(text) = requested_cursor(call) else { return Ok(call.version().view().applied) };
    let (requested, index) = parse_cursor(text).ok_or_else(|| {
        ApiError::InvalidArgument(format!(
            "invalid cursor {text:?}; specify the ID of a message or a log index"
        ))
    })?;
    let requested = requested.map(str::to_owned);
    if requested.is_some_and(|requested| requested != hub.timeline(&call.version().view())) {
        return Err(refusal(call, hub, ScanError::Diverged));
    }
    call.wait_for_index(index.0).await?;
    Ok(index)
}

fn filter(call: &RequestContext) -> Result<Filter, ApiError> {
    let account = &call.caller()?.account;
    let resources = call.query.values("resource").map(|text| {
        let id = Id::parse(text, Some(account)).and_then(canonical);
        id.ok().filter(|id| id.account() == account).ok_or_else(|| {
            ApiError::InvalidArgument(format!(
                "'resource' must have the form KIND:ID or {account}:KIND:ID, got {text:?}"
            ))
        })
    });
    let events = call.query.values("event").map(|name| {
        EVENT_TYPES.contains(&name).then(|| name.to_owned()).ok_or_else(|| {
            let known = EVENT_TYPES.join(", ");
            ApiError::InvalidArgument(format!(
                "unknown event type {name:?}; specify one of: {known}"
            ))
        })
    });
    if call.query.values("prefix").count() > 1 {
        return Err(ApiError::InvalidArgument("'prefix' can be specified only once".into()));
    }
    Ok(Filter {
        resources: resources.collect::<Result<_, _>>()?,
        prefix: path_prefix(call)?,
        events: events.collect::<Result<_, _>>()?,
    })
}

/// Stops before the first page with messages, which is read again once the pipeline has verified the caller.
async fn wait_for_messages(call: &mut RequestContext, feed: &mut Feed) -> Result<(), ApiError> {
    let deadline = Instant::now() + SILENCE_MAX;
    call.deadline += SILENCE_MAX;
    while let Ok(page) = feed.peek(call).await?
        && page.messages.is_empty()
    {
        feed.advance(page);
        if feed.is_complete() || call.services.ends_waits() || Instant::now() >= deadline {
            break;
        }
        feed.wait(deadline).await;
    }
    Ok(())
}

async fn poll_response(
    call: &mut RequestContext,
    hub: &Hub,
    mut feed: Feed,
) -> Result<ApiResponse, ApiError> {
    call.check_staleness()?;
    let page = feed.peek(call).await?.map_err(|error| refusal(call, hub, error))?;
    let mut messages = feed.advance(page);
    messages.extend(feed.is_complete().then_some(Message::End { reason: EndReason::Until }));
    messages.push(feed.progress(&call.services));
    Ok(ApiResponse::json(&with_cursors(&feed.timeline, &messages)))
}

fn refusal(call: &mut RequestContext, hub: &Hub, error: ScanError) -> ApiError {
    let version = call.version();
    let view = version.view();
    let oldest = match require_journal(view.state) {
        Ok(retention) => cursor(&hub.timeline(&view), oldest_position(retention).0),
        Err(error) => return error,
    };
    let (reason, problem) = match error {
        ScanError::Storage(error) => return unreadable(error),
        ScanError::Diverged => (
            EndReason::Diverged,
            "the cursor belongs to another cluster or predates a restore, recovery or site promotion",
        ),
        ScanError::NoJournal | ScanError::Compacted { .. } => {
            (EndReason::Compacted, "the events after the cursor are no longer retained")
        }
    };
    let mut fields = json!({"reason": reason, "oldest": oldest});
    if let Some(index) = common_index(call, hub, view.state) {
        fields["common_index"] = index.into();
    }
    ApiError::Gone { message: format!("{problem}; the oldest valid cursor is {oldest}"), fields }
}

/// The last entry that the cursor's timeline is known to share with this one, if a promotion has replaced it.
fn common_index(call: &RequestContext, hub: &Hub, state: &State) -> Option<u64> {
    match parse_cursor(requested_cursor(call)?)? {
        (Some(earlier), _) => hub.common_index(&call.services, earlier),
        (None, index) if timeline::has_skipped(state, index) => {
            call.services.proposer.forks().last().map(|fork| fork.kept_index)
        }
        (None, _) => None,
    }
}
