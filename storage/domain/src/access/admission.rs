//! Which roles an authenticator can log in.
//!
//! A role is *admitted* if it has the privilege `authenticate` by permits and grants alone, each of which has passed
//! [the check for consent](crate::rules::consent). Ownership gives every privilege too, but nobody consents to it: the
//! administrators own whatever they delegate. So it admits only the roles that the authenticator's delegates govern anyway.

use std::collections::{BTreeSet, HashSet};

use super::governance::{delegates, outsider};
use super::rbac::{Subject, is_allowed};
use crate::model::annotation::AUTHN_ADMIT_OWNERS;
use crate::model::feature_level::IDENTITIES;
use crate::state::{Handle, State};
use crate::types::id::{AccountName, ResourceId, ResourceKind, RoleId};

pub(crate) const AUTHENTICATE: &str = "authenticate";
pub(crate) const SERVICE_PREFIX: &str = "conjur/authn-";

/// Whether an ID is that of an authenticator's webservice, or of one below it.
pub fn is_authenticator(id: &ResourceId) -> bool {
    id.kind() == ResourceKind::Webservice && id.identifier().starts_with(SERVICE_PREFIX)
}

/// The type of the authenticator with this webservice, such as `authn-ldap`; `None` for any other ID.
pub fn authenticator_type(id: &ResourceId) -> Option<&str> {
    let mut segments = id.identifier().split('/');
    segments.nth(1).filter(|_| is_authenticator(id) && segments.nth(1).is_none())
}

pub(crate) fn webservices<'a>(
    state: &'a State,
    account: &AccountName,
) -> impl Iterator<Item = &'a ResourceId> + use<'a> {
    state.ids_with_prefix(account, ResourceKind::Webservice, SERVICE_PREFIX)
}

/// The authenticators of an account, whether or not they are enabled.
pub fn authenticators<'a>(
    state: &'a State,
    account: &AccountName,
) -> impl Iterator<Item = &'a ResourceId> + use<'a> {
    webservices(state, account).filter(|id| authenticator_type(id).is_some())
}

/// Whether an authenticator may log in a subject. The authenticator itself chooses the subject's groups, so they admit
/// only the users that it has created.
pub fn is_admitted(state: &State, subject: Subject<'_>, webservice: &ResourceId) -> bool {
    let role = subject.role;
    if state.feature_level() < IDENTITIES {
        return is_allowed(state, role, AUTHENTICATE, webservice);
    }
    is_granted(state, role, webservice)
        || is_created_by(state, role, webservice)
            && subject.groups.iter().any(|group| is_granted(state, group, webservice))
        || is_admitted_as_owner(state, role, webservice)
}

/// The authenticators that can log in a role, with any groups.
pub fn admitting<'a>(state: &'a State, role: &RoleId) -> Vec<&'a ResourceId> {
    let granted = granted_roles(state, role);
    let admits = |webservice: &&ResourceId| {
        permitted(state, webservice).any(|one| granted.contains(&one))
            || is_created_by(state, role, webservice)
            || is_admitted_as_owner(state, role, webservice)
    };
    authenticators(state, role.account()).filter(admits).collect()
}

/// Whether a role has `authenticate` without any ownership.
pub fn is_granted(state: &State, role: &RoleId, webservice: &ResourceId) -> bool {
    let granted = granted_roles(state, role);
    permitted(state, webservice).any(|one| granted.contains(&one))
}

/// All roles for which [`is_granted`] holds.
pub fn grantees<'a>(state: &'a State, webservice: &ResourceId) -> BTreeSet<&'a RoleId> {
    with_members(state, permitted(state, webservice).collect())
}

fn is_created_by(state: &State, role: &RoleId, webservice: &ResourceId) -> bool {
    state.binding(role, webservice).is_some_and(|binding| binding.is_creator)
}

fn is_admitted_as_owner(state: &State, role: &RoleId, webservice: &ResourceId) -> bool {
    let is_listed = || {
        let (list, login) = (state.annotation(webservice, AUTHN_ADMIT_OWNERS), role.to_login());
        list.is_some_and(|list| list.value.lines().any(|line| line == login))
    };
    is_allowed(state, role, AUTHENTICATE, webservice)
        && (is_listed() || outsider(state, &delegates(state, webservice), role).is_none())
}

/// The roles with a permit to authenticate.
pub(crate) fn permitted<'a>(
    state: &'a State,
    webservice: &ResourceId,
) -> impl Iterator<Item = Handle> + use<'a> {
    let permits =
        state.find(webservice).into_iter().flat_map(|handle| state.slot(handle).permissions());
    permits.filter(|one| *one.privilege == *AUTHENTICATE).map(|one| one.role)
}

/// A role and those that it holds without any ownership.
pub(crate) fn granted_roles(state: &State, role: &RoleId) -> BTreeSet<Handle> {
    let (mut pending, mut found) = (Vec::from_iter(state.find(role)), BTreeSet::new());
    while let Some(next) = pending.pop() {
        if found.insert(next) {
            pending.extend(state.slot(next).granted_roles());
        }
    }
    found
}

/// These roles and those that hold them without any ownership.
pub(crate) fn with_members(state: &State, mut pending: Vec<Handle>) -> BTreeSet<&RoleId> {
    let mut found = HashSet::new();
    while let Some(next) = pending.pop() {
        if found.insert(next) {
            pending.extend(state.slot(next).grantees());
        }
    }
    found.into_iter().map(|handle| state.slot(handle).id()).collect()
}
