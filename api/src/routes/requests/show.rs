//! `GET /requests/{account}/{id}`, and `GET /requests/{account}/{id}/decision`, which waits while it is pending.

use std::time::Duration;

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::requests::{AccessRequestDetails, AccessRequestDocument};
use tokio::time::{Instant, sleep};

use super::document::{describe, find, named};
use super::{approvers, consequences};

const WAIT_SECONDS_MAX: u32 = 25;
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (key, now) = (named(call, "show", "viewed")?, call.now);
    call.with_budget(|view, caller, budget| {
        let stored = find(view.state, caller.as_subject(), &key)?;
        let mut warnings = Vec::new();
        let current =
            stored.is_pending(now).then(|| consequences::review(view.state, stored, &mut warnings));
        let request = current.as_ref().unwrap_or(stored);
        let access = request
            .is_pending(now)
            .then(|| consequences::gains(view.state, request, &mut warnings, budget));
        let fetched = request.started_at.map(|start| {
            consequences::fetched(
                view,
                caller.as_subject(),
                request,
                (start, now),
                &mut warnings,
                budget,
            )
        });
        Ok(ApiResponse::json(&AccessRequestDetails {
            request: AccessRequestDocument {
                possible_approvers: approvers::possible(view.state, request, now),
                ..describe(view.state, caller.as_subject(), (&key, request), now)
            },
            access: access.transpose()?,
            fetched: fetched.transpose()?,
            warnings,
        }))
    })
}

pub(crate) async fn decision(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let key = named(call, "watch", "waited for")?;
    let seconds = call.number("wait", 0..=WAIT_SECONDS_MAX)?.unwrap_or(WAIT_SECONDS_MAX);
    let deadline = Instant::now() + Duration::from_secs(seconds.into());
    loop {
        let now = call.services.clock.now();
        let (document, is_pending) = call.with_view(|view, caller| {
            let request = find(view.state, caller.as_subject(), &key)?;
            Ok((
                describe(view.state, caller.as_subject(), (&key, request), now),
                request.is_pending(now),
            ))
        })?;
        if !is_pending
            || Instant::now() >= deadline
            || call.services.ends_waits()
            || !call.may_wait()
        {
            return Ok(ApiResponse::json(&document));
        }
        call.begin_waiting()?;
        sleep(CHECK_INTERVAL).await;
    }
}
