//! Finds rows by their keys, whatever their table.

use super::State;
use crate::model::effect::{Row, RowKey};
use crate::model::facet::Facet;
use crate::model::tables::rows::{CaRow, CaRowKey};
use crate::types::id::ResourceId;

impl State {
    /// A row by its key, if it is journaled, was issued to a role, or has no index.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other rows are `Plain` or not needed")]
    pub(crate) fn row(&self, key: &RowKey) -> Option<Row> {
        Some(match key {
            RowKey::Role(id) => Row::Role(id.clone(), self.role(id)?.clone()),
            RowKey::Resource(id) => Row::Resource(id.clone(), self.resource(id)?.clone()),
            RowKey::Membership(key) => Row::Membership(key.clone(), self.membership(key)?),
            RowKey::TemporaryMembership(key) => Row::TemporaryMembership(
                key.clone(),
                Box::new(self.access_requests().membership(key)?.clone()),
            ),
            RowKey::Permission(key) => Row::Permission(key.clone(), self.permission(key)?),
            RowKey::Annotation(id, name) => {
                Row::Annotation(id.clone(), name.clone(), self.annotation(id, name)?.clone())
            }
            RowKey::Credential(id) => Row::Credential(id.clone(), self.credential(id)?.clone()),
            RowKey::SecretVersion(id, version) => Row::SecretVersion(
                id.clone(),
                *version,
                self.secret(id)?.versions.get(version)?.clone(),
            ),
            RowKey::PolicyVersion(id, version) => Row::PolicyVersion(
                id.clone(),
                *version,
                self.policy_versions(id)?.get(version)?.as_ref().clone(),
            ),
            RowKey::HostFactoryToken(digest) => {
                Row::HostFactoryToken(*digest, self.host_factory_token(digest)?.clone())
            }
            RowKey::SecretId(key) => {
                self.note_facet(Facet::Issued, &key.host);
                Row::SecretId(key.clone(), self.secret_ids.get(key)?.clone())
            }

            RowKey::CountedToken(token) => {
                Row::CountedToken(*token, self.leases().counted_role(*token)?.clone())
            }
            RowKey::AccessRequest(key) => {
                Row::AccessRequest(key.clone(), Box::new(self.access_requests().get(key)?.clone()))
            }
            RowKey::ServiceCa(key) => {
                let acme = self.service_cas().acme();
                Row::ServiceCa(match key {
                    CaRowKey::AcmeAccount(id) => {
                        CaRow::AcmeAccount(id.clone(), acme.account(id)?.clone())
                    }
                    CaRowKey::AcmeBinding(id) => {
                        CaRow::AcmeBinding(id.clone(), acme.binding(id)?.clone())
                    }
                    CaRowKey::AcmeOrder(id) => {
                        CaRow::AcmeOrder(id.clone(), acme.order(id)?.clone())
                    }
                    _ => return None,
                })
            }
            RowKey::Lease(id) => Row::Lease(*id, Box::new(self.leases().get(*id)?.clone())),
            _ => {
                self.note_key(|| key.clone());
                key.find_in(&self.plain)?
            }
        })
    }

    /// The keys of the `PerResource` rows of a resource.
    pub(crate) fn setting_keys(&self, resource: &ResourceId) -> Vec<RowKey> {
        self.plain(Facet::Settings, resource).keys_of(resource)
    }
}
