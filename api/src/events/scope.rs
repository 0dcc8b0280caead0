//! Decides to which account and resource an event of the history belongs. No other account may see it.

use conclave_domain::cluster_types::ClusterEvent;
use conclave_domain::event::Event;
use conclave_domain::id::{AccountName, ResourceId, RoleId};
use conclave_domain::journal_types::JournalEvent;
use conclave_domain::keys::KeyEvent;
use conclave_domain::pki::acme::command::AcmeEvent;
use conclave_domain::pki::certificate_command::CertificateEvent;
use conclave_domain::pki::command::CaEvent;

/// The account that the event changed; `None` if it concerns the cluster or several accounts.
#[expect(clippy::wildcard_enum_match_arm, reason = "a new event is hidden by default")]
pub(super) fn account_of<'a>(
    event: &'a Event,
    actor: Option<&'a RoleId>,
) -> Option<&'a AccountName> {
    match event {
        Event::AccountCreated { account, .. }
        | Event::AccountDeleted { account }
        | Event::Keys(KeyEvent::SigningKeyRotated(account, _)) => Some(account),
        Event::IssuerSet { key, .. } | Event::IssuerRemoved { key } => Some(&key.account),
        Event::HostFactoryTokenUsed { .. } | Event::HostFactoryTokenRevoked { .. } => {
            actor.map(RoleId::account)
        }
        Event::Journal(event) => Some(event.account()),
        Event::ServiceCa(event) => account_of_ca(event),
        Event::Cluster(event) => match &**event {
            ClusterEvent::SettingChanged { by, .. } => by.as_ref().map(RoleId::account),
            ClusterEvent::FileRecorded { .. } | ClusterEvent::MemberMoved { .. } => None,
        },
        _ => resource_of(event).map(ResourceId::account),
    }
}

fn account_of_ca(event: &CaEvent) -> Option<&AccountName> {
    Some(match event {
        CaEvent::GenerationPublished { id, .. }
        | CaEvent::GenerationActivated { id }
        | CaEvent::IntermediateReplaced { id, .. }
        | CaEvent::GenerationRemoved { id }
        | CaEvent::RevocationListPublished { id, .. } => &id.ca.account,
        CaEvent::Configured { ca, .. }
        | CaEvent::FailureReported { ca, .. }
        | CaEvent::CertificatesSwept { ca, .. }
        | CaEvent::Certificate(
            CertificateEvent::SigningRequestSet { ca, .. } | CertificateEvent::CaRemoved { ca },
        ) => &ca.account,
        CaEvent::CertificateIssued { id, .. }
        | CaEvent::Certificate(CertificateEvent::Issued { id, .. }) => &id.ca.account,
        CaEvent::IntentionChanged { id, .. } => &id.account,
        CaEvent::Certificate(CertificateEvent::DeclarationSet { policy, .. }) => policy.account(),
        CaEvent::Certificate(CertificateEvent::JwtKeySet { id, .. }) => &id.ca.account,
        CaEvent::Acme(
            AcmeEvent::BindingSet { id, .. }
            | AcmeEvent::AccountSet { id, .. }
            | AcmeEvent::OrderSet { id, .. },
        ) => &id.account,
        CaEvent::Acme(AcmeEvent::Spent { .. } | AcmeEvent::Swept { .. }) => return None,
    })
}

/// The resource that must be visible to a watcher of the event. Without one, the event is for auditors.
#[expect(clippy::wildcard_enum_match_arm, reason = "a new event is hidden by default")]
pub(super) fn resource_of(event: &Event) -> Option<&ResourceId> {
    match event {
        Event::RoleAdded { role, .. }
        | Event::RoleRemoved { role }
        | Event::CredentialCreated { role, .. }
        | Event::RestrictionChanged { role, .. }
        | Event::ApiKeyRotated { role, .. }
        | Event::UserDisabled { role, .. }
        | Event::Factor(role, _)
        | Event::Keys(KeyEvent::PasswordRemoved(role))
        | Event::PasswordChanged { role, .. } => Some(role),
        Event::Access(event) => Some(&event.request.terms.key.group),
        Event::SecretIdsAdded(new) => Some(&new.host),
        Event::SecretIdRevoked(key) => Some(&key.host),
        Event::ResourceAdded { resource, .. }
        | Event::OwnerChanged { resource, .. }
        | Event::ResourceRemoved { resource }
        | Event::AnnotationSet { resource, .. }
        | Event::AnnotationRemoved { resource, .. }
        | Event::SecretVersionAdded { resource, .. }
        | Event::SecretRotated { resource, .. }
        | Event::SecretExpired { resource }
        | Event::PolicyLoaded { policy: resource, .. }
        | Event::HostFactoryTokensIssued { factory: resource, .. }
        | Event::AuthenticatorToggled { webservice: resource, .. } => Some(resource),
        Event::MembershipAdded { key, .. } | Event::MembershipRemoved { key } => Some(&key.role),
        Event::PermissionAdded { key, .. } | Event::PermissionRemoved { key } => {
            Some(&key.resource)
        }
        Event::Journal(
            JournalEvent::Restored(id, _)
            | JournalEvent::Destroyed(id, _)
            | JournalEvent::AvailabilityChanged(id, ..)
            | JournalEvent::DeletedDestroyed(id, _),
        ) => Some(id),
        Event::ServiceCa(event) => match event.as_ref() {
            CaEvent::Certificate(CertificateEvent::DeclarationSet { policy, .. }) => Some(policy),
            _ => None,
        },
        _ => None,
    }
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
