//! The queries for what has been issued to one role. Unlike the tables behind them, they record only that role's rows.

use super::State;
use crate::model::access_request::{AccessRequest, RequestKey};
use crate::model::derived::Source;
use crate::model::effect::RowKey;
use crate::model::facet::Facet;
use crate::model::lease::{Lease, LeaseId, TokenId};
use crate::model::records::Digest;
use crate::model::secret_id::{SecretId, SecretIdKey};
use crate::model::tables::rows::Table;
use crate::types::id::{AccountName, ResourceId, RoleId};
use crate::types::persistent::Set;

impl State {
    pub(crate) fn secret_ids_of(&self, host: &RoleId) -> Vec<(&SecretIdKey, &SecretId)> {
        self.note_facet(Facet::Issued, host);
        self.secret_ids.of_host(host)
    }

    pub(crate) fn secret_id_keys(&self, host: &RoleId) -> Vec<RowKey> {
        self.secret_ids_of(host).into_iter().map(|(key, _)| RowKey::SecretId(key.clone())).collect()
    }

    /// The keys of the ACME rows that end with a role, or with one of its credentials.
    pub(crate) fn acme_keys(&self, role: &RoleId, source: Source) -> Vec<RowKey> {
        self.note_facet(Facet::Issued, role);
        let acme = self.service_cas.acme();
        let keys = if matches!(source, Source::Role) {
            acme.keys_of_host(role)
        } else {
            acme.keys_ending_with(role, source)
        };
        keys.into_iter().map(RowKey::ServiceCa).collect()
    }

    /// The leases of a variable, or of their holder.
    pub(crate) fn leases_of(&self, id: &ResourceId) -> impl Iterator<Item = (LeaseId, &Lease)> {
        self.note_facet(Facet::Issued, id);
        self.leases.of_variable(id).chain(self.leases.of_holder(id))
    }

    pub(crate) fn counted_tokens_of(&self, role: &RoleId) -> impl Iterator<Item = &TokenId> {
        self.note_facet(Facet::Issued, role);
        self.leases.counted_tokens(role).into_iter().flat_map(Set::iter)
    }

    /// Why a request was denied, if its approver has said so.
    pub fn denial_reason(&self, key: &RequestKey) -> Option<&str> {
        self.note_key(|| RowKey::DenialReason(key.clone()));
        self.plain.denial_reasons.get(key).map(String::as_str)
    }

    /// Whether this API key was ever imported for a role of this name.
    pub fn was_key_imported(&self, role: &RoleId, digest: Digest) -> bool {
        self.note_key(|| RowKey::ImportedKey(role.clone(), digest));
        self.plain.imported_keys.contains_key(&(role.clone(), digest))
    }

    pub(crate) fn imported_keys<'a>(
        &'a self,
        account: &'a AccountName,
    ) -> impl Iterator<Item = RowKey> {
        self.note_tables(&[Table::ImportedKey]);
        let own =
            self.plain.imported_keys.iter().filter(move |((role, _), _)| role.account() == account);
        own.map(|((role, digest), _)| RowKey::ImportedKey(role.clone(), *digest))
    }

    /// The requests for a group, or of a member.
    pub(crate) fn access_requests_of(
        &self,
        role: &RoleId,
    ) -> impl Iterator<Item = (&RequestKey, &AccessRequest)> {
        self.note_facet(Facet::Issued, role);
        self.access_requests.of_role(role)
    }
}
