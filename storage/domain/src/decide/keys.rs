//! Decides the commands that rotate keys.

use std::collections::BTreeSet;

use crate::id::AccountName;
use crate::keys::{KeyCommand, KeyEvent, RootRotation};
use crate::outcome::Rejection;
use crate::records::SigningKey;
use crate::state::State;
use crate::time::LogIndex;

pub(super) fn decide(state: &State, command: &KeyCommand) -> Result<Vec<KeyEvent>, Rejection> {
    match command {
        KeyCommand::RotateRoot(root) => Ok(vec![rotate_root(state, root)?]),
        KeyCommand::RotateSigningKeys(keys) => rotate_signing_keys(state, keys),
        KeyCommand::RotateAll { root, signing_keys, exposed } => {
            let rotated: BTreeSet<_> = signing_keys.iter().map(|(account, _)| account).collect();
            ensure_unchanged("accounts", state.accounts().all(|(name, _)| rotated.contains(name)))?;
            let mut events = vec![rotate_root(state, root)?];
            events.extend(rotate_signing_keys(state, signing_keys)?);
            events.push(KeyEvent::RecoveryStarted(exposed.clone()));
            Ok(events)
        }
        KeyCommand::CompleteRecovery { compromise } => {
            ensure_latest(state, *compromise)?;
            Ok(vec![KeyEvent::RecoveryCompleted])
        }
        KeyCommand::Dismiss { compromise, items } => {
            ensure_latest(state, *compromise)?;
            Ok(vec![KeyEvent::Dismissed(items.clone())])
        }
    }
}

fn rotate_root(state: &State, root: &RootRotation) -> Result<KeyEvent, Rejection> {
    let next = state.keyring().and_then(|keyring| keyring.generation.checked_add(1));
    ensure_unchanged("keys", next == Some(root.keyring.generation))?;
    let members: BTreeSet<_> =
        state.cluster_members().values().map(|member| member.node_key).collect();
    let recipients: BTreeSet<_> = root.envelopes.iter().map(|envelope| envelope.node_key).collect();
    ensure_unchanged("members", recipients == members)?;
    Ok(KeyEvent::RootRotated(root.clone()))
}

fn rotate_signing_keys(
    state: &State,
    keys: &[(AccountName, SigningKey)],
) -> Result<Vec<KeyEvent>, Rejection> {
    let mut new_ids = BTreeSet::new();
    let events = keys.iter().map(|(account, key)| {
        ensure_unchanged("accounts", state.account(account).is_some())?;
        // The key ID alone determines the account of a token.
        if state.account_by_key_id(&key.id).is_some() || !new_ids.insert(&key.id) {
            return Err(Rejection::Exists { what: "signing key".to_owned(), id: key.id.clone() });
        }
        Ok(KeyEvent::SigningKeyRotated(account.clone(), key.clone()))
    });
    events.collect()
}

fn ensure_latest(state: &State, compromise: LogIndex) -> Result<(), Rejection> {
    ensure_unchanged("keys", state.compromise().is_some_and(|latest| latest.index == compromise))
}

fn ensure_unchanged(what: &str, is_unchanged: bool) -> Result<(), Rejection> {
    if is_unchanged {
        return Ok(());
    }
    Err(Rejection::Invalid(format!(
        "the cluster's {what} were changed concurrently; run the command again"
    )))
}
