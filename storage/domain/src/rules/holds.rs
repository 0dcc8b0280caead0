//! Holds back first logins after a restore or recovery.
//!
//! A role without a stable ID may have received one in the lost part of the log, and its name may have been reused since.
//! Nothing in the state can tell, so the name binds the role again only after a confirmation.

use super::writer::EffectWriter;
use crate::model::effect::{Row, RowKey};
use crate::model::event::Event;
use crate::model::identity::Holds;
use crate::model::outcome::{Rejection, reason};
use crate::state::State;
use crate::types::id::{ResourceId, RoleId};

/// Checks that an entry may be bound to the role of its name. It may if the role has its ID at another authenticator.
///
/// # Errors
/// When the role is held back.
pub fn check(
    state: &State,
    webservice: &ResourceId,
    role: &RoleId,
    id: Option<&str>,
) -> Result<(), Rejection> {
    let is_known = |id| state.roles_with_id(id).any(|one| one == role);
    if lift(state, webservice, role).is_none() || id.is_some_and(is_known) {
        return Ok(());
    }
    Err(Rejection::Invalid(reason::held_back(role)))
}

/// The event that ends a hold, if there is one.
pub(super) fn lift(state: &State, webservice: &ResourceId, role: &RoleId) -> Option<Event> {
    let is_held = state.holds(role).any(|one| one == webservice);
    is_held.then(|| Event::HoldLifted { role: role.clone(), webservice: webservice.clone() })
}

impl EffectWriter<'_> {
    pub(super) fn hold_lifted(&mut self, role: &RoleId, webservice: &ResourceId) {
        let others: Holds =
            self.state.holds(role).filter(|one| *one != webservice).cloned().collect();
        if others.is_empty() {
            self.delete(RowKey::Holds(role.clone()));
        } else {
            self.put(Row::Holds(role.clone(), others));
        }
    }
}
