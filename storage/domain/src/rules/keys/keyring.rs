//! Decides the commands that install data keys and seal values with them.

use super::decide::decide;
use crate::model::event::Event;
use crate::model::keys::KeyCommand;
use crate::model::outcome::{Outcome, Rejection, reason};
use crate::model::records::{ResealedValue, SealedLocation, WrappedKeyring};
use crate::rules::context::{Decision, DecisionContext, already_exists, single_event};

/// Most values in one [`crate::model::command::Command::Reseal`].
pub const RESEAL_VALUES_MAX: usize = 64;

impl DecisionContext<'_> {
    pub(crate) fn install_keyring(&self, keyring: &WrappedKeyring) -> Decision {
        self.require_node("install a keyring")?;
        match self.state.keyring() {
            // A rotation adds the next data key; of two concurrent rotations only one succeeds.
            Some(present) if present.generation.checked_add(1) != Some(keyring.generation) => {
                Err(already_exists("keyring", format!("generation {}", present.generation)))
            }
            Some(_) | None => single_event(Event::KeyringInstalled { keyring: keyring.clone() }),
        }
    }

    pub(crate) fn change_keys(&self, command: &KeyCommand) -> Decision {
        self.require_node("rotate keys")?;
        let events = decide(self.state, command)?;
        Ok((events, Outcome::Done))
    }

    pub(crate) fn reseal(&self, values: &[ResealedValue]) -> Decision {
        self.require_node("seal values anew")?;
        if values.len() > RESEAL_VALUES_MAX {
            return Err(Rejection::Invalid(reason::too_many_resealed(
                values.len(),
                RESEAL_VALUES_MAX,
            )));
        }
        let current = values.iter().filter(|value| self.is_unchanged(&value.location));
        let values: Vec<ResealedValue> = current.cloned().collect();
        if values.is_empty() {
            return Ok((Vec::new(), Outcome::Done));
        }
        single_event(Event::Resealed { values })
    }

    fn is_unchanged(&self, at: &SealedLocation) -> bool {
        let state = self.state;
        match at {
            SealedLocation::SigningKey(account, id) => {
                state.account(account).is_some_and(|found| found.signing_key.id == *id)
            }
            SealedLocation::ApiKey(role, digest) => {
                state.credential(role).is_some_and(|found| found.api_key_digest == *digest)
            }
            SealedLocation::Secret(resource, version, fingerprint) => {
                let versions = state.secret(resource).map(|found| &found.versions);
                let found = versions.and_then(|versions| versions.get(version));
                found.is_some_and(|found| found.fingerprint.is_same_value(*fingerprint))
            }
            SealedLocation::TotpSeed(user, id) => state
                .credential(user)
                .and_then(|one| one.totp())
                .is_some_and(|(found, _)| found == *id),
            SealedLocation::HostFactoryToken(digest) => state.host_factory_token(digest).is_some(),
            SealedLocation::Issuer(key, before) => {
                state.issuer(key).is_some_and(|found| found.data == *before)
            }
            SealedLocation::Webhook(group, before) => {
                state.webhook(group).is_some_and(|found| found.receiver.secrets == *before)
            }
            SealedLocation::Certificate(key, before) => {
                state.certificate_by_key(key).is_some_and(|found| found.certificate.key == *before)
            }
            SealedLocation::ServiceCa(secret, before) => {
                state.service_cas().sealed(secret) == Some(before)
            }
        }
    }
}
