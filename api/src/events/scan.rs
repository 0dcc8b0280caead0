//! Turns the entries after a position into the messages for one watcher, with its permissions in one view.

use std::sync::Arc;

use conclave_api_core::request::authorize::require_cluster_read;
use conclave_api_core::wire::time::whole_seconds;
use conclave_domain::digest::hex;
use conclave_domain::event::Event;
use conclave_domain::id::{AccountName, RoleId};
use conclave_domain::rbac::{self, Subject};
use conclave_domain::state::State;
use conclave_domain::time::LogIndex;
use conclave_operations::results::HistoryEvent;
use conclave_storage::{FailPoints, HistoryEntry, SeededBug, View};

use super::batch::{Batch, Recent, ScanError, check_position};
use super::describe::describe_event;
use super::entry::Entry;
use super::filter::Filter;
use super::message::{Change, Message};
use super::scope::{account_of, grantee_of, resource_of};

/// Most events in a message.
const MESSAGE_EVENTS_MAX: usize = 1_000;
/// A page ends after the entry with which it has this many events.
const PAGE_EVENTS: usize = 512;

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
    let batch = match &recent.0 {
        Some(batch) => Arc::clone(batch),
        None => Arc::new(Batch::read(view, after, PAGE_EVENTS)?),
    };
    let recipient = Recipient::new(view.state, watcher);
    let (mut messages, mut events) = (Vec::new(), 0);
    for entry in &batch.entries {
        let index = LogIndex(entry.history.index);
        if index <= after || index > last || recipient.predates_account(index) {
            continue;
        }
        if let Some(change) = recipient.change(&entry.history) {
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
        entry.grantees.iter().any(|role| {
            self.subject.groups.contains(role) || rbac::holds(self.state, self.subject, role)
        })
    }

    fn change(&self, entry: &HistoryEntry) -> Option<Change> {
        let mut selected = entry.events.iter().filter(|event| self.receives(entry, event));
        let events: Vec<&Event> = selected.by_ref().take(MESSAGE_EVENTS_MAX).collect();
        if events.is_empty() {
            return None;
        }
        let mut change =
            Change { index: entry.index, at: whole_seconds(entry.at), ..Change::default() };
        match selected.count() {
            0 => change.events = events.into_iter().map(|event| self.describe(event)).collect(),
            more => (change.count, change.truncated) = (Some(events.len() + more), true),
        }
        if self.is_auditor && entry.role.as_ref().is_none_or(|actor| self.may_know(actor)) {
            change.role = entry.role.as_ref().map(ToString::to_string);
            change.client_ip = Some(entry.client_ip.clone());
            change.request_id = Some(hex(&entry.request_id.0));
        }
        Some(change)
    }

    fn receives(&self, entry: &HistoryEntry, event: &Event) -> bool {
        self.filter.selects_resource(resource_of(event))
            && self.may_see(entry, event)
            && (self.filter.events.is_empty()
                || self.filter.selects_type(&describe_event(event).event))
    }

    fn may_see(&self, entry: &HistoryEntry, event: &Event) -> bool {
        let Some(account) = account_of(event, entry.role.as_ref()) else {
            let own = self.state.account(self.account);
            return self.reads_cluster && own.is_some_and(|own| own.created_at <= entry.at);
        };
        let is_visible = |id| rbac::is_visible(self.state, self.subject, id);
        account == self.account && (self.is_auditor || resource_of(event).is_some_and(is_visible))
    }

    fn may_know(&self, role: &RoleId) -> bool {
        role.account() == self.account || rbac::is_visible(self.state, self.subject, role)
    }

    fn describe(&self, event: &Event) -> HistoryEvent {
        let mut described = describe_event(event);
        let hidden = grantee_of(event).filter(|role| !self.may_know(role)).map(RoleId::to_text);
        // The digest of a policy text would confirm a guess of that text.
        described.fields.retain(|name, value| {
            name != "sha256" && hidden.as_ref().is_none_or(|id| *value != *id)
        });
        described
    }
}
