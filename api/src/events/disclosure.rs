//! What the event stream and the history withhold from a role that receives an event.

use conclave_domain::access::rbac::{self, Subject};
use conclave_domain::model::event::Event;
use conclave_domain::state::State;
use conclave_domain::types::id::RoleId;
use conclave_operations::results::HistoryEvent;

use super::describe::describe_event;
use super::scope::grantee_of;

/// Whether the subject may learn the ID of a role.
pub(super) fn may_know(state: &State, subject: Subject<'_>, role: &RoleId) -> bool {
    role.account() == subject.role.account() || rbac::is_visible(state, subject, role)
}

pub(super) fn describe_to(state: &State, subject: Subject<'_>, event: &Event) -> HistoryEvent {
    let mut described = describe_event(event);
    let hidden =
        grantee_of(event).filter(|role| !may_know(state, subject, role)).map(RoleId::to_text);
    // The digest of a policy text would confirm a guess of that text.
    described
        .fields
        .retain(|name, value| name != "sha256" && hidden.as_ref().is_none_or(|id| *value != *id));
    described
}
