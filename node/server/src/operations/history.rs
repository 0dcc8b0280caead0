//! Searches the change history, one page at a time, for the admin socket and for `GET /history`.

use std::time::Duration;

use conclave_api::events::{account_of, describe_event};
use conclave_api_core::audit::event_types::EVENT_TYPES;
use conclave_api_core::audit::filter::{is_within, matches_id};
use conclave_api_core::wire::time::milliseconds;
use conclave_common::clock::{format_time, monotonic};
use conclave_common::exit::{Context, Exit};
use conclave_domain::digest::hex;
use conclave_domain::id::AccountName;
use conclave_operations::SearchHistory;
use conclave_storage::{HistoryEntry, StateStore, StorageError};

use super::call::{Call, Outcome, Perform};
pub use crate::admin::protocol::{HistoryEvent, HistoryFilter, HistoryItem, HistoryPage};

/// Most events in a page.
const EVENTS_MAX: usize = 4_096;
/// A page ends after the entry during which this time has passed.
const SEARCH_TIME: Duration = Duration::from_millis(250);

impl Perform for SearchHistory {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let state = call.node.core.state.clone();
        let account = call.remote().map(|remote| remote.role.account().clone());
        let read = move || {
            read_page(&state, account.as_ref(), &self.filter)
                .context(Exit::Fault, "cannot read the history")
        };
        call.node.core.control.blocking(read).await
    }
}

/// Reads a page of the history of one account, or of the whole cluster. Blocks while the disk is read.
///
/// # Errors
/// When the state cannot be read.
pub fn read_page(
    state: &StateStore,
    account: Option<&AccountName>,
    filter: &HistoryFilter,
) -> Result<HistoryPage, StorageError> {
    let oldest = state.history(0, 1)?.first().map(|entry| entry.index);
    let last = state.applied_index();
    let mut page = HistoryPage { oldest, entries: Vec::new(), next: None, next_event: 0, last };
    let (mut next, mut room, deadline) = (filter.from, EVENTS_MAX, monotonic() + SEARCH_TIME);
    // One entry at a time, because that of a policy load can be large.
    while let Some(entry) = state.history(next, 1)?.pop()
        && filter.to.is_none_or(|to| entry.index <= to)
    {
        let mut matching = matching_events(&entry, account, filter);
        let events: Vec<_> = matching.by_ref().take(room).map(|(_, event)| event).collect();
        room -= events.len();
        if !events.is_empty() {
            page.entries.push(item(&entry, events));
        }
        if let Some((next_event, _)) = matching.next() {
            return Ok(HistoryPage { next: Some(entry.index), next_event, ..page });
        }
        next = entry.index + 1;
        if monotonic() >= deadline {
            return Ok(HistoryPage { next: Some(next), ..page });
        }
    }
    Ok(page)
}

/// The events that match, with their positions in the entry.
fn matching_events(
    entry: &HistoryEntry,
    account: Option<&AccountName>,
    filter: &HistoryFilter,
) -> impl Iterator<Item = (usize, HistoryEvent)> {
    let actor = entry.role.as_ref();
    let is_by = |role| actor.is_some_and(|actor| matches_id(&actor.to_string(), role));
    let is_selected = filter.role.as_deref().is_none_or(is_by)
        && is_within(&milliseconds(entry.at), filter.since.as_deref(), filter.until.as_deref());
    let events = if is_selected { entry.events.as_slice() } else { &[] };
    events
        .iter()
        .enumerate()
        .skip(if entry.index == filter.from { filter.from_event } else { 0 })
        .filter(move |(_, event)| account.is_none() || account_of(event, actor) == account)
        .map(|(position, event)| (position, describe_event(event)))
        .filter(|(_, event)| matches_event(event, filter))
}

fn matches_event(event: &HistoryEvent, filter: &HistoryFilter) -> bool {
    debug_assert!(EVENT_TYPES.contains(&event.event.as_str()), "{} is not listed", event.event);
    let mut ids = event.fields.values().filter_map(|value| value.as_str());
    filter.event.as_ref().is_none_or(|name| *name == event.event)
        && filter.about.as_deref().is_none_or(|about| ids.any(|id| matches_id(id, about)))
}

fn item(entry: &HistoryEntry, events: Vec<HistoryEvent>) -> HistoryItem {
    HistoryItem {
        index: entry.index,
        at: format_time(entry.at),
        role: entry.role.as_ref().map(ToString::to_string),
        client_ip: entry.client_ip.clone(),
        request_id: hex(&entry.request_id.0),
        events,
    }
}
