//! Derives the events of a log entry from the model's states before and after it.
#![expect(clippy::wildcard_enum_match_arm, reason = "other rows and commands have no events")]

use std::collections::BTreeMap;

use conclave_domain::model::command::Command;
use conclave_domain::model::effect::Row;
use conclave_domain::model::event::Event;
use conclave_domain::model::journal::{JournalCommand, JournalEvent};
use conclave_domain::types::id::AccountName;

use super::rows::Difference;
use super::step::Step;

pub(super) fn expected(step: &Step, account: &AccountName) -> Vec<Event> {
    let mut events = step.events.clone();
    let differences = step.differences().into_iter().filter_map(to_event);
    if let Command::Journal(command) = &step.command {
        events.extend(differences);
        events.extend(journal_events(step, command, account).into_iter().map(Event::Journal));
    } else {
        events.extend(differences.filter(|event| {
            let can_cascade = matches!(
                event,
                Event::ResourceRemoved { .. }
                    | Event::MembershipRemoved { .. }
                    | Event::PermissionRemoved { .. }
            );
            can_cascade && !step.events.contains(event)
        }));
    }
    events
}

fn journal_events(
    step: &Step,
    command: &JournalCommand,
    account: &AccountName,
) -> Vec<JournalEvent> {
    let mut events = match command {
        JournalCommand::Undo(entry) => vec![JournalEvent::Undone(account.clone(), *entry)],
        JournalCommand::DestroyDeleted(id, entries) => {
            entries.iter().map(|entry| JournalEvent::DeletedDestroyed(id.clone(), *entry)).collect()
        }
        _ => Vec::new(),
    };
    let mut restored = BTreeMap::new();
    for row in step.after.rows.iter() {
        if let Row::SecretVersion(id, number, version) = row
            && !step.before.destroyed.contains(&version.fingerprint.0)
        {
            if step.after.destroyed.contains(&version.fingerprint.0) {
                events.push(JournalEvent::Destroyed(id.clone(), *number));
            } else if step.before.trash.contains_key(&version.fingerprint.0) {
                restored.insert(id, JournalEvent::Restored(id.clone(), *number));
            }
        }
    }
    events.extend(restored.into_values());
    events
}

fn to_event([before, after]: Difference<'_>) -> Option<Event> {
    Some(match (before.cloned(), after.cloned()) {
        (Some(Row::Resource(resource, _)), None) => Event::ResourceRemoved { resource },
        (Some(Row::Membership(key, _)), None) => Event::MembershipRemoved { key },
        (Some(Row::Permission(key, _)), None) => Event::PermissionRemoved { key },
        (Some(Row::Annotation(resource, name, _)), None) => {
            Event::AnnotationRemoved { resource, name }
        }
        (None, Some(Row::Resource(resource, row))) => {
            Event::ResourceAdded { resource, owner: row.owner, policy: row.policy }
        }
        (_, Some(Row::Resource(resource, row))) => {
            Event::OwnerChanged { resource, owner: row.owner }
        }
        (_, Some(Row::Membership(key, row))) => {
            Event::MembershipAdded { key, admin_option: row.admin_option, policy: row.policy }
        }
        (_, Some(Row::Permission(key, row))) => Event::PermissionAdded { key, policy: row.policy },
        (_, Some(Row::Annotation(resource, name, annotation))) => {
            Event::AnnotationSet { resource, name, annotation }
        }
        (_, Some(Row::Credential(role, row))) => {
            Event::RestrictionChanged { role, restricted_to: row.restricted_to }
        }
        _ => return None,
    })
}
