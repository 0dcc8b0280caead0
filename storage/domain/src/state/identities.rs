//! The queries about bindings and the issuers of credentials.

use super::State;
use crate::model::facet::Facet;
use crate::model::identity::{Binding, CredentialIssuers};
use crate::model::tables::rows::Table;
use crate::types::id::{ResourceId, RoleId};

impl State {
    /// The binding of a role at an authenticator.
    pub fn binding(&self, role: &RoleId, webservice: &ResourceId) -> Option<&Binding> {
        self.plain(Facet::Settings, role).bindings.by_role.get(role)?.get(webservice)
    }

    /// The bindings of a role, by webservice.
    pub fn bindings<'a>(
        &'a self,
        role: &RoleId,
    ) -> impl Iterator<Item = (&'a ResourceId, &'a Binding)> + use<'a> {
        self.plain(Facet::Settings, role).bindings.by_role.get(role).into_iter().flatten()
    }

    /// The bindings at an authenticator, by role. It reads those of all authenticators.
    pub fn bindings_at<'a>(
        &'a self,
        webservice: &'a ResourceId,
    ) -> impl Iterator<Item = (&'a RoleId, &'a Binding)> {
        self.table(Table::Bindings)
            .bindings
            .by_role
            .iter()
            .filter_map(|(role, all)| Some((role, all.get(webservice)?)))
    }

    /// The roles that have a stable ID at any authenticator.
    pub fn roles_with_id<'a>(&'a self, id: &str) -> impl Iterator<Item = &'a RoleId> + use<'a> {
        self.table(Table::Bindings).bindings.by_id.get(&id.to_owned()).into_iter().flatten()
    }

    /// The roles that have a stable ID at one authenticator.
    pub fn roles_bound_to<'a>(
        &'a self,
        webservice: &'a ResourceId,
        id: &'a str,
    ) -> impl Iterator<Item = &'a RoleId> {
        self.roles_with_id(id).filter(move |role| {
            self.binding(role, webservice).is_some_and(|one| one.id.as_deref() == Some(id))
        })
    }

    /// The authenticators that hold back a role's first login.
    pub fn holds<'a>(&'a self, role: &RoleId) -> impl Iterator<Item = &'a ResourceId> + use<'a> {
        self.plain(Facet::Settings, role).holds.get(role).into_iter().flatten()
    }

    /// The roles that an authenticator holds back.
    pub fn roles_held_at<'a>(
        &'a self,
        webservice: &'a ResourceId,
    ) -> impl Iterator<Item = &'a RoleId> {
        self.table(Table::Holds)
            .holds
            .iter()
            .filter(|(_, all)| all.contains(webservice))
            .map(|(role, _)| role)
    }

    pub(crate) fn all_credential_issuers(
        &self,
    ) -> impl Iterator<Item = (&RoleId, &CredentialIssuers)> {
        self.table(Table::CredentialIssuers).credential_issuers.iter()
    }

    /// The roles other than `admin` that have issued or reset a role's current credentials.
    pub fn credential_issuers<'a>(
        &'a self,
        role: &RoleId,
    ) -> impl Iterator<Item = &'a RoleId> + use<'a> {
        self.plain(Facet::Settings, role).credential_issuers.get(role).into_iter().flatten()
    }
}
