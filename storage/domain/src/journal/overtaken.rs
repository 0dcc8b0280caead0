//! Finds the planned changes that would take back a revocation.
#![expect(clippy::wildcard_enum_match_arm, reason = "the other changes give no access")]

use std::collections::BTreeMap;

use super::archive::Archive;
use super::delta::{RowChange, Summary};
use crate::model::annotation;
use crate::model::command::Command;
use crate::model::effect::{Row, RowKey};
use crate::model::event::Event;
use crate::model::precondition::{PlanReads, Precondition};
use crate::types::id::Id;

/// Whether a command would restore access that was taken away after it was planned.
pub(crate) fn is_overtaken<A: Archive>(archive: &A, command: &Command) -> Result<bool, A::Error> {
    let Some(Precondition::Reads(reads)) = command.precondition() else { return Ok(false) };
    let PlanReads { since: Some(since), .. } = **reads else { return Ok(false) };
    let changes = command.planned_changes().iter();
    let rows: BTreeMap<_, _> =
        changes.filter_map(|change| Some((granting_row(change)?.0, change))).collect();
    if rows.is_empty() {
        return Ok(false);
    }
    let may_revoke = |summary: &Summary| summary.changed + summary.removed > 0;
    let entries = archive.changes_after(since, &may_revoke, &rows.keys().cloned().collect())?;
    let mut others = entries.iter().flat_map(|(_, _, changes)| changes);
    Ok(others.any(|other| rows.get(&other.key).is_some_and(|planned| reverts(planned, other))))
}

/// The row by which a change can give access, and its record.
pub fn granting_row(change: &Event) -> Option<(RowKey, &Id)> {
    Some(match change {
        Event::ResourceAdded { resource, .. } | Event::OwnerChanged { resource, .. } => {
            (RowKey::Resource(resource.clone()), resource)
        }
        Event::MembershipAdded { key, .. } => (RowKey::Membership(key.clone()), &key.role),
        Event::PermissionAdded { key, .. } => (RowKey::Permission(key.clone()), &key.resource),
        Event::RestrictionChanged { role, .. } => (RowKey::Credential(role.clone()), role),
        // An annotation can restrict logins, so its removal can give access too.
        Event::AnnotationSet { resource, name, .. }
        | Event::AnnotationRemoved { resource, name } => {
            (RowKey::Annotation(resource.clone(), name.clone()), resource)
        }
        _ => return None,
    })
}

/// Whether a planned change takes back what another entry has done to its [`granting_row`].
pub fn reverts(planned: &Event, other: &RowChange) -> bool {
    match (planned, other.before.as_deref()) {
        // Any other value may be less strict.
        (
            Event::AnnotationSet { resource, name, .. }
            | Event::AnnotationRemoved { resource, name },
            _,
        ) if annotation::bearing(resource.kind(), name).affects_access() => other.is_significant(),
        // A third value, such as the next build number, takes nothing back.
        (Event::AnnotationSet { annotation, .. }, Some(Row::Annotation(_, _, before))) => {
            annotation.value == before.value
        }
        (Event::AnnotationRemoved { .. }, before) => before.is_none(),
        (_, before) => before.is_some() && other.is_significant(),
    }
}
