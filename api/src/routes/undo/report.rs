//! Describes an undo for the response and for the audit trail.

use std::collections::{BTreeMap, BTreeSet};

use conclave_api_core::audit::AuditEvent;
use conclave_api_core::ports::View;
use conclave_api_types::undo::{TrashItem, UndoResult};
use conclave_domain::journal::rows::{attachment, subject};
use conclave_domain::journal::undo::Plan;
use conclave_domain::journal::{Archive, PathChanges, PathPart, RowChange, SecretChange, Source};
use conclave_domain::model::effect::{Effect, Row, RowKey};
use conclave_domain::model::event::Event;
use conclave_domain::model::journal::Attachment;
use conclave_domain::model::records::{RequestId, SecretVersion};
use conclave_domain::types::id::{AccountName, ResourceId, RoleId};
use conclave_domain::types::time::LogIndex;
use conclave_storage::StorageError;

use super::skipped::Skipped;
use super::viewer::Viewer;
use crate::policy_load::audit_events::{events_for_rows, policy_event};
use crate::routes::journal::{move_events, row_document, secret_documents, secret_event};

/// Most items in each list of a response.
const ITEMS_MAX: usize = 1000;

/// Omits implied rows, and those of other accounts that a deletion has cascaded to.
fn listed_changes<'a>(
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
    account: AccountName,
    entry: LogIndex,
    /// The entry of the undo itself, once it is committed.
    pub(super) index: Option<LogIndex>,
    changes: Vec<RowChange>,
    secrets: BTreeMap<ResourceId, SecretChange>,
    is_of_secrets: bool,
    skipped: Skipped,
    restored: BTreeSet<Attachment>,
    /// The users whose restored credentials include a password.
    passwords: BTreeSet<RoleId>,
    superseded: BTreeSet<Attachment>,
    trashed: BTreeSet<Attachment>,
    paths: PathChanges,
}

impl Report {
    pub(super) fn empty(viewer: &Viewer<'_>, entry: LogIndex) -> Self {
        Self {
            account: viewer.account.clone(),
            entry,
            index: None,
            changes: Vec::new(),
            secrets: BTreeMap::new(),
            is_of_secrets: false,
            skipped: Skipped::default(),
            restored: BTreeSet::new(),
            passwords: BTreeSet::new(),
            superseded: BTreeSet::new(),
            trashed: BTreeSet::new(),
            paths: PathChanges::default(),
        }
    }

    pub(super) fn planned(viewer: &Viewer<'_>, plan: Plan) -> Self {
        let skipped = Skipped::of(viewer, &plan, ITEMS_MAX);
        let is_move = !plan.moves().is_empty();
        let Plan { summary, effects, changes, secrets, restored, superseded, paths, .. } = plan;
        let deleted = effects.iter().filter(|effect| matches!(effect, Effect::Delete(_)));
        let mut trashed = values(deleted.map(Effect::key));
        trashed.retain(|value| !is_move && !is_of_any(value, &secrets));
        let is_of_secrets = summary.is_of_secrets(&secrets);
        let passwords = effects.iter().filter_map(|effect| {
            let Effect::Put(row) = effect else { return None };
            let Row::Credential(role, credential) = row.as_ref() else { return None };
            credential.password_hash.as_ref().map(|_| role.clone())
        });
        let (passwords, rest) = (passwords.collect(), Self::empty(viewer, summary.index));
        Self {
            changes,
            secrets,
            is_of_secrets,
            skipped,
            restored,
            passwords,
            superseded,
            trashed,
            paths,
            ..rest
        }
    }

    /// Replaces what was planned with what the log has done, which can differ if another change came first.
    pub(super) fn read_outcome(
        &mut self,
        view: &View<'_>,
        command: &RequestId,
    ) -> Result<(), StorageError> {
        let (state, journal) = (view.state, view.journal());
        let Some(index) = state.stored_reply(command).map(|reply| reply.index) else {
            return Ok(());
        };
        let (mut delta, trash) = (journal.delta(index)?, journal.trash(index)?);
        delta.attached.retain(|attachment| !is_of_any(attachment, &delta.secrets));
        delta.attached.retain(|attachment| {
            let Attachment::Value(id, version) = attachment else { return true };
            let record = state.secret(id).and_then(|secret| secret.versions.get(version));
            record.is_none_or(SecretVersion::is_stored)
        });
        let passwords = delta.attached.iter().filter_map(|attachment| {
            let Attachment::Credential(role) = attachment else { return None };
            state.credential(role)?.password_hash.as_ref().map(|_| role.clone())
        });
        self.passwords = passwords.collect();
        self.trashed = values(trash.iter().map(Row::key));
        self.is_of_secrets |= !delta.secrets.is_empty();
        self.secrets = delta.secrets;
        (self.index, self.changes, self.restored) = (Some(index), delta.changes, delta.attached);
        Ok(())
    }

    pub(super) fn document(self) -> UndoResult {
        let mut changes = listed_changes(&self.changes, &self.account);
        let rows = changes.by_ref().take(ITEMS_MAX).filter_map(row_document).collect();
        let mut is_truncated = changes.next().is_some() || self.skipped.is_truncated;
        let none = BTreeSet::new();
        let metadata =
            self.paths.metadata.keys().map(|path| path_item(PathPart::Metadata, &path.folder()));
        let parts = self.paths.superseded.iter().map(|(part, id)| path_item(*part, id));
        let lists: [Vec<TrashItem>; 3] = [
            items(&self.restored, &self.passwords).into_iter().chain(metadata).collect(),
            items(&self.superseded, &none).into_iter().chain(parts).collect(),
            items(&self.trashed, &none),
        ];
        let [restored, superseded, trashed] = lists.map(|mut items| {
            is_truncated |= items.len() > ITEMS_MAX;
            items.truncate(ITEMS_MAX);
            items
        });
        UndoResult {
            undoes: self.entry.0,
            index: self.index.map(|index| index.0),
            rows,
            secrets: if self.is_of_secrets {
                secret_documents(&self.changes, &self.secrets)
            } else {
                Vec::new()
            },
            skipped: self.skipped.rows,
            skipped_hidden: self.skipped.hidden,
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
        for (id, change) in &self.secrets {
            if let Source::Moved(from) = &change.source {
                events.extend(move_events(user, from, id));
            } else {
                let messages =
                    ["reverted", "tried to revert"].map(|verb| format!("{user} {verb} {id}"));
                events.push(secret_event(user, "update", id, messages));
            }
        }
        for (operation, verb, moved) in
            [("restore", "restored", &self.restored), ("remove", "removed", &self.trashed)]
        {
            events.extend(items(moved, &self.passwords).into_iter().map(
                |TrashItem { kind, id, .. }| {
                    let of = id.as_ref().map_or_default(|id| format!(" of {id}"));
                    let subject = id.into_iter().map(|id| ("resource".into(), id)).collect();
                    policy_event(operation, user, subject, format!("{user} {verb} {kind}{of}"))
                },
            ));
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

fn is_of_any(attachment: &Attachment, secrets: &BTreeMap<ResourceId, SecretChange>) -> bool {
    matches!(attachment, Attachment::Value(id, _) if secrets.contains_key(id))
}

fn values(keys: impl Iterator<Item = RowKey>) -> BTreeSet<Attachment> {
    keys.filter(|key| matches!(key, RowKey::SecretValue(..)))
        .filter_map(|key| attachment(&key))
        .collect()
}

fn path_item(part: PathPart, id: &ResourceId) -> TrashItem {
    let kind = match part {
        PathPart::Versions => "kv-versions",
        PathPart::Metadata => "kv-metadata",
        PathPart::Settings => "kv-settings",
    };
    TrashItem { kind: kind.to_owned(), id: Some(id.to_string()), count: 1 }
}

/// Sorted by kind, so that values are truncated before credentials.
fn items(attachments: &BTreeSet<Attachment>, passwords: &BTreeSet<RoleId>) -> Vec<TrashItem> {
    let mut counts = BTreeMap::new();
    for attachment in attachments {
        let key = match attachment {
            Attachment::Value(id, _) => ("value", Some(id.to_string())),
            Attachment::Credential(id) => ("api-key", Some(id.to_string())),
            Attachment::SecretId(key) => ("secret-id", Some(key.host.to_string())),
            Attachment::HostFactoryToken(_) => ("host-factory-token", None),
            Attachment::Issuer(key) => ("issuer", Some(key.issuer.clone())),
            Attachment::Authenticator(id) => ("authenticator", Some(id.to_string())),
        };
        if matches!(attachment, Attachment::Credential(id) if passwords.contains(id)) {
            counts.insert(("password", key.1.clone()), 1);
        }
        *counts.entry(key).or_default() += 1;
    }
    counts
        .into_iter()
        .map(|((kind, id), count)| TrashItem { kind: kind.to_owned(), id, count })
        .collect()
}
