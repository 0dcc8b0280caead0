//! Decides to which account and resource an event of the history belongs. No other account may see it.

use conclave_domain::model::declare::log::Scope;
use conclave_domain::model::event::Event;
use conclave_domain::model::pki::certificate_command::CertificateEvent;
use conclave_domain::model::pki::command::CaEvent;
use conclave_domain::types::id::{AccountName, ResourceId, RoleId};

/// The account that the event changed; `None` if it concerns the cluster or several accounts.
pub(super) fn account_of<'a>(
    event: &'a Event,
    actor: Option<&'a RoleId>,
) -> Option<&'a AccountName> {
    match event.scope() {
        Scope::Resource(resource) => Some(resource.account()),
        Scope::Account(account) => Some(account),
        Scope::ActorsAccount => actor.map(RoleId::account),
        Scope::Cluster => None,
    }
}

/// The resource that must be visible to a watcher of the event. Without one, the event is for auditors.
pub(super) fn resource_of(event: &Event) -> Option<&ResourceId> {
    if let Scope::Resource(resource) = event.scope() { Some(resource) } else { None }
}

/// The role that has received or lost something, which can be of another account.
#[expect(clippy::wildcard_enum_match_arm, reason = "other events stay within their account")]
pub(super) fn grantee_of(event: &Event) -> Option<&RoleId> {
    match event {
        Event::ResourceAdded { owner, .. } | Event::OwnerChanged { owner, .. } => Some(owner),
        Event::MembershipAdded { key, .. } | Event::MembershipRemoved { key } => Some(&key.member),
        Event::PermissionAdded { key, .. } | Event::PermissionRemoved { key } => Some(&key.role),
        Event::ServiceCa(event) => match event.as_ref() {
            CaEvent::Certificate(CertificateEvent::Issued { certificate, .. }) => {
                certificate.requested_by.as_ref()
            }
            _ => None,
        },
        _ => None,
    }
}
