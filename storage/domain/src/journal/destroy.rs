//! Destroys values. The version number stays, so that an older value never becomes the current one.

use super::archive::{Archive, Changes, Decision, Write};
use super::authority::Authority;
use super::delta::{Delta, Summary};
use super::{rows, undo};
use crate::access::rbac::{Subject, is_visible};
use crate::model::effect::{Row, RowKey};
use crate::model::event::Event;
use crate::model::feature_level::REVOCATION;
use crate::model::journal::JournalEvent;
use crate::model::outcome::Rejection;
use crate::model::records::Version;
use crate::rules::kv::may_purge_deleted;
use crate::rules::secrets::destruction_effects;
use crate::state::State;
use crate::types::id::{ResourceId, ResourceKind};
use crate::types::time::{LogIndex, Timestamp};

/// Destroying a version again succeeds and changes nothing.
pub(super) fn live_values(
    state: &State,
    actor: Option<Subject<'_>>,
    id: &ResourceId,
    version: Option<Version>,
) -> Result<Changes, Rejection> {
    let not_found = || Rejection::NotFound { resource: id.clone() };
    if id.kind() != ResourceKind::Variable
        || actor.is_some_and(|actor| !is_visible(state, actor, id))
    {
        return Err(not_found());
    }
    undo::authorize(state, actor, [id.clone()])?;
    let versions = &state.secret(id).ok_or_else(not_found)?.versions;
    if version.is_some_and(|version| !versions.contains_key(&version)) {
        return Err(not_found());
    }
    let mut changes = Changes::default();
    for (number, record) in versions.iter() {
        if version.is_none_or(|version| version == *number) && record.is_stored() {
            changes.events.push(Event::Journal(JournalEvent::Destroyed(id.clone(), *number)));
            changes.effects.extend(destruction_effects(id, *number, record));
        }
    }
    Ok(changes)
}

pub(super) fn trashed_values<A: Archive>(
    state: &State,
    archive: &A,
    actor: Option<Subject<'_>>,
    id: &ResourceId,
    entries: &[LogIndex],
) -> Decision<Changes, A> {
    let mut changes = Changes::default();
    for &entry in entries {
        let versions = archive.trashed_versions(entry, id)?;
        let (Some(first), Some(summary)) = (versions.first(), archive.summary(entry)?) else {
            continue;
        };
        let delta = archive.delta(entry)?;
        let policy = if state.feature_level() < REVOCATION {
            delta.governing_policy(state, first, summary.at)
        } else {
            let authority = Authority::new(state, &summary, actor);
            let required = delta.governor(state, first).map(|policy| authority.successor(&policy));
            let created_at = |policy: &ResourceId| recorded_creation(&summary, &delta, policy);
            let is_permitted = authority.governs_record(&delta, id)
                || actor.is_some_and(|actor| may_purge_deleted(state, actor, id, created_at));
            required.filter(|_| !is_permitted)
        };
        if let Err(rejection) = undo::authorize(state, actor, policy) {
            return Ok(Err(rejection));
        }
        changes.events.push(Event::Journal(JournalEvent::DeletedDestroyed(id.clone(), entry)));
        for row in &versions {
            if let Row::SecretVersion(_, number, record) = row {
                changes.writes.extend(
                    destruction_effects(id, *number, record)
                        .map(|effect| Write::Trash(entry, effect)),
                );
            }
        }
    }
    Ok(if changes.events.is_empty() {
        Err(Rejection::NotFound { resource: id.clone() })
    } else {
        Ok(changes)
    })
}

/// The incarnation that a policy had before an entry; `None` if it had none, or the entry does not record it.
fn recorded_creation(summary: &Summary, delta: &Delta, policy: &ResourceId) -> Option<Timestamp> {
    if let Some(change) = delta.find(&RowKey::Resource(policy.clone())) {
        return change.before.as_deref().and_then(rows::created_at);
    }
    summary.scope.lineage.get(policy).map(|then| then.created_at)
}
