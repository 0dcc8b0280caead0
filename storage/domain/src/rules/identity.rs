//! Binds users and mapped groups to their entries, and creates users at their first single sign-on.
//!
//! Only a node can ask a directory or verify a token. The log decides between logins that race, so that a role keeps
//! the first entry that was recorded for it.

use std::collections::BTreeMap;

use super::context::{Decision, DecisionContext, already_exists, done, forbidden, not_found};
use super::holds;
use super::writer::EffectWriter;
use crate::access::governance::{configures, governs};
use crate::access::rbac::{Subject, admin_role, is_visible, root_policy};
use crate::model::annotation::{LDAP_BRANCH, OIDC_CREATE_USERS_IN, SYNC_PROFILE};
use crate::model::effect::{Row, RowKey};
use crate::model::event::Event;
use crate::model::identity::{Binding, Bindings, IdentityCommand};
use crate::model::outcome::{Rejection, reason};
use crate::model::user::UndisclosedKey;
use crate::state::State;
use crate::types::id::{Id, ResourceId, ResourceKind, RoleId};
use crate::types::time::Timestamp;

/// An annotation of a webservice, unless it is blank.
pub fn setting<'a>(state: &'a State, webservice: &ResourceId, name: &str) -> Option<&'a str> {
    Some(state.annotation(webservice, name)?.value.trim()).filter(|text| !text.is_empty())
}

/// The policy that contains the users of an LDAP authenticator.
pub fn ldap_branch<'a>(state: &'a State, webservice: &ResourceId) -> &'a str {
    setting(state, webservice, LDAP_BRANCH).unwrap_or("root")
}

/// Whether LDAP Sync has imported a user into that policy. The ID does not tell, because every ID has the suffix of the
/// root policy.
pub fn is_imported(state: &State, webservice: &ResourceId, role: &RoleId) -> bool {
    let policy = state.annotation(role, SYNC_PROFILE).and_then(|one| one.policy.as_ref());
    policy.is_some_and(|policy| {
        policy.account() == webservice.account()
            && policy.identifier() == ldap_branch(state, webservice)
    })
}

/// The policy in which an authenticator creates users, if it does.
pub fn branch_for_users(state: &State, webservice: &ResourceId) -> Option<ResourceId> {
    let name = setting(state, webservice, OIDC_CREATE_USERS_IN)?;
    Id::new(webservice.account().clone(), ResourceKind::Policy, name).ok()
}

/// What the IDs of a policy's users end with.
pub fn user_suffix(branch: &str) -> String {
    if branch == "root" { String::new() } else { format!("@{}", branch.replace('/', "-")) }
}

/// The events by which an actor rebinds, unbinds or confirms roles; none for the commands of a login.
///
/// # Errors
/// When the role is hidden or has no binding, or the actor does not govern it. Whoever configures the authenticator can
/// rebind and confirm, too.
pub fn release(
    state: &State,
    actor: Subject<'_>,
    webservice: &ResourceId,
    command: &IdentityCommand,
) -> Result<Vec<Event>, Rejection> {
    let only = match command {
        IdentityCommand::Rebind(only) | IdentityCommand::Unbind(only) => only,
        IdentityCommand::Confirm(only) => return confirm(state, actor, webservice, only.as_ref()),
        IdentityCommand::Bind { .. } | IdentityCommand::CreateUser { .. } => return Ok(Vec::new()),
    };
    let (is_rebind, is_delegate) =
        (matches!(command, IdentityCommand::Rebind(_)), configures(state, actor, webservice));
    let may_release = |role| is_rebind && is_delegate || governs(state, actor, role);
    let bound: Vec<_> = match only {
        Some(role) if !may_release(role) && !is_visible(state, actor, role) => {
            return Err(not_found(role));
        }
        Some(role) => {
            let binding = state.binding(role, webservice);
            vec![(
                role,
                binding.ok_or_else(|| Rejection::Invalid(reason::not_bound(role, webservice)))?,
            )]
        }
        None if is_delegate && is_rebind => rebindable(state, webservice),
        None if is_delegate => state.bindings_at(webservice).collect(),
        None => return Err(not_a_delegate(actor, webservice)),
    };
    if !bound.iter().all(|(role, _)| may_release(role)) {
        return Err(forbidden(
            actor.role,
            "update",
            only.as_ref().unwrap_or(&root_policy(webservice.account())),
        ));
    }
    if !is_rebind
        && state.resource(webservice).is_some()
        && let Some((user, _)) = bound.iter().find(|(_, binding)| binding.is_creator)
    {
        return Err(Rejection::Invalid(reason::created_user_unbound(user, webservice)));
    }
    let affected = bound.into_iter().filter(|(_, binding)| !is_rebind || binding.id.is_some());
    Ok(affected
        .map(|(role, old)| {
            changed(
                role,
                webservice,
                is_rebind.then_some(Binding { id: None, is_creator: old.is_creator }),
            )
        })
        .collect())
}

fn confirm(
    state: &State,
    actor: Subject<'_>,
    webservice: &ResourceId,
    only: Option<&RoleId>,
) -> Result<Vec<Event>, Rejection> {
    let (is_delegate, lift) =
        (configures(state, actor, webservice), |role| holds::lift(state, webservice, role));
    match only {
        None if is_delegate => Ok(state.roles_held_at(webservice).filter_map(lift).collect()),
        None => Err(not_a_delegate(actor, webservice)),
        Some(role) => match lift(role) {
            Some(event) if is_delegate || governs(state, actor, role) => Ok(vec![event]),
            _ if !is_visible(state, actor, role) => Err(not_found(role)),
            Some(_) => Err(forbidden(actor.role, "update", role)),
            None => Ok(Vec::new()),
        },
    }
}

fn not_a_delegate(actor: Subject<'_>, webservice: &ResourceId) -> Rejection {
    forbidden(
        actor.role,
        "update",
        &webservice.at_prefix(ResourceKind::Policy, webservice.identifier()),
    )
}

/// The bindings that can be forgotten together. A disabled user's block must keep following its entry, and a login's name
/// cannot tell created namesakes such as `alice` and `alice-2` apart.
fn rebindable<'a>(state: &'a State, webservice: &'a ResourceId) -> Vec<(&'a RoleId, &'a Binding)> {
    let suffix = branch_for_users(state, webservice)
        .map_or_default(|branch| user_suffix(branch.identifier()));
    let mut by_name = BTreeMap::<_, Vec<_>>::new();
    for (role, binding) in state.bindings_at(webservice) {
        let name = role.identifier().strip_suffix(&suffix).filter(|_| binding.is_creator);
        let first = name
            .and_then(|name| name.rsplit_once('-'))
            .filter(|(_, number)| number.parse::<u8>().is_ok());
        let name = first.map(|(first, _)| first).or(name).unwrap_or(role.identifier());
        by_name.entry(name).or_default().push((role, binding));
    }
    let unique = by_name.into_values().filter(|all| all.len() == 1).flatten();
    unique.filter(|(role, _)| state.credential(role).is_none_or(|one| !one.is_disabled())).collect()
}

pub(super) fn changed(role: &RoleId, webservice: &ResourceId, binding: Option<Binding>) -> Event {
    Event::BindingChanged { role: role.clone(), webservice: webservice.clone(), binding }
}

impl DecisionContext<'_> {
    pub(super) fn change_identity(
        &self,
        webservice: &ResourceId,
        command: &IdentityCommand,
    ) -> Decision {
        if command.is_of_login() {
            self.require_node("record a login")?;
            self.state.resource(webservice).ok_or_else(|| not_found(webservice))?;
        }
        let events = match command {
            IdentityCommand::Bind { role, created_at, id } => {
                bind(self.state, webservice, role, *created_at, id.as_ref())
            }
            IdentityCommand::CreateUser { user, id, key } => {
                create_user(self.state, webservice, user, id, key)
            }
            IdentityCommand::Rebind(_)
            | IdentityCommand::Unbind(_)
            | IdentityCommand::Confirm(_) => {
                release(self.state, self.require_role()?, webservice, command)
            }
        };
        events.map(done)
    }
}

fn bind(
    state: &State,
    webservice: &ResourceId,
    role: &RoleId,
    created_at: Timestamp,
    id: Option<&String>,
) -> Result<Vec<Event>, Rejection> {
    if state.resource(role).is_none_or(|record| record.created_at != created_at)
        || role.account() != webservice.account()
        || !matches!(role.kind(), ResourceKind::User | ResourceKind::Group)
    {
        return Err(not_found(role));
    }
    match state.binding(role, webservice) {
        Some(known) if id.is_none() || known.id.as_ref() == id => Ok(Vec::new()),
        Some(Binding { id: Some(_), .. }) => Err(already_exists("binding", role)),
        known => {
            let is_creator = known.is_some_and(|known| known.is_creator);
            let mut events =
                vec![changed(role, webservice, Some(Binding { id: id.cloned(), is_creator }))];
            if let Some(id) = id {
                holds::check(state, webservice, role, Some(id))?;
                events.extend(holds::lift(state, webservice, role));
            }
            Ok(events)
        }
    }
}

/// Like an enrolled host, the user has no declaring policy, so that replacing the policy does not delete it.
fn create_user(
    state: &State,
    webservice: &ResourceId,
    user: &RoleId,
    id: &str,
    key: &UndisclosedKey,
) -> Result<Vec<Event>, Rejection> {
    if state.roles_bound_to(webservice, id).next().is_some() {
        return Ok(Vec::new());
    }
    let contains_user = |branch: &ResourceId| {
        user.kind() == ResourceKind::User
            && user.account() == branch.account()
            && user.identifier().ends_with(&user_suffix(branch.identifier()))
    };
    let branch =
        branch_for_users(state, webservice).filter(contains_user).ok_or_else(|| not_found(user))?;
    state.resource(&branch).ok_or_else(|| not_found(&branch))?;
    if state.role(user).is_some() || state.resource(user).is_some() {
        return Err(already_exists("user", user));
    }
    let owner =
        if branch == root_policy(user.account()) { admin_role(user.account()) } else { branch };
    Ok(vec![
        Event::RoleAdded { role: user.clone(), policy: None },
        Event::CredentialCreated { role: user.clone(), key: key.into(), restricted_to: Vec::new() },
        Event::ResourceAdded { resource: user.clone(), owner, policy: None },
        changed(user, webservice, Some(Binding { id: Some(id.to_owned()), is_creator: true })),
    ])
}

impl EffectWriter<'_> {
    pub(super) fn binding_changed(
        &mut self,
        role: &RoleId,
        webservice: &ResourceId,
        binding: Option<&Binding>,
    ) {
        let others = self.state.bindings(role).filter(|(other, _)| *other != webservice);
        let all = others.chain(binding.map(|binding| (webservice, binding)));
        let all: Bindings =
            all.map(|(webservice, binding)| (webservice.clone(), binding.clone())).collect();
        if all.is_empty() {
            self.delete(RowKey::Bindings(role.clone()));
        } else {
            self.put(Row::Bindings(role.clone(), all));
        }
    }
}
