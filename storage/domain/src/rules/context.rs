//! The input of a decision, and the checks and results that most commands share.

use std::fmt;

use crate::access::rbac::{Denial, Subject, authorize};
use crate::model::command::Actor;
use crate::model::event::Event;
use crate::model::outcome::{Outcome, Rejection, reason};
use crate::state::State;
use crate::types::id::{ResourceId, RoleId};
use crate::types::time::{LogIndex, Timestamp};

pub(super) type Decision = Result<(Vec<Event>, Outcome), Rejection>;

/// The input of a decision: the state, the log index, the time and the actor.
pub(super) struct DecisionContext<'a> {
    pub(super) state: &'a State,
    pub(super) index: LogIndex,
    pub(super) at: Timestamp,
    pub(super) actor: &'a Actor,
    /// Groups of the actor according to an identity provider.
    pub(super) groups: &'a [RoleId],
    pub(super) client_ip: &'a str,
}

impl<'a> DecisionContext<'a> {
    /// The actor with its groups, for permission checks.
    pub(super) fn subject(&self, role: &'a RoleId) -> Subject<'a> {
        Subject { role, groups: self.groups }
    }

    /// The subject that sent the command; `None` for a node.
    pub(super) fn caller(&self) -> Option<Subject<'a>> {
        let Actor::Role(role) = self.actor else { return None };
        Some(self.subject(role))
    }

    pub(super) fn require_role(&self) -> Result<Subject<'a>, Rejection> {
        self.caller().ok_or(Rejection::Unauthenticated)
    }

    pub(super) fn authorize(
        &self,
        privilege: &str,
        resource: &ResourceId,
    ) -> Result<(), Rejection> {
        match self.actor {
            Actor::Node if self.state.resource(resource).is_some() => Ok(()),
            Actor::Node => Err(not_found(resource)),
            Actor::Role(role) => {
                match authorize(self.state, self.subject(role), privilege, resource) {
                    Ok(_permit) => Ok(()),
                    Err(Denial::NotFound) => Err(not_found(resource)),
                    Err(Denial::Forbidden) => Err(forbidden(role, privilege, resource)),
                }
            }
        }
    }

    pub(super) fn require_node(&self, what: &str) -> Result<(), Rejection> {
        match self.actor {
            Actor::Node => Ok(()),
            Actor::Role(role) => Err(Rejection::Invalid(reason::operator_only(role, what))),
        }
    }
}

#[expect(clippy::unnecessary_wraps, reason = "most commands end with it")]
pub(super) fn single_event(event: Event) -> Decision {
    Ok((vec![event], Outcome::Done))
}

pub(super) fn done(events: Vec<Event>) -> (Vec<Event>, Outcome) {
    (events, Outcome::Done)
}

pub(super) fn not_found(resource: &ResourceId) -> Rejection {
    Rejection::NotFound { resource: resource.clone() }
}

pub(super) fn forbidden(role: &RoleId, privilege: &str, resource: &ResourceId) -> Rejection {
    Rejection::Forbidden {
        role: role.clone(),
        privilege: privilege.to_owned(),
        resource: resource.clone(),
    }
}

pub(super) fn already_exists(what: &str, id: impl fmt::Display) -> Rejection {
    Rejection::Exists { what: what.to_owned(), id: id.to_string() }
}
