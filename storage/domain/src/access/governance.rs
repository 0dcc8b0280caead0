//! The privileges with which one can change a role or an authenticator directly.

use std::collections::BTreeSet;

use super::rbac::{
    Subject, admin_role, holds, home_policy, is_allowed, permitted_roles, root_policy,
};
use crate::state::State;
use crate::state::slot_view::SlotView;
use crate::types::folder_scope::Scope;
use crate::types::id::{AccountName, Id, ResourceId, ResourceKind, RoleId};

/// A privilege on a resource.
pub(crate) type Capability = (&'static str, ResourceId);

/// These variables only identify Conclave to the other server, so whoever sets them cannot choose who logs in.
const CLIENT_CREDENTIALS: [&str; 3] =
    ["bind-password", "client-secret", "kubernetes/service-account-token"];

/// The policies whose loads can grant access to a record: the one that declares it, and those whose branch contains it.
pub(crate) fn policies_of(state: &State, id: &Id) -> BTreeSet<ResourceId> {
    // The ID of a user ends with its branch.
    let path = if id.kind() == ResourceKind::User { "" } else { id.identifier() };
    let ends = path.match_indices('/').map(|(end, _)| end).chain([path.len()]);
    let enclosing =
        ends.filter(|end| *end > 0).map(|end| id.at_prefix(ResourceKind::Policy, &path[..end]));
    let declaring = home_policy(state, id);
    enclosing.chain(declaring).chain([root_policy(id.account())]).collect()
}

pub(super) fn loads(
    policies: impl IntoIterator<Item = ResourceId>,
) -> impl Iterator<Item = Capability> {
    policies.into_iter().flat_map(|policy| [("create", policy.clone()), ("update", policy)])
}

/// Rotating the role's API key, or enrolling a host. A factory is a member of the layers that its hosts will have.
pub(super) fn issuance(role: &RoleId) -> Option<Capability> {
    let privilege = (role.kind() == ResourceKind::HostFactory).then_some("execute");
    Some((privilege.or(role.kind().has_credentials().then_some("update"))?, role.clone()))
}

/// Whether a subject can obtain a role, by issuing its credentials or by loading a policy.
pub fn governs(state: &State, subject: Subject<'_>, role: &RoleId) -> bool {
    has_any(state, subject, issuance(role))
        || has_any(state, subject, loads(policies_of(state, role)))
}

/// Whether a subject governs every role of an account.
pub fn governs_account(state: &State, subject: Subject<'_>, account: &AccountName) -> bool {
    holds(state, subject, &admin_role(account))
        || has_any(state, subject, loads([root_policy(account)]))
}

/// Whether a subject can choose whom an authenticator believes.
pub fn configures(state: &State, subject: Subject<'_>, webservice: &ResourceId) -> bool {
    has_any(state, subject, configuration(state, webservice))
}

/// Changing an authenticator's annotations or variables, adding a variable, or reading the key of its CA.
pub(super) fn configuration(state: &State, webservice: &ResourceId) -> Vec<Capability> {
    let prefix = format!("{}/", webservice.identifier());
    let mut all: Vec<_> = loads(policies_of(state, webservice)).collect();
    all.push(("create", webservice.folder_at(webservice.identifier(), Scope::Keys)));
    for variable in state.ids_with_prefix(webservice.account(), ResourceKind::Variable, &prefix) {
        let name = &variable.identifier()[prefix.len()..];
        // Teams keep their own policies and secrets below an authenticator, too.
        let is_setting =
            name.split_once('/').is_none_or(|(first, _)| matches!(first, "ca" | "kubernetes"));
        all.extend(
            (is_setting && !CLIENT_CREDENTIALS.contains(&name))
                .then(|| ("update", variable.clone())),
        );
        all.extend((name == "ca/key").then(|| ("execute", variable.clone())));
    }
    all
}

/// The delegates whose settings an authenticator still has. Revoking their privileges does not take it from them.
pub(super) fn authors(state: &State, webservice: &ResourceId) -> BTreeSet<RoleId> {
    let resources = configuration(state, webservice).into_iter().map(|(_, resource)| resource);
    resources
        .chain([webservice.clone()])
        .flat_map(|one| state.credential_issuers(&one))
        .cloned()
        .collect()
}

/// The users who govern a host or can enroll it.
pub(crate) fn users_behind(state: &State, host: &RoleId) -> BTreeSet<RoleId> {
    let of_owner = state
        .resource(host)
        .map(|one| &one.owner)
        .filter(|owner| owner.kind() == ResourceKind::HostFactory);
    let ways = of_owner
        .into_iter()
        .chain([host])
        .flat_map(|one| loads(policies_of(state, one)).chain(issuance(one)));
    let holders =
        ways.flat_map(|(privilege, resource)| permitted_roles(state, privilege, &resource));
    holders.filter(|role| role.kind() == ResourceKind::User).collect()
}

/// The roles to which the configuration of an authenticator is delegated: its owners, those with a permit, and its
/// authors, unless they govern the whole account.
/// A group stands for itself, so that the result does not change when a member leaves it.
pub fn delegates(state: &State, webservice: &ResourceId) -> BTreeSet<RoleId> {
    let (mut pending, mut found) = (Vec::new(), authors(state, webservice));
    for (privilege, resource) in configuration(state, webservice) {
        let own = state.find(&resource).map(|handle| state.slot(handle));
        let permits =
            own.into_iter().chain(state.folders_above(&resource)).flat_map(SlotView::permissions);
        pending.extend(permits.filter(|one| *one.privilege == *privilege).map(|one| one.role));
        pending.extend(own.and_then(SlotView::owner));
    }
    while let Some(slot) = pending.pop().map(|handle| state.slot(handle)) {
        if found.insert(slot.id().clone()) && slot.id().kind() == ResourceKind::Policy {
            pending.extend(slot.members());
        }
    }
    found.retain(|role| {
        role.kind() != ResourceKind::Policy
            && !governs_account(state, role.into(), webservice.account())
    });
    found
}

/// One of these delegates who would gain a role if their authenticator admitted it.
pub fn outsider<'a>(
    state: &State,
    delegates: &'a BTreeSet<RoleId>,
    role: &RoleId,
) -> Option<&'a RoleId> {
    delegates.iter().find(|one| *one != role && !governs(state, (*one).into(), role))
}

fn has_any(state: &State, subject: Subject<'_>, all: impl IntoIterator<Item = Capability>) -> bool {
    all.into_iter().any(|(privilege, resource)| is_allowed(state, subject, privilege, &resource))
}
