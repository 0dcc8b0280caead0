//! The commands that change how roles log in. A session needs reauthentication for them, because a stolen
//! cookie could otherwise make the server trust the thief's identity provider.

use conclave_domain::journal::RowChange;
use conclave_domain::journal::undo::Plan;
use conclave_domain::model::annotation::{self, Bearing};
use conclave_domain::model::command::Command;
use conclave_domain::model::declare::log::Reauthentication;
use conclave_domain::model::effect::RowKey;
use conclave_domain::model::event::Event;
use conclave_domain::model::journal::Attachment;
use conclave_domain::rules::folder_write;
use conclave_domain::rules::mfa::REQUIRED_GROUP;
use conclave_domain::types::id::{Id, ResourceKind};

/// Whether a command changes how roles log in.
pub(crate) fn changes_login(command: &Command) -> bool {
    match command.reauthentication() {
        Reauthentication::Always => true,
        Reauthentication::Never => false,
        Reauthentication::ForRecord(id) => configures_login(id),
        Reauthentication::ForGrant(role, member) => {
            configures_login(role) || configures_login(member)
        }
        Reauthentication::ForLeaving(role) => role.identifier() == REQUIRED_GROUP,
        Reauthentication::ForWrite(write) => write.values.keys().any(|name| {
            folder_write::variable(&write.folder, name).is_ok_and(|id| configures_login(&id))
        }),
        Reauthentication::ForPlan => command.planned_changes().iter().any(is_login_change),
    }
}

/// Whether an undo restores credentials or changes how roles log in.
pub fn undo_changes_login(plan: &Plan) -> bool {
    plan.restored.iter().any(|restored| !matches!(restored, Attachment::Value(..)))
        || plan.changes.iter().filter_map(RowChange::to_event).any(|event| is_login_change(&event))
        || plan.effects.iter().any(
            |effect| matches!(effect.key(), RowKey::SecretVersion(id, _) if configures_login(&id)),
        )
}

/// Removing a variable, an annotation or the need for a second factor counts, because it can lift a restriction.
/// Revoking access does not.
#[expect(clippy::wildcard_enum_match_arm, reason = "the other changes of a load cannot add trust")]
fn is_login_change(change: &Event) -> bool {
    match change {
        Event::ResourceAdded { resource, .. }
        | Event::OwnerChanged { resource, .. }
        | Event::ResourceRemoved { resource } => configures_login(resource),
        Event::AnnotationSet { resource, name, .. }
        | Event::AnnotationRemoved { resource, name } => {
            configures_login(resource)
                || annotation::bearing(resource.kind(), name) == Bearing::Login
        }
        Event::MembershipAdded { key, .. } => {
            configures_login(&key.role) || configures_login(&key.member)
        }
        Event::MembershipRemoved { key } => key.role.identifier() == REQUIRED_GROUP,
        Event::PermissionAdded { key, .. } => {
            configures_login(&key.resource) || configures_login(&key.role)
        }
        _ => false,
    }
}

fn configures_login(id: &Id) -> bool {
    let branch = id.identifier().strip_prefix("conjur/").and_then(|rest| rest.split('/').next());
    branch
        .is_some_and(|branch| branch.starts_with("authn-") || matches!(branch, "ldap-sync" | "mfa"))
        || (id.kind() == ResourceKind::Folder && id.path() == "conjur")
}
