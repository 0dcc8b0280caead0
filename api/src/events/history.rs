//! Searches the change history, one page at a time, for the admin socket and for `GET /history`.

use std::ops::ControlFlow;
use std::time::Duration;

use conclave_api_core::audit::event_types::EVENT_TYPES;
use conclave_api_core::audit::filter::{HistoryFilter, is_within, matches_id};
use conclave_api_core::wire::time::{milliseconds, whole_seconds};
use conclave_domain::budget::Budget;
use conclave_domain::digest::hex;
use conclave_domain::event::Event;
use conclave_domain::id::RoleId;
use conclave_domain::journal::Archive as _;
use conclave_domain::rbac::Subject;
use conclave_domain::time::LogIndex;
use conclave_operations::results::{HistoryEvent, HistoryItem, HistoryPage};
use conclave_storage::{HistoryEntry, StorageError, View};
use tokio::time::Instant;

use super::describe::describe_event;
use super::disclosure::{describe_to, may_know};
use super::entry::{add_cascaded_removals, written_variable};
use super::scope::account_of;

/// Most events in a page.
const EVENTS_MAX: usize = 4_096;
/// A page ends after the entry during which this time has passed, or the budget was exhausted.
const SEARCH_TIME: Duration = Duration::from_millis(250);

/// Reads a page of the history of an auditor's account, or without an auditor, of the whole cluster. Blocks while
/// the disk is read.
pub fn read_history(
    view: &View<'_>,
    auditor: Option<Subject<'_>>,
    filter: &HistoryFilter,
    budget: Budget<'_>,
) -> Result<HistoryPage, StorageError> {
    let search = Search { view, auditor, filter };
    let mut page = search.empty_page()?;
    let (mut room, deadline) = (EVENTS_MAX, Instant::now() + SEARCH_TIME);
    let after = LogIndex(filter.from.saturating_sub(1));
    let before = LogIndex(filter.to.map_or(u64::MAX, |to| to.saturating_add(1)));
    view.journal().history_between(after, before, |mut entry| {
        if search.selects(&entry) {
            search.complete(&mut entry)?;
            let mut matching = search.matching_events(&entry);
            let events: Vec<_> = matching.by_ref().take(room).map(|(_, event)| event).collect();
            room -= events.len();
            if !events.is_empty() {
                page.entries.push(search.item(&entry, events));
            }
            if let Some((next_event, _)) = matching.next() {
                (page.next, page.next_event) = (Some(entry.index), next_event);
                return Ok(ControlFlow::Break(()));
            }
        }
        if Instant::now() < deadline && budget.check().is_ok() {
            return Ok(ControlFlow::Continue(()));
        }
        page.next = Some(entry.index + 1);
        Ok(ControlFlow::Break(()))
    })?;
    Ok(page)
}

struct Search<'a> {
    view: &'a View<'a>,
    auditor: Option<Subject<'a>>,
    filter: &'a HistoryFilter,
}

impl Search<'_> {
    fn empty_page(&self) -> Result<HistoryPage, StorageError> {
        let mut oldest = None;
        self.view.journal().history(LogIndex(0), |entry| {
            oldest = Some((entry.index, milliseconds(entry.at)));
            Ok(ControlFlow::Break(()))
        })?;
        // Until the history is first trimmed, `history_after` is an entry that still exists.
        let has_expired = self.view.state.retention().is_some_and(|kept| {
            self.filter.from <= kept.history_after.0
                && oldest.as_ref().is_none_or(|(index, at)| {
                    *index > kept.history_after.0 && self.filter.since.as_ref() <= Some(at)
                })
        });
        Ok(HistoryPage {
            oldest: oldest.map(|(index, _)| index),
            has_expired,
            entries: Vec::new(),
            next: None,
            next_event: 0,
            last: self.view.applied.0,
        })
    }

    fn may_know(&self, role: &RoleId) -> bool {
        self.auditor.is_none_or(|auditor| may_know(self.view.state, auditor, role))
    }

    fn selects(&self, entry: &HistoryEntry) -> bool {
        let HistoryFilter { role, since, until, .. } = self.filter;
        let actor = entry.role.as_ref().filter(|actor| self.may_know(actor));
        let is_by = |role| actor.is_some_and(|actor| matches_id(&actor.to_string(), role));
        let predates_account =
            self.auditor.zip(self.view.state.retention()).is_some_and(|(auditor, kept)| {
                kept.predates(LogIndex(entry.index), auditor.role.account())
            });
        !predates_account
            && role.as_deref().is_none_or(is_by)
            && is_within(&milliseconds(entry.at), since.as_deref(), until.as_deref())
    }

    /// A delta can be large, so it is read only if the entry has removed something.
    fn complete(&self, entry: &mut HistoryEntry) -> Result<(), StorageError> {
        let (journal, index) = (self.view.journal(), LogIndex(entry.index));
        if entry.events.iter().any(|event| written_variable(event).is_none())
            && journal.summary(index)?.is_some_and(|summary| summary.removed > 0)
        {
            add_cascaded_removals(entry, &journal.delta(index)?);
        }
        Ok(())
    }

    /// The events that match, with their positions in the entry.
    fn matching_events(&self, entry: &HistoryEntry) -> impl Iterator<Item = (usize, HistoryEvent)> {
        let skipped = if entry.index == self.filter.from { self.filter.from_event } else { 0 };
        let events = entry.events.iter().enumerate().skip(skipped);
        events
            .filter_map(move |(position, event)| Some((position, self.describe(entry, event)?)))
            .filter(move |(_, event)| matches_event(event, self.filter))
    }

    /// `None` if the event belongs to another account.
    fn describe(&self, entry: &HistoryEntry, event: &Event) -> Option<HistoryEvent> {
        let Some(auditor) = self.auditor else { return Some(describe_event(event)) };
        (account_of(event, entry.role.as_ref())? == auditor.role.account())
            .then(|| describe_to(self.view.state, auditor, event))
    }

    fn item(&self, entry: &HistoryEntry, events: Vec<HistoryEvent>) -> HistoryItem {
        let request = Some(entry).filter(|_| entry.role.iter().all(|actor| self.may_know(actor)));
        HistoryItem {
            index: entry.index,
            at: whole_seconds(entry.at),
            role: request.and_then(|entry| entry.role.as_ref()).map(ToString::to_string),
            client_ip: request.map(|entry| entry.client_ip.clone()).unwrap_or_default(),
            request_id: request.map(|entry| hex(&entry.request_id.0)).unwrap_or_default(),
            events,
        }
    }
}

fn matches_event(event: &HistoryEvent, filter: &HistoryFilter) -> bool {
    debug_assert!(EVENT_TYPES.contains(&event.event.as_str()), "{} is not listed", event.event);
    let mut ids = event.fields.values().filter_map(|value| value.as_str());
    filter.event.as_ref().is_none_or(|name| *name == event.event)
        && filter.about.as_deref().is_none_or(|about| ids.any(|id| matches_id(id, about)))
}
