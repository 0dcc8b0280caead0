//! Turns the entries after a position into the messages for one watcher, with its permissions in one view.

use std::collections::BTreeMap;
use std::sync::Arc;

use conclave_api_core::request::authorize::require_cluster_read;
use conclave_api_core::wire::time::whole_seconds;
use conclave_domain::access::rbac::{self, Subject};
use conclave_domain::model::event::Event;
use conclave_domain::state::State;
use conclave_domain::types::digest::hex;
use conclave_domain::types::id::{AccountName, ResourceId};
use conclave_domain::types::time::LogIndex;
use conclave_storage::{FailPoints, HistoryEntry, SeededBug, View};

use super::batch::{Batch, Recent, ScanError, check_position};
use super::by_resource::{ByResource, Group};
use super::disclosure::{describe_to, may_know};
use super::entry::Entry;
use super::filter::Filter;
use super::message::{Change, Message};
use super::scope::account_of;

/// Most events in a message.
const MESSAGE_EVENTS_MAX: usize = 1_000;
/// A page ends after the entry with which it has this many events.
const PAGE_EVENTS: usize = 512;
/// Finding a resource in an entry costs about as much as this many permission checks.
const CHECKS_PER_LOOKUP: usize = 4;

/// Who watches what.
#[derive(Debug, Clone, Copy)]
pub struct Watcher<'a> {
    /// The caller.
    pub subject: Subject<'a>,
    /// What it has asked for.
    pub filter: &'a Filter,
    /// The setting `api.cluster_accounts`.
    pub cluster_accounts: &'a [AccountName],
    /// The last entry to read.
    pub until: Option<LogIndex>,
}

/// The result of one scan.
#[derive(Debug)]
pub struct Page {
    /// The messages of whole entries, in order.
    pub messages: Vec<Message>,
    /// The position from which to continue.
    pub through: LogIndex,
}

/// Reads the next page. Blocks on the disk unless `recent` has the entries.
pub fn scan(
    view: &View<'_>,
    watcher: &Watcher<'_>,
    after: LogIndex,
    recent: &Recent,
    fail_points: &FailPoints,
) -> Result<Page, ScanError> {
    check_position(view, after)?;
    let last = watcher.until.map_or(view.applied, |until| until.min(view.applied));
    if last <= after {
        return Ok(Page { messages: Vec::new(), through: after });
    }
    let batch = match &recent.batch {
        Some(batch) => Arc::clone(batch),
        None => Arc::new(Batch::read(view, after, PAGE_EVENTS, &recent.cache)?),
    };
    let recipient = Recipient::new(view.state, watcher);
    let (mut messages, mut events) = (Vec::new(), 0);
    for entry in &batch.entries {
        let index = LogIndex(entry.history.index);
        if index <= after || index > last || recipient.predates_account(index) {
            continue;
        }
        if let Some(change) = recipient.change(entry) {
            events += change.events.len();
            messages.push(Message::Change(change));
        }
        if recipient.is_affected_by(entry) {
            messages.push(Message::AccessChanged { index: index.0 });
        }
        if fail_points.has_bug(SeededBug::ProgressAheadOfScan) {
            return Ok(Page { messages, through: last });
        }
        if events >= PAGE_EVENTS {
            return Ok(Page { messages, through: index });
        }
    }
    Ok(Page { messages, through: batch.through.min(last) })
}

pub(super) fn is_auditor(state: &State, subject: Subject<'_>) -> bool {
    rbac::is_allowed(state, subject, "read", &rbac::audit_resource(subject.role.account()))
}

/// A watcher with its permissions in one state.
struct Recipient<'a> {
    state: &'a State,
    subject: Subject<'a>,
    account: &'a AccountName,
    filter: &'a Filter,
    is_auditor: bool,
    reads_cluster: bool,
}

impl<'a> Recipient<'a> {
    fn new(state: &'a State, watcher: &Watcher<'a>) -> Self {
        let Watcher { subject, filter, cluster_accounts, .. } = *watcher;
        Self {
            state,
            subject,
            account: subject.role.account(),
            filter,
            is_auditor: is_auditor(state, subject),
            reads_cluster: require_cluster_read(state, subject, cluster_accounts).is_ok(),
        }
    }

    fn predates_account(&self, index: LogIndex) -> bool {
        self.state.retention().is_some_and(|retention| retention.predates(index, self.account))
    }

    /// The current roles suffice: of a chain of memberships that was cut, the subject still holds the beginning.
    fn is_affected_by(&self, entry: &Entry) -> bool {
        !entry.grantees.is_empty() && rbac::holds_any(self.state, self.subject, &entry.grantees)
    }

    fn change(&self, entry: &Entry) -> Option<Change> {
        let (mut positions, history) = (self.received_events(entry), &entry.history);
        if positions.is_empty() {
            return None;
        }
        let mut change =
            Change { index: history.index, at: whole_seconds(history.at), ..Change::default() };
        if positions.len() > MESSAGE_EVENTS_MAX {
            (change.count, change.truncated) = (Some(positions.len()), true);
        } else {
            positions.sort_unstable();
            let describe = |at: usize| describe_to(self.state, self.subject, &history.events[at]);
            change.events = positions.into_iter().map(describe).collect();
        }
        let may_know = |actor| may_know(self.state, self.subject, actor);
        if self.is_auditor && history.role.as_ref().is_none_or(may_know) {
            change.role = history.role.as_ref().map(ToString::to_string);
            change.client_ip = Some(history.client_ip.clone());
            change.request_id = Some(hex(&history.request_id.0));
        }
        Some(change)
    }

    /// The positions of the events that the watcher receives, in arbitrary order.
    fn received_events(&self, entry: &Entry) -> Vec<usize> {
        let (index, history) = (entry.by_resource(), &entry.history);
        let groups = self.candidates(index).into_iter().chain(self.folder_candidates(index));
        let groups = groups.filter(|group| self.receives_resource(&group.resource));
        let mut positions: Vec<usize> =
            groups.flat_map(|group| &group.positions).copied().collect();
        if self.filter.selects_all_resources() && (self.is_auditor || self.reads_cluster) {
            let others = index.others.iter();
            positions
                .extend(others.filter(|at| self.may_see_other(history, &history.events[**at])));
        }
        if !self.filter.events.is_empty() {
            positions.retain(|at| self.filter.selects_type(entry.types()[*at]));
        }
        positions
    }

    /// Narrows the resources of an entry down by the filter, and by what the watcher sees if that is little.
    fn candidates<'e>(&self, index: &'e ByResource) -> Vec<&'e Group> {
        let prefix = self.filter.prefix.as_deref();
        let prefix = prefix.or(self.filter.selects_all_resources().then_some(""));
        let below = prefix.map_or_default(|text| index.starting_with(self.account, text));
        let count_max = below.len() / CHECKS_PER_LOOKUP;
        let visible = (count_max > 0 && !self.is_auditor)
            .then(|| rbac::few_visible_resources(self.state, self.subject, count_max));
        if let Some(mut visible) = visible.flatten() {
            visible.sort_unstable();
            visible.dedup();
            return visible.into_iter().filter_map(|id| index.find(id)).collect();
        }
        let is_below =
            |id: &ResourceId| prefix.is_some_and(|text| id.identifier().starts_with(text));
        let named = self.filter.resources.iter().flat_map(|id| index.named_by(id));
        let named = named.filter(|group| !is_below(&group.resource));
        let distinct: BTreeMap<_, _> = named.map(|group| (&group.resource, group)).collect();
        below.iter().chain(distinct.into_values()).collect()
    }

    /// Narrows the folders of an entry down by what the watcher sees, if that is little.
    fn folder_candidates<'e>(&self, index: &'e ByResource) -> Vec<&'e Group> {
        let count_max = index.folders_starting_with(self.account, "").len() / CHECKS_PER_LOOKUP;
        let prefixes = (count_max > 0 && !self.is_auditor)
            .then(|| rbac::few_folder_prefixes(self.state, self.subject, count_max));
        let mut prefixes = prefixes.flatten().unwrap_or_else(|| vec![""]);
        prefixes.sort_unstable();
        prefixes.dedup_by(|longer, shorter| longer.starts_with(*shorter));
        let found = prefixes.into_iter();
        found.flat_map(|prefix| index.folders_starting_with(self.account, prefix)).collect()
    }

    fn receives_resource(&self, id: &ResourceId) -> bool {
        id.account() == self.account
            && self.filter.selects_resource(id)
            && (self.is_auditor || rbac::is_visible(self.state, self.subject, id))
    }

    /// Whether the watcher may see an event that has no resource.
    fn may_see_other(&self, entry: &HistoryEntry, event: &Event) -> bool {
        let Some(account) = account_of(event, entry.role.as_ref()) else {
            let own = self.state.account(self.account);
            return self.reads_cluster && own.is_some_and(|own| own.created_at <= entry.at);
        };
        account == self.account && self.is_auditor
    }
}
