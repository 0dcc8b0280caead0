//! The audit events of a policy load: one for each changed row.

use std::borrow::Cow;

use conclave_api_core::audit::AuditEvent;
use conclave_domain::model::event::Event;
use conclave_domain::model::policy_change::PolicyChange;
use conclave_domain::model::records::MembershipKey;
use conclave_domain::types::id::ResourceId;

/// The audit events of a committed load. A load without changes has one, too.
pub(crate) fn events_for_changes(
    user: &str,
    policy: &ResourceId,
    changes: &[Event],
) -> Vec<AuditEvent> {
    let mut events = events_for_rows(user, changes);
    if events.is_empty() {
        let subject = vec![(Cow::Borrowed("policy"), policy.to_string())];
        events.push(policy_event(
            "change",
            user,
            subject,
            format!("{user} loaded policy {policy} without changes"),
        ));
    }
    events
}

pub(crate) fn events_for_rows(user: &str, changes: &[Event]) -> Vec<AuditEvent> {
    let mut events = Vec::with_capacity(changes.len() + changes.len() / 2);
    for change in changes {
        events.extend(event_for_change(user, change));
        events.extend(ownership_event(user, change));
    }
    events
}

pub(crate) fn policy_event(
    operation: &'static str,
    user: &str,
    subject: Vec<(Cow<'static, str>, String)>,
    did: String,
) -> AuditEvent {
    AuditEvent {
        message_id: "policy",
        operation: operation.into(),
        user: Some(user.to_owned()),
        subject,
        is_notice: true,
        success_message: did,
        failure_message: "Failed to load policy".to_owned(),
        ..AuditEvent::default()
    }
}

/// The event of the membership that follows from owning a role.
fn ownership_event(user: &str, change: &Event) -> Option<AuditEvent> {
    let (Event::ResourceAdded { resource: role, owner, .. }
    | Event::OwnerChanged { resource: role, owner }) = change
    else {
        return None;
    };
    role.kind().is_role().then(|| {
        let subject = vec![("role".into(), role.to_string()), ("owner".into(), owner.to_string())];
        policy_event("add", user, subject, format!("{user} added ownership of {owner} in {role}"))
    })
}

fn event_for_change(user: &str, change: &Event) -> Option<AuditEvent> {
    let pair = |name: &'static str, value: &dyn ToString| (Cow::Borrowed(name), value.to_string());
    let membership = |operation: &'static str, did: &str, between: &str, key: &MembershipKey| {
        let MembershipKey { role, member, ownership } = key;
        let (what, whose) =
            if *ownership { ("ownership", "owner") } else { ("membership", "member") };
        let subject = vec![pair("role", role), pair(whose, member)];
        policy_event(
            operation,
            user,
            subject,
            format!("{user} {did} {what} of {member} {between} {role}"),
        )
    };
    Some(match change.as_policy_change()? {
        PolicyChange::RoleAdded { role, .. } => {
            policy_event("add", user, vec![pair("role", role)], format!("{user} added role {role}"))
        }
        PolicyChange::RoleRemoved { role } => policy_event(
            "remove",
            user,
            vec![pair("role", role)],
            format!("{user} removed role {role}"),
        ),
        PolicyChange::ResourceAdded { resource, .. } => {
            let subject = vec![pair("resource", resource)];
            policy_event("add", user, subject, format!("{user} added resource {resource}"))
        }
        PolicyChange::OwnerChanged { resource, owner } => {
            let subject = vec![pair("resource", resource), pair("owner", owner)];
            policy_event(
                "change",
                user,
                subject,
                format!("{user} changed owner of {resource} to {owner}"),
            )
        }
        PolicyChange::ResourceRemoved { resource } => {
            let subject = vec![pair("resource", resource)];
            policy_event("remove", user, subject, format!("{user} removed resource {resource}"))
        }
        PolicyChange::MembershipAdded { key, .. } => membership("add", "added", "in", key),
        PolicyChange::MembershipRemoved { key } => membership("remove", "removed", "in", key),
        PolicyChange::PermissionAdded { key, .. } => {
            let (role, resource) = (&key.role, &key.resource);
            let subject = vec![
                pair("resource", resource),
                pair("role", role),
                pair("privilege", &key.privilege),
            ];
            let did =
                format!("{user} added permission of {role} to {} on {resource}", key.privilege);
            policy_event("add", user, subject, did)
        }
        PolicyChange::PermissionRemoved { key } => {
            let (role, resource) = (&key.role, &key.resource);
            let subject = vec![
                pair("resource", resource),
                pair("role", role),
                pair("privilege", &key.privilege),
            ];
            let did =
                format!("{user} removed permission of {role} to {} on {resource}", key.privilege);
            policy_event("remove", user, subject, did)
        }
        PolicyChange::AnnotationSet { resource, name, .. } => {
            let subject = vec![pair("annotation", name), pair("resource", resource)];
            policy_event(
                "change",
                user,
                subject,
                format!("{user} changed annotation {name} on {resource}"),
            )
        }
        PolicyChange::AnnotationRemoved { resource, name } => {
            let subject = vec![pair("annotation", name), pair("resource", resource)];
            policy_event(
                "remove",
                user,
                subject,
                format!("{user} removed annotation {name} on {resource}"),
            )
        }
        PolicyChange::RestrictionChanged { role, .. } => {
            let subject = vec![pair("role", role)];
            policy_event("change", user, subject, format!("{user} changed restriction of {role}"))
        }
        PolicyChange::SecretVersionAdded { resource, .. } => {
            let subject = vec![pair("resource", resource)];
            policy_event("change", user, subject, format!("{user} updated {resource}"))
        }
        // Part of creating a role, or never part of a policy load.
        PolicyChange::CredentialCreated { .. }
        | PolicyChange::PasswordChanged { .. }
        | PolicyChange::AuthenticatorToggled { .. }
        | PolicyChange::IssuerSet { .. }
        | PolicyChange::IssuerRemoved { .. } => return None,
    })
}
