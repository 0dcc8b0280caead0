//! Decides the commands that rotate keys.

use std::collections::BTreeSet;

use crate::access::rbac::admin_role;
use crate::model::event::Event;
use crate::model::factor::FactorEvent;
use crate::model::keys::{KeyCommand, KeyEvent, RootRotation};
use crate::model::outcome::Rejection;
use crate::model::outcome::reason;
use crate::model::records::{Digest, NewApiKey, Sealed, SigningKey};
use crate::rules::mfa;
use crate::state::State;
use crate::types::id::{AccountName, RoleId};
use crate::types::time::LogIndex;

pub(crate) fn decide(state: &State, command: &KeyCommand) -> Result<Vec<Event>, Rejection> {
    match command {
        KeyCommand::RotateRoot(root) => Ok(vec![rotate_root(state, root)?]),
        KeyCommand::RotateSigningKeys(keys) => rotate_signing_keys(state, keys),
        KeyCommand::RotateAll { root, signing_keys, exposed } => {
            let rotated: BTreeSet<_> = signing_keys.iter().map(|(account, _)| account).collect();
            ensure_unchanged("accounts", state.accounts().all(|(name, _)| rotated.contains(name)))?;
            let mut events = vec![rotate_root(state, root)?];
            events.extend(rotate_signing_keys(state, signing_keys)?);
            events.push(Event::Keys(KeyEvent::RecoveryStarted(exposed.clone())));
            Ok(events)
        }
        KeyCommand::CompleteRecovery { compromise } => {
            ensure_latest(state, *compromise)?;
            Ok(vec![Event::Keys(KeyEvent::RecoveryCompleted)])
        }
        KeyCommand::Dismiss { compromise, items } => {
            ensure_latest(state, *compromise)?;
            Ok(vec![Event::Keys(KeyEvent::Dismissed(items.clone()))])
        }
        KeyCommand::ReplaceRecoverySet(set) => {
            Ok(vec![Event::Keys(KeyEvent::RecoverySetReplaced(set.clone()))])
        }
        KeyCommand::RemoveRecoverySet => Ok(vec![Event::Keys(KeyEvent::RecoverySetRemoved)]),
        KeyCommand::RemovePassword(role) => Ok(vec![remove_password(state, role)?]),
        KeyCommand::ResetAdmin { account, api_key, api_key_digest, signing_key } => {
            let role = admin_role(account);
            let key = NewApiKey { sealed: api_key.clone(), digest: Digest(*api_key_digest) };
            let mut events = rotate_signing_keys(state, &[(account.clone(), signing_key.clone())])?;
            events.push(remove_password(state, &role)?);
            events.push(Event::ApiKeyRotated { role: role.clone(), key });
            if state.credential(&role).is_some_and(|credential| credential.factors.is_some()) {
                events.push(Event::Factor(role.clone(), FactorEvent::Removed(None)));
            }
            let requirement = mfa::requirement_of_admin(state, account);
            events.extend(requirement.map(|key| Event::MembershipRemoved { key }));
            events.push(Event::RestrictionChanged { role, restricted_to: Vec::new() });
            Ok(events)
        }
    }
}

fn remove_password(state: &State, role: &RoleId) -> Result<Event, Rejection> {
    state.credential(role).ok_or_else(|| Rejection::NoCredentials { role: role.clone() })?;
    Ok(Event::Keys(KeyEvent::PasswordRemoved(role.clone())))
}

fn rotate_root(state: &State, root: &RootRotation) -> Result<Event, Rejection> {
    let next = state.keyring().and_then(|keyring| keyring.generation.checked_add(1));
    ensure_unchanged("keys", next == Some(root.keyring.generation))?;
    let members: BTreeSet<_> =
        state.cluster_members().values().map(|member| member.node_key).collect();
    let recipients: BTreeSet<_> = root.envelopes.iter().map(|envelope| envelope.node_key).collect();
    ensure_unchanged("members", recipients == members)?;
    Ok(Event::Keys(KeyEvent::RootRotated(root.clone())))
}

fn rotate_signing_keys(
    state: &State,
    keys: &[(AccountName, SigningKey)],
) -> Result<Vec<Event>, Rejection> {
    let mut new_ids = BTreeSet::new();
    let events = keys.iter().map(|(account, key)| {
        ensure_unchanged("accounts", state.account(account).is_some())?;
        ensure_current_key(state, &key.private)?;
        // The key ID alone determines the account of a token.
        if state.account_by_key_id(&key.id).is_some() || !new_ids.insert(&key.id) {
            return Err(Rejection::Exists { what: "signing key".to_owned(), id: key.id.clone() });
        }
        Ok(Event::Keys(KeyEvent::SigningKeyRotated(account.clone(), key.clone())))
    });
    events.collect()
}

/// Rejects a secret that a node generated just before a rotation, because a former member could decrypt or derive it.
pub(crate) fn ensure_current_key(state: &State, secret: &Sealed) -> Result<(), Rejection> {
    let generations = secret.generation().zip(state.keyring());
    let is_outdated = generations.is_some_and(|(used, keyring)| used < keyring.generation);
    ensure_unchanged("keys", !is_outdated || state.root_keys().is_none())
}

fn ensure_latest(state: &State, compromise: LogIndex) -> Result<(), Rejection> {
    ensure_unchanged("keys", state.compromise().is_some_and(|latest| latest.index == compromise))
}

fn ensure_unchanged(what: &str, is_unchanged: bool) -> Result<(), Rejection> {
    if is_unchanged {
        return Ok(());
    }
    Err(Rejection::Invalid(reason::changed_concurrently(what)))
}
