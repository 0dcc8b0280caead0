//! Describes an undo for the response and for the audit trail.

use std::collections::{BTreeMap, BTreeSet};

use conclave_api_core::audit::AuditEvent;
use conclave_api_core::ports::View;
use conclave_api_types::undo::{TrashItem, UndoResult};
use conclave_domain::effect::{Effect, Row, RowKey};
use conclave_domain::event::Event;
use conclave_domain::id::AccountName;
use conclave_domain::journal::rows::{attachment, subject};
use conclave_domain::journal::undo::Plan;
use conclave_domain::journal::{Archive, RowChange};
use conclave_domain::journal_types::Attachment;
use conclave_domain::records::SecretVersion;
use conclave_domain::time::LogIndex;
use conclave_storage::StorageError;

use crate::policy_load::audit_events::{events_for_rows, policy_event};
use crate::routes::journal::row_document;

/// Most items in each list of a response.
const ITEMS_MAX: usize = 1000;

/// Omits implied rows, and those of other accounts that a deletion has cascaded to.
pub(super) fn listed_changes<'a>(
    changes: &'a [RowChange],
    account: &AccountName,
) -> impl Iterator<Item = &'a RowChange> {
    changes.iter().filter(move |change| {
        change.is_significant()
            && change.rows().filter_map(subject).all(|id| id.account() == account)
    })
}

/// What an undo will do, or has done.
pub(super) struct Report {
    entry: LogIndex,
    /// The entry of the undo itself, once it is committed.
    pub(super) index: Option<LogIndex>,
    changes: Vec<RowChange>,
    restored: BTreeSet<Attachment>,
    superseded: BTreeSet<Attachment>,
    trashed: BTreeSet<Attachment>,
}

impl Report {
    pub(super) fn planned(plan: Plan) -> Self {
        let Plan { summary, effects, changes, restored, superseded, .. } = plan;
        let deleted = effects.iter().filter(|effect| matches!(effect, Effect::Delete(_)));
        let trashed = values(deleted.map(Effect::key));
        Self { entry: summary.index, index: None, changes, restored, superseded, trashed }
    }

    /// `None` if the journal has no undo of the entry.
    pub(super) fn recorded(view: &View<'_>, entry: LogIndex) -> Result<Option<Self>, StorageError> {
        let journal = view.journal();
        let Some(index) = journal.summary(entry)?.and_then(|summary| summary.undone_by) else {
            return Ok(None);
        };
        let mut delta = journal.delta(index)?;
        delta.attached.retain(|attachment| {
            let Attachment::Value(id, version) = attachment else { return true };
            view.state
                .secret(id)
                .and_then(|secret| secret.versions.get(version))
                .is_none_or(SecretVersion::has_value)
        });
        Ok(Some(Self {
            entry,
            index: Some(index),
            changes: delta.changes,
            restored: delta.attached,
            superseded: journal
                .trash(entry)?
                .iter()
                .filter_map(|row| attachment(&row.key()))
                .collect(),
            trashed: values(journal.trash(index)?.iter().map(Row::key)),
        }))
    }

    pub(super) fn document(&self, account: &AccountName) -> UndoResult {
        let mut changes = listed_changes(&self.changes, account);
        let rows = changes.by_ref().take(ITEMS_MAX).filter_map(row_document).collect();
        let mut is_truncated = changes.next().is_some();
        let [restored, superseded, trashed] = [&self.restored, &self.superseded, &self.trashed]
            .map(|attachments| {
                let mut items = items(attachments);
                is_truncated |= items.len() > ITEMS_MAX;
                items.truncate(ITEMS_MAX);
                items
            });
        let index = self.index.map(|index| index.0);
        UndoResult {
            undoes: self.entry.0,
            index,
            rows,
            restored,
            superseded,
            trashed,
            is_truncated,
            access: None,
        }
    }

    /// The events that a load with these rows would have, and one for each item that was moved.
    pub(super) fn audit_events(&self, user: &str) -> Vec<AuditEvent> {
        let changes: Vec<_> = self.changes.iter().filter_map(load_event).collect();
        let mut events = events_for_rows(user, &changes);
        for (operation, verb, moved) in
            [("restore", "restored", &self.restored), ("remove", "removed", &self.trashed)]
        {
            events.extend(items(moved).into_iter().map(|TrashItem { kind, id, .. }| {
                let of = id.as_ref().map(|id| format!(" of {id}")).unwrap_or_default();
                let subject = id.into_iter().map(|id| ("resource".into(), id)).collect();
                policy_event(operation, user, subject, format!("{user} {verb} {kind}{of}"))
            }));
        }
        events
    }
}

/// Unlike the history, the audit trail has separate records for a role and its resource.
fn load_event(change: &RowChange) -> Option<Event> {
    match (change.before.as_deref(), change.after.as_deref()) {
        (None, Some(Row::Role(role, row))) => {
            Some(Event::RoleAdded { role: role.clone(), policy: row.policy.clone() })
        }
        (Some(Row::Role(role, _)), None) => Some(Event::RoleRemoved { role: role.clone() }),
        _ => change.to_event(),
    }
}

fn values(keys: impl Iterator<Item = RowKey>) -> BTreeSet<Attachment> {
    keys.filter(|key| matches!(key, RowKey::SecretValue(..)))
        .filter_map(|key| attachment(&key))
        .collect()
}

/// Sorted by kind, so that values are truncated before credentials.
fn items(attachments: &BTreeSet<Attachment>) -> Vec<TrashItem> {
    let mut counts = BTreeMap::new();
    for attachment in attachments {
        let key = match attachment {
            Attachment::Value(id, _) => ("value", Some(id.to_string())),
            Attachment::Credential(id) => ("api-key", Some(id.to_string())),
            Attachment::HostFactoryToken(_) => ("host-factory-token", None),
            Attachment::Issuer(key) => ("issuer", Some(key.issuer.clone())),
            Attachment::Authenticator(id) => ("authenticator", Some(id.to_string())),
        };
        *counts.entry(key).or_default() += 1;
    }
    counts
        .into_iter()
        .map(|((kind, id), count)| TrashItem { kind: kind.to_owned(), id, count })
        .collect()
}
