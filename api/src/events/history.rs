//! Searches the change history, one page at a time, for the admin socket and for `GET /history`.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::audit::filter::{
    HistoryFilter, has_folder, is_within, matches_id, widen_to_folder,
};
use conclave_api_core::page_cache::{Cacheable, PageCache};
use conclave_api_core::wire::time::{milliseconds, whole_seconds};
use conclave_domain::access::rbac::Subject;
use conclave_domain::journal::Archive as _;
use conclave_domain::model::event::Event;
use conclave_domain::types::budget::Budget;
use conclave_domain::types::digest::hex;
use conclave_domain::types::id::RoleId;
use conclave_domain::types::time::{LogIndex, Timestamp};
use conclave_operations::results::{HistoryEvent, HistoryItem, HistoryPage};
use conclave_storage::{HistoryEntry, StorageError, View};
use tokio::time::Instant;

use super::describe::describe_event;
use super::disclosure::{describe_to, may_know};
use super::entry::{add_cascaded_removals, written_variable};
use super::scope::account_of;
use crate::footprint;

/// Most events in a page.
const EVENTS_MAX: usize = 4_096;
/// A page ends once this time has passed, or the budget is exhausted.
const SEARCH_TIME: Duration = Duration::from_millis(250);
/// Within an entry, the time is checked after this many events.
const EVENTS_PER_CHECK: usize = 4_096;

/// An entry within which a page has ended, with the removals that it cascaded to.
struct Unfinished {
    entry: Arc<HistoryEntry>,
    start: HistoryStart,
}

/// The oldest entry. A search for it decompresses the first history row of each table file, which can be a large change.
#[derive(Clone, Copy, PartialEq)]
struct HistoryStart {
    oldest: Option<(LogIndex, Timestamp)>,
    /// It advances when an entry after it is deleted.
    history_after: Option<LogIndex>,
}

impl HistoryStart {
    fn read(view: &View<'_>, unfinished: Option<&Unfinished>) -> Result<Self, StorageError> {
        let history_after = view.state.retention().map(|kept| kept.history_after);
        if let Some(Unfinished { entry, start }) = unfinished
            && start.history_after == history_after
            && history_after.is_some_and(|after| after.0 < entry.index)
        {
            return Ok(*start);
        }
        Ok(Self { oldest: view.journal().next_in_history(LogIndex(0))?, history_after })
    }
}

impl Cacheable for Unfinished {
    fn records(&self) -> usize {
        self.entry.events.len()
    }

    fn bytes(&self) -> usize {
        footprint::of_events(&self.entry.events)
    }

    fn replaces(&self, earlier: &Self) -> bool {
        self.entry.index == earlier.entry.index
    }
}

/// Reads a page of the history of an auditor's account, or without an auditor, of the whole cluster. Blocks while
/// the disk is read.
pub fn read_history(
    view: &View<'_>,
    cache: &PageCache,
    auditor: Option<Subject<'_>>,
    filter: &HistoryFilter,
    budget: Budget<'_>,
) -> Result<HistoryPage, StorageError> {
    let mut filter = filter.clone();
    widen_to_folder(view.state, auditor.map(|auditor| auditor.role.account()), &mut filter.about);
    let filter = &filter;
    let unfinished = cache.find(view.state, |one: &Unfinished| one.entry.index == filter.from);
    let start = HistoryStart::read(view, unfinished.as_deref())?;
    let (page, deadline) = (empty_page(view, filter, start), Instant::now() + SEARCH_TIME);
    let mut search = Search { view, auditor, filter, budget, deadline, page, room: EVENTS_MAX };
    let mut after = LogIndex(filter.from.saturating_sub(1));
    let before = LogIndex(filter.to.map_or(u64::MAX, |to| to.saturating_add(1)));
    let is_retained = search.page.oldest.is_some_and(|oldest| oldest <= filter.from);
    if is_retained
        && filter.from < before.0
        && filter.from <= view.applied.0
        && let Some(mut unfinished) = unfinished
    {
        if search.selects(&unfinished.entry) && search.add(&unfinished.entry).is_break() {
            if unfinished.start != start {
                unfinished = Arc::new(Unfinished { entry: Arc::clone(&unfinished.entry), start });
            }
            cache.keep(view.state, &unfinished);
            return Ok(search.page);
        }
        after = LogIndex(filter.from);
    }
    view.journal().history_between(after, before, |mut entry| {
        if search.selects(&entry) {
            search.complete(&mut entry)?;
            if search.add(&entry).is_break() {
                cache.keep(view.state, &Arc::new(Unfinished { entry: Arc::new(entry), start }));
                return Ok(ControlFlow::Break(()));
            }
        }
        if search.has_time() {
            return Ok(ControlFlow::Continue(()));
        }
        search.page.next = Some(entry.index + 1);
        Ok(ControlFlow::Break(()))
    })?;
    Ok(search.page)
}

fn empty_page(view: &View<'_>, filter: &HistoryFilter, start: HistoryStart) -> HistoryPage {
    let oldest = start.oldest;
    // Until the history is first trimmed, `history_after` is an entry that still exists.
    let has_expired = view.state.retention().is_some_and(|kept| {
        filter.from <= kept.history_after.0
            && oldest.is_none_or(|(index, at)| {
                index > kept.history_after && filter.since <= Some(milliseconds(at))
            })
    });
    HistoryPage {
        oldest: oldest.map(|(index, _)| index.0),
        has_expired,
        has_folder: has_folder([&filter.about, &filter.role]),
        entries: Vec::new(),
        next: None,
        next_event: 0,
        last: view.applied.0,
    }
}

struct Search<'a> {
    view: &'a View<'a>,
    auditor: Option<Subject<'a>>,
    filter: &'a HistoryFilter,
    budget: Budget<'a>,
    deadline: Instant,
    page: HistoryPage,
    /// How many more events the page can take.
    room: usize,
}

impl Search<'_> {
    fn has_time(&self) -> bool {
        Instant::now() < self.deadline && self.budget.check().is_ok()
    }

    /// Adds the matching events of an entry to the page. Breaks if the page ends within the entry.
    fn add(&mut self, entry: &HistoryEntry) -> ControlFlow<()> {
        let first = if entry.index == self.filter.from { self.filter.from_event } else { 0 };
        let (mut events, mut flow) = (Vec::new(), ControlFlow::Continue(()));
        for (position, event) in entry.events.iter().enumerate().skip(first) {
            let event = self.describe(entry, event).filter(|one| matches_event(one, self.filter));
            let is_full = event.is_some() && events.len() == self.room;
            let is_checked = position > first && (position - first) % EVENTS_PER_CHECK == 0;
            if is_full || (is_checked && !self.has_time()) {
                (self.page.next, self.page.next_event) = (Some(entry.index), position);
                flow = ControlFlow::Break(());
                break;
            }
            events.extend(event);
        }
        self.room -= events.len();
        if !events.is_empty() {
            let item = self.item(entry, events);
            self.page.entries.push(item);
        }
        flow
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

    /// `None` if the event belongs to another account.
    fn describe(&self, entry: &HistoryEntry, event: &Event) -> Option<HistoryEvent> {
        let Some(auditor) = self.auditor else { return Some(describe_event(event)) };
        (account_of(event, entry.role.as_ref())? == auditor.role.account())
            .then(|| describe_to(self.view.state, auditor, event))
    }

    fn item(&self, entry: &HistoryEntry, events: Vec<HistoryEvent>) -> HistoryItem {
        let request = entry.role.iter().all(|actor| self.may_know(actor)).then_some(entry);
        HistoryItem {
            index: entry.index,
            at: whole_seconds(entry.at),
            role: request.and_then(|entry| entry.role.as_ref()).map(ToString::to_string),
            client_ip: request.map_or_default(|entry| entry.client_ip.clone()),
            request_id: request.map_or_default(|entry| hex(&entry.request_id.0)),
            events,
        }
    }
}

fn matches_event(event: &HistoryEvent, filter: &HistoryFilter) -> bool {
    let mut ids = event.fields.values().filter_map(|value| value.as_str());
    filter.event.as_ref().is_none_or(|name| *name == event.event)
        && filter.about.as_deref().is_none_or(|about| ids.any(|id| matches_id(id, about)))
}
