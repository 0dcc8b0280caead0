//! The queries of [`crate::rules::login_revocation`].

use super::State;
use crate::model::facet::Facet;
use crate::model::records::LoginKey;
use crate::model::tables::rows::Table;
use crate::types::id::{ResourceId, RoleId};

impl State {
    /// A number that changes whenever the logins of a role through an authenticator are revoked. It is 0 below
    /// [`crate::model::feature_level::LOGIN_EPOCHS`].
    pub fn login_epoch(&self, role: &RoleId, webservice: &ResourceId) -> i64 {
        self.note_facet(Facet::Settings, role);
        self.note_facet(Facet::Settings, webservice);
        let of = |subject| self.login_revocations.get(subject)?.get(webservice).copied();
        // Both only increase, so their sum never repeats.
        of(webservice).unwrap_or(0).wrapping_add(of(role).unwrap_or(0))
    }

    /// A number that changes with each write that can revoke a login without changing the revision of its account. It
    /// is not replicated, so no decision may depend on it.
    pub const fn login_changes(&self) -> u64 {
        self.login_changes
    }

    /// When the logins of a subject at an authenticator were last revoked, as by the loss of `authenticate`.
    pub fn login_revocation(&self, key: &LoginKey) -> Option<i64> {
        self.note_facet(Facet::Settings, &key.subject);
        self.login_revocations.get(&key.subject)?.get(&key.webservice).copied()
    }

    pub(crate) fn login_revocations(&self) -> impl Iterator<Item = (LoginKey, i64)> {
        self.note_tables(&[Table::LoginRevocation]);
        self.login_revocations.iter().flat_map(|(subject, services)| {
            services.iter().map(|(webservice, stamp)| (key(subject, webservice), *stamp))
        })
    }

    pub(crate) fn login_revocations_of(&self, subject: &ResourceId) -> Vec<LoginKey> {
        self.note_facet(Facet::Settings, subject);
        let services = self.login_revocations.get(subject).into_iter().flatten();
        services.map(|(webservice, _)| key(subject, webservice)).collect()
    }

    pub(super) fn put_login_revocation(&mut self, key: &LoginKey, stamp: i64) {
        let services = self.login_revocations.get_or_default(key.subject.clone());
        services.insert(key.webservice.clone(), stamp);
        self.login_changes += 1;
    }

    pub(super) fn delete_login_revocation(&mut self, key: &LoginKey) {
        let services = self.login_revocations.get_or_default(key.subject.clone());
        services.remove(&key.webservice);
        if services.is_empty() {
            self.login_revocations.remove(&key.subject);
        }
    }
}

fn key(subject: &ResourceId, webservice: &ResourceId) -> LoginKey {
    LoginKey { subject: subject.clone(), webservice: webservice.clone() }
}
