//! Who can become a role: whoever governs it, configures an authenticator that can log it in, or has issued its current
//! credentials, and whoever can become one of those.

use std::collections::BTreeSet;

use super::admission::{admitting, authenticators};
use super::explanation::Access;
use super::governance::{Capability, authors, configuration, issuance, loads, policies_of};
use super::rbac::{Subject, is_allowed};
use crate::model::feature_level::IDENTITIES;
use crate::state::State;
use crate::types::id::{Id, ResourceId, ResourceKind, RoleId};

/// A role that more roles can act as counts as controlled by everybody.
const CONTROLLERS_MAX: usize = 1000;

/// Whether a subject can obtain the credentials of a user or host, or configure an authenticator, also by way of the
/// credentials of others.
pub fn can_act_as(state: &State, subject: Subject<'_>, id: &Id) -> bool {
    search(state, Some(subject), id, &mut BTreeSet::new())
}

/// The users and hosts for which [`can_act_as`] holds. Past [`CONTROLLERS_MAX`], the result is incomplete.
pub fn controllers(state: &State, id: &Id) -> BTreeSet<RoleId> {
    let mut found = BTreeSet::new();
    search(state, None, id, &mut found);
    found.retain(|one| one != id && one.kind().has_credentials());
    found
}

/// Collects the controllers of `id`. Returns true as soon as they include the subject, or are too many.
fn search(state: &State, subject: Option<Subject<'_>>, id: &Id, found: &mut BTreeSet<Id>) -> bool {
    let (mut pending, mut examined) = (vec![id.clone()], BTreeSet::new());
    found.insert(id.clone());
    while let Some(target) = pending.pop() {
        let services = authenticators_of(state, &target);
        let authors = services.iter().flat_map(|one| authors(state, one));
        for issuer in state.credential_issuers(&target).cloned().chain(authors) {
            if subject.is_some_and(|subject| issuer == *subject.role) {
                return true;
            }
            pending.extend(found.insert(issuer.clone()).then_some(issuer));
        }
        let configurations = services.iter().flat_map(|one| configuration(state, one));
        for (privilege, resource) in ways_to(state, &target).into_iter().chain(configurations) {
            if !examined.insert((privilege, resource.clone())) {
                continue;
            }
            if subject.is_some_and(|subject| is_allowed(state, subject, privilege, &resource)) {
                return true;
            }
            let holders = Access::of(state, privilege, &resource);
            pending
                .extend(holders.roles().filter(|holder| found.insert((*holder).clone())).cloned());
        }
        if found.len() > CONTROLLERS_MAX {
            return true;
        }
    }
    false
}

/// The roles whose current credentials a role may have kept.
pub fn issued_by(state: &State, issuer: &RoleId) -> Vec<RoleId> {
    let rows = state.all_credential_issuers();
    rows.filter(|(role, issuers)| role.kind().has_credentials() && issuers.contains(issuer))
        .map(|(role, _)| role.clone())
        .collect()
}

/// The authenticators that a role can configure or has configured, also as another role.
pub fn authenticators_controlled_by(state: &State, role: &RoleId) -> Vec<ResourceId> {
    authenticators(state, role.account())
        .filter(|one| can_act_as(state, role.into(), one))
        .cloned()
        .collect()
}

/// The privileges with which one gets those of a role.
fn ways_to(state: &State, role: &RoleId) -> Vec<Capability> {
    let Some(record) = state.resource(role) else { return Vec::new() };
    if state.feature_level() < IDENTITIES {
        return loads(record.policy.clone()).chain(issuance(role)).collect();
    }
    loads(policies_of(state, role)).chain(issuance(role)).collect()
}

/// The authenticators that can log in a role, or assign it as a group. An authenticator stands for itself.
fn authenticators_of<'a>(state: &'a State, role: &'a Id) -> Vec<&'a ResourceId> {
    if role.kind() == ResourceKind::Webservice {
        vec![role]
    } else if state.feature_level() < IDENTITIES {
        Vec::new()
    } else if role.kind().has_credentials() {
        admitting(state, role)
    } else {
        authenticators(state, role.account()).filter(|one| is_mapped_by(role, one)).collect()
    }
}

/// Whether an authenticator can put its users into a group.
pub fn is_mapped_by(group: &RoleId, webservice: &ResourceId) -> bool {
    let rest = group.identifier().strip_prefix(webservice.identifier());
    group.kind() == ResourceKind::Group && rest.is_some_and(|rest| rest.starts_with("/groups/"))
}
