//! Plans what an undo does to the secrets that its entry has set or moved.
//!
//! Version numbers are never reused, so an old value returns as a new version. It is copied from the version that
//! still has it, which is why a destroyed value cannot return.

use std::collections::{BTreeMap, BTreeSet};

use super::archive::{Archive, Decision};
use super::delta::{Delta, SecretChange, Source};
use crate::access::rbac::{Subject, is_allowed};
use crate::model::effect::{Effect, RowKey};
use crate::model::event::Event;
use crate::model::outcome::Rejection;
use crate::model::records::{Availability, Fingerprint, NewValue, Version};
use crate::rules::evolve;
use crate::rules::kv::place::set_value;
use crate::state::State;
use crate::types::id::ResourceId;
use crate::types::time::{LogIndex, Timestamp};

/// The reverse of [`Delta::secrets`], except for the writes that need the values of a move.
#[derive(Default)]
pub(super) struct Reversal {
    /// What the undo will record as its own.
    pub(super) secrets: BTreeMap<ResourceId, SecretChange>,
    pub(super) events: Vec<Event>,
    pub(super) effects: Vec<Effect>,
    /// The variables that have changed since the entry.
    pub(super) changed: BTreeSet<ResourceId>,
    /// The variables whose earlier value can no longer be read.
    pub(super) destroyed: BTreeSet<ResourceId>,
}

pub(super) fn plan<A: Archive>(
    state: &State,
    archive: &A,
    delta: &Delta,
    actor: Option<Subject<'_>>,
    now: Timestamp,
) -> Decision<Reversal, A> {
    if let Err(rejection) = authorize(state, delta, actor) {
        return Ok(Err(rejection));
    }
    let mut reversal = Reversal::default();
    for (id, change) in &delta.secrets {
        match &change.source {
            Source::Moved(from) => reversal.move_back(state, id, change, from),
            // A key that somebody has deleted since needs no undo.
            Source::Replaced(_) if delta.has_created(id) && state.resource(id).is_none() => {}
            Source::Replaced(_) if delta.has_created(id) => reversal.empty(state, id, change),
            Source::Replaced(old) => reversal.set_back(state, archive, (id, change), *old, now)?,
        }
    }
    Ok(Ok(reversal))
}

/// The actor needs the privileges for making the same change by hand.
fn authorize(state: &State, delta: &Delta, actor: Option<Subject<'_>>) -> Result<(), Rejection> {
    let Some(actor) = actor else { return Ok(()) };
    let moved = delta.moves().flat_map(|(from, to)| [("execute", to), ("update", from)]);
    let mut needed = delta.secrets.keys().map(|id| ("update", id)).chain(moved);
    let missing = needed.find(|(privilege, id)| {
        state.resource(id).is_some() && !is_allowed(state, actor, privilege, id)
    });
    missing.map_or(Ok(()), |(privilege, id)| {
        let (role, privilege) = (actor.role.clone(), privilege.to_owned());
        Err(Rejection::Forbidden { role, privilege, resource: id.clone() })
    })
}

impl Reversal {
    fn empty(&mut self, state: &State, id: &ResourceId, change: &SecretChange) {
        if !change.is_current(state, id) {
            self.changed.insert(id.clone());
        }
        for &version in state.secret(id).iter().flat_map(|secret| secret.versions.keys()) {
            self.effects.push(Effect::Delete(RowKey::SecretVersion(id.clone(), version)));
            self.effects.push(Effect::Delete(RowKey::SecretValue(id.clone(), version)));
        }
    }

    fn move_back(
        &mut self,
        state: &State,
        id: &ResourceId,
        change: &SecretChange,
        to: &ResourceId,
    ) {
        self.empty(state, id, change);
        if state.secret(to).is_some() {
            self.changed.insert(to.clone());
        }
        let newest = state.secret(id).and_then(|secret| secret.versions.last_key_value());
        let newest = newest.map(|(version, record)| (*version, record.created_at));
        self.secrets.insert(to.clone(), SecretChange { newest, source: Source::Moved(id.clone()) });
    }

    fn set_back<A: Archive>(
        &mut self,
        state: &State,
        archive: &A,
        (id, change): (&ResourceId, &SecretChange),
        old: Option<Version>,
        now: Timestamp,
    ) -> Result<(), A::Error> {
        let versions = state.secret(id).map(|secret| &secret.versions);
        let Some((&number, newest)) = versions.and_then(|versions| versions.last_key_value())
        else {
            self.changed.insert(id.clone());
            return Ok(());
        };
        let is_current =
            change.is_current(state, id) && newest.availability() == Availability::Available;
        let mut value = None;
        if let Some(version) = old {
            let record = versions.and_then(|versions| versions.get(&version));
            let Some((record, sealed)) =
                record.filter(|record| record.is_readable()).zip(archive.value(id, version)?)
            else {
                // If the value was destroyed, its replacement by hand is the best that the key can get.
                if is_current {
                    self.destroyed.insert(id.clone());
                } else if record.is_none() {
                    self.changed.insert(id.clone());
                }
                return Ok(());
            };
            let fingerprint = match record.availability() {
                Availability::Available => record.fingerprint,
                Availability::ByVersion | Availability::Deleted => {
                    record.fingerprint.with_availability(Availability::Available)
                }
            };
            value = Some(NewValue { sealed, fingerprint });
        }
        let fingerprint = value.as_ref().map_or(Fingerprint::REMOVED, |value| value.fingerprint);
        let Some(event) = set_value(state, id, value.as_ref(), None) else { return Ok(()) };
        if !is_current {
            self.changed.insert(id.clone());
            return Ok(());
        }
        // A version revises no account, so the index is not used.
        self.effects.extend(evolve(state, LogIndex::default(), now, &event));
        self.events.push(event);
        let (next, _) = state.next_secret_version(id, fingerprint);
        let source = Source::Replaced(newest.has_value().then_some(number));
        self.secrets.insert(id.clone(), SecretChange { newest: Some((next, now)), source });
        Ok(())
    }
}
