//! The writes for a role's credential, and for what ends with its API key.

use ipnet::IpNet;

use crate::model::derived::Source;
use crate::model::effect::{Effect, Row};
use crate::model::feature_level;
use crate::model::records::{Credential, NewApiKey};
use crate::rules::writer::EffectWriter;
use crate::rules::{lease, secret_id};
use crate::types::id::RoleId;

impl EffectWriter<'_> {
    /// Sets a role's API key. `restricted_to: None` keeps the existing restrictions.
    pub(crate) fn api_key_set(
        &mut self,
        role: &RoleId,
        key: &NewApiKey,
        restricted_to: Option<&[IpNet]>,
    ) {
        let before = self.state.credential(role);
        let existing = || before.map_or_else(Vec::new, |before| before.restricted_to.clone());
        let record = Credential {
            api_key: key.sealed.clone(),
            api_key_digest: key.digest,
            rotated_at: self.at,
            password_hash: before.and_then(|before| before.password_hash.clone()),
            restricted_to: restricted_to.map_or_else(existing, <[_]>::to_vec),
            disabled: before.is_some_and(|before| before.disabled),
            factors: before.and_then(|before| before.factors.clone()),
        };
        self.put(Row::Credential(role.clone(), record));
        let secret_ids = self.state.secret_ids_of(role);
        self.extend(secret_id::revocation_effects(self.state, self.index, &secret_ids));
        self.extend(lease::effects_of_new_api_key(self.state, role));
        if self.state.feature_level() >= feature_level::REVOCATION {
            self.extend(self.state.acme_keys(role, Source::ApiKey).into_iter().map(Effect::Delete));
        }
    }

    pub(crate) fn restriction_changed(&mut self, role: &RoleId, restricted_to: &[IpNet]) {
        if let Some(credential) = self.state.credential(role) {
            let restricted_to = restricted_to.to_vec();
            let record = Credential { restricted_to, ..credential.clone() };
            self.put(Row::Credential(role.clone(), record));
        }
    }

    pub(crate) fn password_changed(&mut self, role: &RoleId, password_hash: &str) {
        if let Some(credential) = self.state.credential(role) {
            let password_hash = Some(password_hash.to_owned());
            let record = Credential { password_hash, ..credential.clone() };
            self.put(Row::Credential(role.clone(), record));
        }
    }
}
