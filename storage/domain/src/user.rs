//! Invites, disables and enables users.
//!
//! Being disabled is part of a user's credential, not of policy, so that reapplying a policy file brings nobody back.

use crate::event::Event;
use crate::id::{ResourceKind, RoleId};
use crate::outcome::{Rejection, reason};
use crate::rbac::{Subject, admin_role, is_allowed, is_visible};
use crate::records::Credential;
use crate::state::State;
use crate::user_types::{UserAction, UserCommand};

/// Checks that an actor may invite, disable and enable a user, and returns the user's credential.
///
/// Whoever can load the user's policy could permit themselves `update` on the user, so that is enough too.
///
/// # Errors
/// When the user is hidden, is `admin` or the actor, or the actor has none of these privileges.
pub fn authorize_change<'a>(
    state: &'a State,
    actor: Subject<'_>,
    user: &RoleId,
) -> Result<&'a Credential, Rejection> {
    let not_found = || Rejection::NotFound { resource: user.clone() };
    let found = state.credential(user).zip(state.resource(user));
    let (credential, record) =
        found.filter(|_| user.kind() == ResourceKind::User).ok_or_else(not_found)?;
    if actor.role == user {
        return Err(Rejection::Invalid(reason::own_user()));
    }
    let loads =
        |policy| ["create", "update"].iter().any(|name| is_allowed(state, actor, name, policy));
    if !is_allowed(state, actor, "update", user) && !record.policy.as_ref().is_some_and(loads) {
        if !is_visible(state, actor, user) {
            return Err(not_found());
        }
        let (role, resource) = (actor.role.clone(), user.clone());
        return Err(Rejection::Forbidden { role, privilege: "update".into(), resource });
    }
    if *user == admin_role(user.account()) {
        return Err(Rejection::Invalid(reason::admin_user()));
    }
    Ok(credential)
}

/// Checks that a user with this credential can be invited.
///
/// # Errors
/// When the user is disabled or has a password.
pub fn check_invitable(user: &RoleId, credential: &Credential) -> Result<(), Rejection> {
    if credential.is_disabled() {
        return Err(Rejection::Invalid(reason::user_disabled(user)));
    }
    if credential.password_hash.is_some() {
        return Err(Rejection::Invalid(reason::user_has_password(user)));
    }
    Ok(())
}

pub(crate) fn decide(
    state: &State,
    actor: Subject<'_>,
    UserCommand { user, action }: &UserCommand,
) -> Result<Vec<Event>, Rejection> {
    let role = user.clone();
    Ok(match action {
        UserAction::SetDisabled(disabled) => {
            let has_changed = authorize_change(state, actor, user)?.disabled != *disabled;
            Vec::from_iter(has_changed.then_some(Event::UserDisabled { role, disabled: *disabled }))
        }
        UserAction::Invite(key) => {
            check_invitable(user, authorize_change(state, actor, user)?)?;
            vec![Event::ApiKeyRotated { role, key: key.into() }]
        }
        UserAction::AcceptInvitation { invited_with, key, password_hash } => {
            let is_valid = state.credential(user).is_some_and(|credential| {
                credential.api_key_digest.0 == *invited_with
                    && check_invitable(user, credential).is_ok()
            });
            if !is_valid || actor.role != user || user.kind() != ResourceKind::User {
                return Err(Rejection::Unauthenticated);
            }
            vec![
                Event::ApiKeyRotated { role: role.clone(), key: key.into() },
                Event::PasswordChanged { role, password_hash: password_hash.clone() },
            ]
        }
    })
}
