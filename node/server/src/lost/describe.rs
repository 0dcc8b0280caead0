//! Describes a lost change without anything secret, and recognizes revocations.

use conclave_api::events::describe_event;
use conclave_common::clock::format_time;
use conclave_domain::model::annotation;
use conclave_domain::model::command::{Command, Envelope};
use conclave_domain::model::declare::log::Revokes;
use conclave_domain::model::event::Event;
use conclave_domain::model::kv::KvCommand;
use conclave_domain::model::lease::LeaseCommand;
use conclave_domain::model::pki::acme::command::AcmeEvent;
use conclave_domain::model::pki::command::CaEvent;
use conclave_domain::rules::mfa::REQUIRED_GROUP;
use conclave_domain::types::digest::hex;
use conclave_operations::lost::TOKEN_REVOKED;
use conclave_storage::HistoryEntry;

use crate::admin::lost::LostChange;
use crate::admin::protocol::{HistoryEvent, HistoryItem};

const LEASE_REVOKED: &str = "lease-revoked";

/// Describes an entry that has been committed.
pub(super) fn from_history(timeline: u64, entry: HistoryEntry) -> LostChange {
    let events = entry.events.iter().filter(|event| !event.is_excluded_from_history());
    let mut events: Vec<_> = events.map(describe_event).collect();
    let role = entry.role.map(|role| role.to_string());
    // Only its holder can revoke a token, and the event does not name that role.
    for event in events.iter_mut().filter(|event| event.event == TOKEN_REVOKED) {
        event.fields.insert("role".to_owned(), role.clone().into());
    }
    LostChange {
        timeline,
        is_committed: true,
        is_revocation: is_revocation(&entry.events),
        entry: HistoryItem {
            index: entry.index,
            at: format_time(entry.at),
            role,
            client_ip: entry.client_ip,
            request_id: hex(&entry.request_id.0),
            events,
        },
    }
}

/// Describes an accepted command by `events`, and by those of its effects that the history never has.
pub(super) fn from_command(
    timeline: u64,
    index: u64,
    envelope: &Envelope,
    events: Vec<Event>,
) -> LostChange {
    let role = envelope.subject().map(|subject| subject.role.clone());
    let (at, request_id, client_ip) =
        (envelope.at, envelope.request_id, envelope.client_ip.clone());
    let mut change =
        from_history(timeline, HistoryEntry { index, at, role, request_id, client_ip, events });
    change.entry.events.extend(outside_history(envelope.unwrapped().1));
    change.is_revocation |= change.entry.events.iter().any(|event| event.event == LEASE_REVOKED);
    change
}

/// Renewals are omitted, because a new timeline extends all leases.
#[expect(clippy::wildcard_enum_match_arm, reason = "the history has the other commands")]
fn outside_history(command: &Command) -> Vec<HistoryEvent> {
    let event = |name: &str, field: &str, value: String| HistoryEvent {
        event: name.to_owned(),
        fields: [(field.to_owned(), value.into())].into_iter().collect(),
    };
    match command {
        Command::Lease {
            command:
                LeaseCommand::Create { id, variable, .. }
                | LeaseCommand::CreateForToken { id, variable, .. },
            ..
        } => {
            vec![event("lease-created", "lease", id.to_text(variable))]
        }
        Command::Lease {
            command: LeaseCommand::Revoke(ids) | LeaseCommand::Forget(ids), ..
        } => ids.iter().map(|id| event(LEASE_REVOKED, "lease", hex(&id.0))).collect(),
        Command::Kv(
            KvCommand::SetMetadata(path, _)
            | KvCommand::ChangeMetadata { path, .. }
            | KvCommand::Configure(path, _),
        ) => {
            vec![event("kv-metadata-set", "path", path.0.to_string())]
        }
        _ => Vec::new(),
    }
}

fn is_revocation(events: &[Event]) -> bool {
    events.iter().any(|event| match event.revokes() {
        Revokes::Yes => true,
        Revokes::No => false,
        Revokes::ByAnnotation(resource, name) => {
            annotation::bearing(resource.kind(), name).affects_access()
        }
        Revokes::ByGroup(group) => group.identifier() == REQUIRED_GROUP,
        Revokes::UnlessRegistration => !events.iter().any(uses_binding),
    })
}

fn uses_binding(event: &Event) -> bool {
    matches!(event, Event::ServiceCa(event) if matches!(**event, CaEvent::Acme(AcmeEvent::BindingSet { .. })))
}

#[cfg(test)]
mod tests {
    use conclave_domain::model::identity::Binding;
    use conclave_domain::model::pki::acme::command::Nonce;
    use conclave_domain::model::pki::acme::records::SpentId;
    use conclave_domain::model::records::{MembershipKey, RequestId};
    use conclave_domain::types::id::RoleId;
    use conclave_domain::types::time::Timestamp;

    use super::*;

    fn alice() -> RoleId {
        "demo:user:alice".parse().unwrap()
    }

    fn lost(event: Event) -> LostChange {
        let (role, events, client_ip) = (Some(alice()), vec![event], String::new());
        let (at, request_id) = (Timestamp(0), RequestId([0; 16]));
        from_history(1, HistoryEntry { index: 1, at, role, request_id, client_ip, events })
    }

    #[test]
    fn lost_logout_is_a_revocation_that_names_its_role_and_a_used_nonce_is_not() {
        let spent = |expires_at| {
            let id = SpentId { account: alice().account().clone(), value: [7; 16] };
            lost(Event::ServiceCa(Box::new(CaEvent::Acme(AcmeEvent::Spent { id, expires_at }))))
        };
        let logout = spent(Timestamp(1_700_000_000_000));
        assert!(logout.is_revocation);
        assert_eq!(logout.entry.events[0].fields["role"], "demo:user:alice");
        assert!(!spent(Nonce::new([7; 16]).expires_at).is_revocation);
    }

    #[test]
    fn lost_annotation_is_a_revocation_if_it_affects_access() {
        for (resource, name, revokes) in [
            ("demo:webservice:conjur/authn-oidc/sso", "mfa/trusted", true),
            ("demo:host:web", "ca/names", true),
            ("demo:host:web", "authn-jwt/ci/sub", true),
            ("demo:host:web", "description", false),
        ] {
            let resource = resource.parse().unwrap();
            let change = lost(Event::AnnotationRemoved { resource, name: name.to_owned() });
            assert_eq!(change.is_revocation, revokes, "{name}");
        }
    }

    #[test]
    fn lost_binding_is_a_revocation_unless_its_user_is_lost_too() {
        for is_creator in [false, true] {
            let webservice = "demo:webservice:conjur/authn-oidc/sso".parse().unwrap();
            let binding = Some(Binding { id: Some("1".to_owned()), is_creator });
            let change = lost(Event::BindingChanged { role: alice(), webservice, binding });
            assert_eq!(change.is_revocation, !is_creator);
        }
    }

    #[test]
    fn lost_grant_is_a_revocation_only_if_it_required_a_second_factor() {
        for (group, revokes) in [(REQUIRED_GROUP, true), ("developers", false)] {
            let role = format!("demo:group:{group}").parse().unwrap();
            let key = MembershipKey { role, member: alice(), ownership: false };
            let change = lost(Event::MembershipAdded { key, admin_option: false, policy: None });
            assert_eq!(change.is_revocation, revokes, "{group}");
        }
    }
}
