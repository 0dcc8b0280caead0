//! Decides to which account an event of the history belongs. No other account may see it.

use conclave_domain::event::Event;
use conclave_domain::id::{AccountName, RoleId};
use conclave_domain::keys::KeyEvent;
use conclave_domain::pki::acme::command::AcmeEvent;
use conclave_domain::pki::certificate_command::CertificateEvent;
use conclave_domain::pki::command::CaEvent;

/// The account that the event changed; `None` if it concerns the cluster or several accounts.
pub(super) fn account_of<'a>(
    event: &'a Event,
    actor: Option<&'a RoleId>,
) -> Option<&'a AccountName> {
    match event {
        Event::AccountCreated { account, .. }
        | Event::AccountDeleted { account }
        | Event::Keys(KeyEvent::SigningKeyRotated(account, _)) => Some(account),
        Event::RoleAdded { role, .. }
        | Event::RoleRemoved { role }
        | Event::CredentialCreated { role, .. }
        | Event::RestrictionChanged { role, .. }
        | Event::ApiKeyRotated { role, .. }
        | Event::Keys(KeyEvent::PasswordRemoved(role))
        | Event::PasswordChanged { role, .. } => Some(role.account()),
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
        | Event::AuthenticatorToggled { webservice: resource, .. } => Some(resource.account()),
        Event::MembershipAdded { key, .. } | Event::MembershipRemoved { key } => {
            Some(key.role.account())
        }
        Event::PermissionAdded { key, .. } | Event::PermissionRemoved { key } => {
            Some(key.resource.account())
        }
        Event::IssuerSet { key, .. } | Event::IssuerRemoved { key } => Some(&key.account),
        Event::HostFactoryTokenUsed { .. } | Event::HostFactoryTokenRevoked { .. } => {
            actor.map(RoleId::account)
        }
        Event::ServiceCa(event) => account_of_ca(event),
        Event::KeyringInstalled { .. }
        | Event::JoinTokenIssued { .. }
        | Event::MemberAdmitted { .. }
        | Event::MemberRemoved { .. }
        | Event::ClusterRefounded { .. }
        | Event::HostFactoryTokensExpired { .. }
        | Event::CertificatesInstalled { .. }
        | Event::CertificateMarked { .. }
        | Event::CertificateRetired { .. }
        | Event::LevelRaised { .. }
        | Event::Keys(_)
        | Event::AuditAppended { .. }
        | Event::AuditCheckpointed { .. }
        | Event::AuditTrimmed { .. }
        | Event::Resealed { .. } => None,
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
