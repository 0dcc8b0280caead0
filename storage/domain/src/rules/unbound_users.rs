//! Which users belong to an LDAP directory without a binding, as after a restore from before their first login.
//!
//! A grant of `authenticate` on an enabled service decides this. The entry that takes either away therefore binds the
//! user, or it would make a former employee a local user.

use super::identity::{ldap_branch, setting, user_suffix};
use crate::access::admission::{authenticator_type, is_granted};
use crate::access::rbac::admin_role;
use crate::model::annotation::{LDAP_LOCAL_USERS, LDAP_UNBOUND_USERS};
use crate::model::effect::{Effect, Row};
use crate::model::feature_level::IDENTITIES;
use crate::model::identity::Binding;
use crate::state::State;
use crate::types::id::{ResourceId, ResourceKind, RoleId};

/// Whether a service lists a user as one who has no entry in its directory.
pub fn is_local_user(state: &State, webservice: &ResourceId, role: &RoleId) -> bool {
    let list = setting(state, webservice, LDAP_LOCAL_USERS);
    list.is_some_and(|list| list.split(',').any(|name| name.trim() == role.identifier()))
}

/// Whether a user is presumed to have an entry in a service's directory. One that a single sign-on has created belongs to
/// the provider.
pub fn is_presumed(state: &State, webservice: &ResourceId, role: &RoleId) -> bool {
    state.feature_level() >= IDENTITIES
        && role.kind() == ResourceKind::User
        && is_ldap(webservice)
        && role.account() == webservice.account()
        && *role != admin_role(role.account())
        && role.identifier().ends_with(&user_suffix(ldap_branch(state, webservice)))
        && setting(state, webservice, LDAP_UNBOUND_USERS) != Some("local")
        && !is_local_user(state, webservice, role)
        && !state.bindings(role).any(|(_, binding)| binding.is_creator)
        && is_granted(state, role, webservice)
}

/// Binds a user who is no longer presumed, unless another directory or one of the `enabled` services still governs it.
pub(super) fn bind(
    state: &State,
    (user, webservice): (&RoleId, ResourceId),
    enabled: &[&ResourceId],
) -> Option<Effect> {
    let is_governed = state.bindings(user).any(|(one, _)| is_ldap(one))
        || enabled.iter().any(|one| is_presumed(state, one, user));
    if is_governed || state.credential(user).is_none() || is_local_user(state, &webservice, user) {
        return None;
    }
    let others = state.bindings(user).map(|(one, binding)| (one.clone(), binding.clone()));
    let all = others.chain([(webservice, Binding::default())]).collect();
    Some(Effect::put(Row::Bindings(user.clone(), all)))
}

pub(super) fn is_ldap(webservice: &ResourceId) -> bool {
    authenticator_type(webservice) == Some("authn-ldap")
}
