//! Registers and revokes the secret IDs with which hosts log in through Vault's AppRole method.
//!
//! A secret ID is found by its digest. Only then is the role ID compared, so role IDs need no index. Tokens name the
//! secret ID's random **accessor**, and are valid only while its row exists. A revocation is remembered for as long as
//! an undo could restore an earlier registration.

use std::collections::BTreeSet;

use crate::access::rbac::{Denial, Subject, authorize};
use crate::model::effect::{Effect, Row, RowKey};
use crate::model::event::Event;
use crate::model::outcome::{Rejection, reason};
use crate::model::secret_id::{NewSecretIds, SECRET_IDS_MAX, SecretId, SecretIdKey};
use crate::rules::writer::EffectWriter;
use crate::state::State;
use crate::types::id::{ResourceKind, RoleId};
use crate::types::time::{LogIndex, Timestamp};

/// Checks that an actor may add and revoke the secret IDs of a host. As for a new API key, a host's own token is never
/// enough, or a stolen one could be exchanged for a lasting credential. `None` is the operator.
///
/// # Errors
/// [`Rejection::NotFound`] or [`Rejection::Forbidden`].
pub fn authorize_change(
    state: &State,
    actor: Option<Subject<'_>>,
    host: &RoleId,
) -> Result<(), Rejection> {
    let not_found = || Rejection::NotFound { resource: host.clone() };
    if host.kind() != ResourceKind::Host || state.credential(host).is_none() {
        return Err(not_found());
    }
    let Some(actor) = actor else { return Ok(()) };
    match authorize(state, actor, "update", host) {
        Ok(_) if actor.role != host => Ok(()),
        Err(Denial::NotFound) if actor.role != host => Err(not_found()),
        Ok(_) | Err(_) => Err(Rejection::Forbidden {
            role: actor.role.clone(),
            privilege: "update".into(),
            resource: host.clone(),
        }),
    }
}

/// Skips the values that the host already has, so that a registration can be repeated. The values of other hosts
/// make no difference, or the result would confirm a guess.
pub(crate) fn add(
    state: &State,
    actor: Option<Subject<'_>>,
    new: &NewSecretIds,
) -> Result<Vec<Event>, Rejection> {
    let (host, stored) = (&new.host, state.secret_ids());
    authorize_change(state, actor, host)?;
    let mut known: BTreeSet<_> =
        stored.of_host(host).iter().map(|(_, record)| record.digest).collect();
    let digests: Vec<_> =
        new.digests.iter().copied().filter(|(_, digest)| known.insert(*digest)).collect();
    if digests.is_empty() {
        return Ok(Vec::new());
    }
    let count = stored.of_host(host).len() + digests.len();
    if count > SECRET_IDS_MAX {
        return Err(Rejection::Invalid(reason::too_many_secret_ids(host, count, SECRET_IDS_MAX)));
    }
    let added = NewSecretIds { host: host.clone(), digests, expires_at: new.expires_at };
    Ok(vec![Event::SecretIdsAdded(added)])
}

/// Revoking a secret ID again succeeds and changes nothing.
pub(crate) fn revoke(
    state: &State,
    actor: Option<Subject<'_>>,
    key: &SecretIdKey,
) -> Result<Vec<Event>, Rejection> {
    authorize_change(state, actor, &key.host)?;
    let stored = state.secret_ids().get(key);
    Ok(stored.map(|_| Event::SecretIdRevoked(key.clone())).into_iter().collect())
}

pub(crate) fn addition_effects(new: &NewSecretIds, at: Timestamp) -> Vec<Effect> {
    let rows = new.digests.iter().map(|&(accessor, digest)| {
        let record = SecretId { digest, created_at: at, expires_at: new.expires_at };
        Row::SecretId(SecretIdKey { host: new.host.clone(), accessor }, record)
    });
    rows.map(Effect::put).collect()
}

/// The trash may hold an earlier registration of the same value, so a revocation is remembered until no older entry
/// can be undone.
pub(crate) fn revocation_effects(
    state: &State,
    index: LogIndex,
    revoked: &[(&SecretIdKey, &SecretId)],
) -> Vec<Effect> {
    if revoked.is_empty() {
        return Vec::new();
    }
    let final_entry = state.retention().map_or(index, |retention| retention.trash_after);
    let outdated = state.secret_ids().revoked_through(final_entry).into_iter();
    let mut effects: Vec<_> =
        outdated.map(RowKey::SecretIdRevocation).map(Effect::Delete).collect();
    for &(key, record) in revoked {
        effects.push(Effect::Delete(RowKey::SecretId(key.clone())));
        effects.push(Effect::put(Row::SecretIdRevocation(record.digest, index)));
    }
    effects
}

impl EffectWriter<'_> {
    /// At earlier feature levels, an undo that removed a host left its secret IDs behind.
    pub(crate) fn delete_orphaned_secret_ids(&mut self) {
        let state = self.state;
        for (key, _) in state.secret_ids().all() {
            if state.credential(&key.host).is_none() {
                self.delete(RowKey::SecretId(key.clone()));
            }
        }
    }

    pub(crate) fn secret_id_revoked(&mut self, key: &SecretIdKey) {
        let revoked = self.state.secret_ids().get(key).map(|record| (key, record));
        self.extend(revocation_effects(self.state, self.index, revoked.as_slice()));
    }
}
