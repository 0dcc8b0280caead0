//! Converts between a row of the policy and the event that removes it.
#![expect(clippy::wildcard_enum_match_arm, reason = "each match selects the rows of the policy")]

use crate::model::effect::RowKey;
use crate::model::event::Event;

/// The row that an event removes from the policy. A role is removed with its resource.
pub fn removed_row(event: &Event) -> Option<RowKey> {
    Some(match event {
        Event::RoleRemoved { role: id } | Event::ResourceRemoved { resource: id } => {
            RowKey::Resource(id.clone())
        }
        Event::MembershipRemoved { key } => RowKey::Membership(key.clone()),
        Event::PermissionRemoved { key } => RowKey::Permission(key.clone()),
        Event::AnnotationRemoved { resource, name } => {
            RowKey::Annotation(resource.clone(), name.clone())
        }
        _ => return None,
    })
}

pub(crate) fn removal_event(row: &RowKey) -> Option<Event> {
    Some(match row.clone() {
        RowKey::Resource(resource) => Event::ResourceRemoved { resource },
        RowKey::Membership(key) => Event::MembershipRemoved { key },
        RowKey::Permission(key) => Event::PermissionRemoved { key },
        RowKey::Annotation(resource, name) => Event::AnnotationRemoved { resource, name },
        _ => return None,
    })
}
