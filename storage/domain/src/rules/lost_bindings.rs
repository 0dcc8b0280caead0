//! Finds the roles whose bindings a restore may have lost, and that are therefore [held back](super::holds).

use std::collections::BTreeMap;

use super::identity::{ldap_branch, setting, user_suffix};
use super::unbound_users::is_local_user;
use crate::access::admission::{authenticator_type, authenticators};
use crate::access::rbac::admin_role;
use crate::model::annotation::{self as names, value::NONE};
use crate::model::effect::{Effect, Row};
use crate::model::feature_level::IDENTITIES;
use crate::model::identity::Holds;
use crate::state::State;
use crate::types::id::{ResourceId, ResourceKind, RoleId};

/// The users whose stable IDs an authenticator would record. Their admission may have been lost too, and be repeated.
fn users(state: &State, webservice: &ResourceId) -> Vec<RoleId> {
    let (id_source, is_ldap) = match authenticator_type(webservice) {
        Some("authn-ldap") => (setting(state, webservice, names::LDAP_ID_ATTRIBUTE), true),
        Some("authn-oidc") => (setting(state, webservice, names::OIDC_ID_CLAIM), false),
        _ => (Some(NONE), false),
    };
    if id_source == Some(NONE) {
        return Vec::new();
    }
    let (admin, suffix) =
        (admin_role(webservice.account()), user_suffix(ldap_branch(state, webservice)));
    let is_synced = |user| {
        setting(state, user, names::SYNC_UPSTREAM_ID)
            .is_some_and(|id| id == NONE || id.contains('='))
    };
    let is_exempt =
        |user| is_local_user(state, webservice, user) || id_source.is_none() && is_synced(user);
    let all =
        state.resources(Some(webservice.account()), Some(ResourceKind::User)).map(|(user, _)| user);
    all.filter(|&user| {
        *user != admin && (!is_ldap || user.identifier().ends_with(&suffix) && !is_exempt(user))
    })
    .cloned()
    .collect()
}

/// The mapped groups that an authenticator binds.
fn groups(state: &State, webservice: &ResourceId) -> Vec<RoleId> {
    if setting(state, webservice, names::LDAP_GROUP_BASE_DN).is_none()
        || setting(state, webservice, names::LDAP_GROUP_MATCHING) == Some("name")
    {
        return Vec::new();
    }
    let prefix = format!("{}/groups/", webservice.identifier());
    state.ids_with_prefix(webservice.account(), ResourceKind::Group, &prefix).cloned().collect()
}

/// Holds back each unbound role at each authenticator, if either is from before the restore.
pub(crate) fn holds(state: &State, is_restored: impl Fn(&ResourceId) -> bool) -> Vec<Effect> {
    if state.feature_level() < IDENTITIES {
        return Vec::new();
    }
    let mut all = BTreeMap::<RoleId, Holds>::new();
    for webservice in state.accounts().flat_map(|(account, _)| authenticators(state, account)) {
        for role in users(state, webservice).into_iter().chain(groups(state, webservice)) {
            if (is_restored(&role) || is_restored(webservice))
                && state.binding(&role, webservice).is_none_or(|binding| binding.id.is_none())
            {
                let holds =
                    all.entry(role).or_insert_with_key(|role| state.holds(role).cloned().collect());
                holds.insert(webservice.clone());
            }
        }
    }
    all.into_iter().map(|(role, holds)| Effect::put(Row::Holds(role, holds))).collect()
}
