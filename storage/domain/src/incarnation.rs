//! Tells a role from earlier and later ones of the same name.

use crate::command::{Actor, Command, Envelope};
use crate::feature_level::REVOCATION;
use crate::id::RoleId;
use crate::outcome::Rejection;
use crate::state::State;
use crate::time::Timestamp;

impl State {
    /// What distinguishes a role from earlier and later ones of the same name. `None` if it does not exist, or if
    /// some members could not read a credential or command that names it.
    pub fn incarnation(&self, id: &RoleId) -> Option<Timestamp> {
        let role = self.role(id).filter(|_| self.feature_level() >= REVOCATION);
        role.map(|role| role.created_at)
    }
}

impl Envelope {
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
