//! Invites users, disables and enables users and hosts, and decides who may change second factors.
//!
//! Being disabled is part of a role's credential, not of policy, so that reapplying a policy file brings nobody back.

use crate::access::rbac::{Subject, admin_role, controls, is_visible};
use crate::model::effect::Row;
use crate::model::event::Event;
use crate::model::factor::FactorEvent;
use crate::model::feature_level::DISABLED_HOSTS;
use crate::model::keys::KeyEvent;
use crate::model::outcome::{Rejection, reason};
use crate::model::records::Credential;
use crate::model::user::{UserAction, UserCommand};
use crate::rules::context::{Decision, DecisionContext, done};
use crate::rules::keys::ensure_current_key;
use crate::rules::mfa;
use crate::rules::writer::EffectWriter;
use crate::state::State;
use crate::types::digest::sha256;
use crate::types::id::{ResourceKind, RoleId};
use crate::types::time::Timestamp;

/// Checks that an actor may invite and reset a user, and returns the user's credential.
///
/// # Errors
/// When the user is hidden, is `admin` or the actor, or the actor has none of these privileges.
pub fn authorize_change<'a>(
    state: &'a State,
    actor: Subject<'_>,
    user: &RoleId,
) -> Result<&'a Credential, Rejection> {
    if user.kind() != ResourceKind::User {
        return Err(Rejection::NotFound { resource: user.clone() });
    }
    authorize_disabling(state, actor, user)
}

/// Checks that an actor may disable and enable a user or host, and returns its credential.
///
/// # Errors
/// As [`authorize_change`].
pub fn authorize_disabling<'a>(
    state: &'a State,
    actor: Subject<'_>,
    target: &RoleId,
) -> Result<&'a Credential, Rejection> {
    let not_found = || Rejection::NotFound { resource: target.clone() };
    let credential = state
        .credential(target)
        .filter(|_| target.kind().has_credentials())
        .ok_or_else(not_found)?;
    if actor.role == target {
        return Err(Rejection::Invalid(reason::own_user()));
    }
    if !controls(state, actor, target) {
        if !is_visible(state, actor, target) {
            return Err(not_found());
        }
        let (role, resource) = (actor.role.clone(), target.clone());
        return Err(Rejection::Forbidden { role, privilege: "update".into(), resource });
    }
    if *target == admin_role(target.account()) {
        return Err(Rejection::Invalid(reason::admin_user()));
    }
    Ok(credential)
}

/// Checks that a user with this credential can be invited.
///
/// # Errors
/// When the user is disabled, or has a password that is to be kept.
pub fn check_invitable(
    user: &RoleId,
    credential: &Credential,
    resets_password: bool,
) -> Result<(), Rejection> {
    if credential.is_disabled() {
        return Err(Rejection::Invalid(reason::user_disabled(user)));
    }
    if credential.password_hash.is_some() && !resets_password {
        return Err(Rejection::Invalid(reason::user_has_password(user)));
    }
    Ok(())
}

/// Changes with everything that ends a login: the user's incarnation, API key and password.
pub fn login_digest(state: &State, user: &RoleId) -> Option<[u8; 32]> {
    let (incarnation, credential) = (state.incarnation(user)?, state.credential(user)?);
    let password = credential.password_hash.as_deref().unwrap_or_default().as_bytes();
    Some(sha256(
        &[&incarnation.0.to_be_bytes()[..], &credential.api_key_digest.0, password].concat(),
    ))
}

impl DecisionContext<'_> {
    pub(crate) fn change_user(&self, command: &UserCommand) -> Decision {
        let actor = self.require_role()?;
        if let UserAction::Enroll { factor, .. } = &command.action
            && let Some(totp) = factor.totp()
        {
            ensure_current_key(self.state, &totp.seed)?;
        }
        decide(self.state, actor, command, self.at).map(done)
    }
}

fn decide(
    state: &State,
    actor: Subject<'_>,
    UserCommand { user, action }: &UserCommand,
    now: Timestamp,
) -> Result<Vec<Event>, Rejection> {
    let role = user.clone();
    let own_credential = || {
        let is_own = actor.role == user && user.kind() == ResourceKind::User;
        let found = state.credential(user).filter(|one| is_own && !one.is_disabled());
        found.ok_or(Rejection::Unauthenticated)
    };
    Ok(match action {
        UserAction::SetDisabled(disabled) => {
            let credential = if state.feature_level() >= DISABLED_HOSTS {
                authorize_disabling(state, actor, user)?
            } else {
                authorize_change(state, actor, user)?
            };
            let has_changed = credential.disabled != *disabled;
            Vec::from_iter(has_changed.then_some(Event::UserDisabled { role, disabled: *disabled }))
        }
        UserAction::Invite(key) => {
            check_invitable(user, authorize_change(state, actor, user)?, false)?;
            vec![Event::ApiKeyRotated { role, key: key.into() }]
        }
        UserAction::AcceptInvitation { invited_with, key, password_hash } => {
            let credential = own_credential()?;
            if credential.api_key_digest.0 != *invited_with || credential.password_hash.is_some() {
                return Err(Rejection::Unauthenticated);
            }
            vec![
                Event::ApiKeyRotated { role: role.clone(), key: key.into() },
                Event::PasswordChanged { role, password_hash: password_hash.clone() },
            ]
        }
        UserAction::ResetPassword(key) => {
            check_invitable(user, authorize_change(state, actor, user)?, true)?;
            let removed = Event::Keys(KeyEvent::PasswordRemoved(role.clone()));
            vec![removed, Event::ApiKeyRotated { role, key: key.into() }]
        }
        UserAction::Enroll { factor, logged_in_with, has_second_factor, key } => {
            let credential = own_credential()?;
            let is_first = credential.factors.is_none();
            if login_digest(state, user) != Some(*logged_in_with)
                || !(is_first || *has_second_factor)
            {
                return Err(Rejection::Unauthenticated);
            }
            mfa::check_enrollment(credential, factor)?;
            let enrolled = Event::Factor(role.clone(), FactorEvent::Enrolled(factor.clone()));
            let rotated = is_first.then(|| Event::ApiKeyRotated { role, key: key.into() });
            rotated.into_iter().chain([enrolled]).collect()
        }
        UserAction::RemoveFactor(id) => {
            let applies = match id {
                Some(id) => own_credential()?.factors().iter().any(|factor| factor.id == *id),
                None => authorize_change(state, actor, user).map(|_| true)?,
            };
            Vec::from_iter(applies.then_some(Event::Factor(role, FactorEvent::Removed(*id))))
        }
        UserAction::UseCode { factor, step } => {
            vec![Event::Factor(role, mfa::decide_code(own_credential()?, factor, *step, now)?)]
        }
    })
}

impl EffectWriter<'_> {
    pub(crate) fn user_disabled(&mut self, role: &RoleId, disabled: bool) {
        if let Some(credential) = self.state.credential(role) {
            let record = Credential { disabled, ..credential.clone() };
            self.put(Row::Credential(role.clone(), record));
        }
    }
}
