//! Recognizes the operations after which the newest audit records can be missing without a gap record.

use std::ops::ControlFlow;

use conclave_api_core::audit::StoredRecord;
use conclave_api_core::audit::filter::{AuditFilter, AuditSearch as _};
use conclave_api_core::error::ApiError;
use conclave_api_core::wire::time::milliseconds;
use conclave_domain::types::budget::Budget;
use conclave_domain::types::time::{LogIndex, Timestamp};
use conclave_storage::audit::Order;
use conclave_storage::{StorageError, View};

const LOSSES: [&str; 5] = ["promote-site", "recover", "remove-dead", "remove-member", "restore"];

pub(super) fn may_lose_records(record: &StoredRecord) -> bool {
    record.msgid == "cluster"
        && record.result == "success"
        && LOSSES.contains(&record.operation.as_str())
        && record.field("reachable") != Some("true")
}

/// Whether there was such an operation since a time. It reads only what the index selects.
pub(super) fn may_have_lost_records(
    view: &View<'_>,
    since: Timestamp,
    budget: Budget<'_>,
) -> Result<bool, ApiError> {
    let unreadable = |fault| ApiError::unreadable_chain(&fault);
    let mut is_found = predates_timeline(view, since).map_err(unreadable)?;
    // The index has the values of all subjects, including that of `reachable`.
    let (subject, since) = (Some("false".to_owned()), Some(milliseconds(since)));
    let filter = AuditFilter { subject, since, ..AuditFilter::default() };
    let (chain, mut numbers) = (view.audit_chain(), 0..u64::MAX);
    while !numbers.is_empty() && !is_found {
        budget.check()?;
        let progress = chain.search(&filter.query(), numbers, Order::NewestFirst, |_, record| {
            is_found = StoredRecord::from_text(&record.text)
                .is_some_and(|one| may_lose_records(&one) && filter.matches_content(&[], &one));
            if is_found { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        numbers = progress.map_err(unreadable)?.remaining;
    }
    Ok(is_found)
}

/// Whether a time may be before the last restore, recovery or promotion.
fn predates_timeline(view: &View<'_>, time: Timestamp) -> Result<bool, StorageError> {
    let start = view.state.retention().map_or(0, |row| row.timeline_start.0);
    let Some(before) = start.checked_sub(1) else { return Ok(false) };
    Ok(view
        .journal()
        .next_in_history(LogIndex(before))?
        .is_none_or(|(_, began_at)| time <= began_at))
}
