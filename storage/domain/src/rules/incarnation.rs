//! Tells a role from earlier and later ones of the same name.
//!
//! Disabling a role starts a new incarnation, so enabling it again revives no token or session.

use crate::model::command::{Actor, Command, Envelope};
use crate::model::effect::{Effect, Row};
use crate::model::event::Event;
use crate::model::factor::FactorEvent;
use crate::model::feature_level::{DISABLED_USERS, REVOCATION};
use crate::model::outcome::Rejection;
use crate::model::records::Role;
use crate::rules::mfa::ends_logins;
use crate::state::State;
use crate::types::id::RoleId;
use crate::types::time::Timestamp;

impl State {
    /// What distinguishes a role from earlier and later ones of the same name. `None` if it does not exist, or if
    /// some members could not read a credential or command that names it.
    pub fn incarnation(&self, id: &RoleId) -> Option<Timestamp> {
        let role = self.role(id).filter(|_| self.feature_level() >= REVOCATION);
        role.map(|role| role.created_at)
    }
}

/// Starts a new incarnation of each role that an entry has disabled, or whose second factors it has begun, reduced or
/// reset. Its tokens and sessions name the old one, so none of them ever works again.
pub(crate) fn renewals(
    before: &State,
    after: &State,
    at: Timestamp,
    events: &[Event],
    effects: &[Effect],
) -> Vec<Effect> {
    if after.feature_level() < DISABLED_USERS {
        return Vec::new();
    }
    let reset = events.iter().find_map(|event| {
        let Event::Factor(user, FactorEvent::Removed(None)) = event else { return None };
        Some(user)
    });
    let renewal = |effect: &Effect| {
        let Effect::Put(row) = effect else { return None };
        let Row::Credential(id, credential) = &**row else { return None };
        let old = before.credential(id)?;
        let was_disabled = credential.is_disabled() && !old.is_disabled();
        if !was_disabled && !ends_logins(old, credential) && reset != Some(id) {
            return None;
        }
        let role = after.role(id)?;
        let created_at = at.max(Timestamp(role.created_at.0.saturating_add(1)));
        Some(Effect::put(Row::Role(id.clone(), Role { created_at, ..role.clone() })))
    };
    effects.iter().filter_map(renewal).collect()
}

impl Envelope {
    /// The state in which a role's command is decided, if temporary memberships have expired by the command's own time.
    pub(crate) fn without_expired_access(&self, state: &State) -> Option<State> {
        (self.actor != Actor::Node).then(|| state.without_expired_memberships(self.at))?
    }

    /// Refuses the command of a role that has been replaced. The node that proposed it may not have known that.
    pub(crate) fn check_incarnation(&self, state: &State) -> Result<(), Rejection> {
        if let (Actor::Role(role), Command::AsMember { incarnation: Some(claimed), .. }) =
            (&self.actor, &self.body)
            && state.role(role).is_some_and(|current| current.created_at != *claimed)
        {
            return Err(Rejection::Unauthenticated);
        }
        Ok(())
    }
}
