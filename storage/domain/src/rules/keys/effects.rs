//! The writes for the events of key rotation.

use std::collections::BTreeSet;

use crate::model::edge::{Edge, EdgePhase};
use crate::model::effect::{Effect, Row, RowKey};
use crate::model::keys::{Compromise, KeyEvent, RetiredRootKey, RootKeys};
use crate::model::records::{Account, Credential};
use crate::rules::writer::EffectWriter;
use crate::state::State;
use crate::types::time::{LogIndex, Timestamp};

impl EffectWriter<'_> {
    pub(crate) fn keys_changed(&mut self, event: &KeyEvent) {
        self.effects.extend(evolve(self.state, self.index, self.at, event));
    }
}

fn evolve(state: &State, index: LogIndex, at: Timestamp, event: &KeyEvent) -> Vec<Effect> {
    match event {
        KeyEvent::RootRotated(root) => {
            let retired = RetiredRootKey {
                sealed: root.previous.clone(),
                audit_key: root.previous_audit_key,
                last_audit_record: state.audit_head().last,
                retired_at: at,
            };
            let rotated = update(state, |keys| {
                keys.envelopes.clone_from(&root.envelopes);
                keys.retired.push(retired);
            });
            vec![Effect::put(Row::Keyring(root.keyring.clone())), rotated]
        }
        KeyEvent::SigningKeyRotated(name, key) => {
            let Some(account) = state.account(name) else { return Vec::new() };
            let account = Account { signing_key: key.clone(), ..account.clone() };
            vec![Effect::put(Row::Account(name.clone(), account))]
        }
        KeyEvent::RecoveryStarted(exposed) => {
            let compromise = Compromise {
                at,
                index,
                exposed: exposed.clone(),
                dismissed: BTreeSet::new(),
                completed_at: None,
            };
            // A node that joined with one of them would receive the new root key.
            let revoked =
                state.join_tokens().map(|(digest, _)| Effect::Delete(RowKey::JoinToken(*digest)));
            // The unused seed of an edge may be the thief's too.
            let invited =
                state.edges().filter(|(_, edge)| matches!(edge.phase, EdgePhase::Invited(_)));
            let invited = invited.map(|(host, edge)| {
                let edge = Edge { phase: EdgePhase::Revoked(at), ..edge.clone() };
                Effect::put(Row::Edge(host.clone(), edge))
            });
            revoked
                .chain(invited)
                .chain([update(state, |keys| keys.compromise = Some(compromise))])
                .collect()
        }
        KeyEvent::PasswordRemoved(role) => {
            let Some(credential) = state.credential(role) else { return Vec::new() };
            let credential = Credential { password_hash: None, ..credential.clone() };
            vec![Effect::put(Row::Credential(role.clone(), credential))]
        }
        KeyEvent::RecoverySetReplaced(set) => vec![Effect::put(Row::RecoverySet(set.clone()))],
        KeyEvent::RecoverySetRemoved => vec![Effect::Delete(RowKey::RecoverySet)],
        KeyEvent::RecoveryCompleted => {
            update_compromise(state, |compromise| compromise.completed_at = Some(at))
        }
        KeyEvent::Dismissed(items) => {
            update_compromise(state, |compromise| compromise.dismissed.extend(items))
        }
    }
}

fn update(state: &State, change: impl FnOnce(&mut RootKeys)) -> Effect {
    let mut keys = state.root_keys().cloned().unwrap_or_default();
    change(&mut keys);
    Effect::put(Row::RootKeys(keys))
}

fn update_compromise(state: &State, change: impl FnMut(&mut Compromise)) -> Vec<Effect> {
    vec![update(state, |keys| keys.compromise.iter_mut().for_each(change))]
}
