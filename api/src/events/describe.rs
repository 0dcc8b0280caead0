//! The history of the cluster as readable events. It contains no ciphertext, hash or digest of a
//! secret, and no policy text: `conclave policy show` shows that to those who may see it.

use conclave_api_core::wire::time::whole_seconds;
use conclave_domain::cluster_types::ClusterEvent;
use conclave_domain::event::Event;
use conclave_domain::factor::FactorEvent;
use conclave_domain::journal_types::JournalEvent;
use conclave_domain::keys::KeyEvent;
use conclave_domain::pki::acme::command::AcmeEvent;
use conclave_domain::pki::certificate_command::CertificateEvent;
use conclave_domain::pki::command::CaEvent;
use conclave_domain::pki::records::GenerationId;
use conclave_domain::records::{Availability, Fingerprint, MembershipKey};
use conclave_domain::site_types::{SiteCommand, SiteEvent};
use conclave_operations::results::HistoryEvent;

/// An event type with its fields.
macro_rules! event_fields {
    ($name:expr $(, $field:ident = $value:expr)* $(,)?) => {
        ($name, vec![$((stringify!($field), serde_json::Value::from($value))),*])
    };
}

/// Describes an event without anything secret.
pub fn describe_event(event: &Event) -> HistoryEvent {
    let (event, fields) = type_and_fields(event);
    // Leave out empty values.
    let is_said = |value: &serde_json::Value| {
        !value.is_null() && value.as_array().is_none_or(|all| !all.is_empty())
    };
    let fields = fields.into_iter().filter(|(_, value)| is_said(value));
    let fields = fields.map(|(name, value)| (name.to_owned(), value)).collect();
    HistoryEvent { event: event.to_owned(), fields }
}

pub(super) fn event_type(event: &Event) -> &'static str {
    type_and_fields(event).0
}

#[expect(clippy::too_many_lines, reason = "one table of all events")]
fn type_and_fields(event: &Event) -> (&'static str, Vec<(&'static str, serde_json::Value)>) {
    fn nets<T: ToString>(nets: &[T]) -> Vec<String> {
        nets.iter().map(ToString::to_string).collect()
    }
    let membership = |name, key: &MembershipKey| {
        let MembershipKey { role, member, ownership } = key;
        let (_, mut fields) =
            event_fields!("", role = role.to_string(), member = member.to_string());
        if *ownership {
            fields.push(("ownership", true.into()));
        }
        (name, fields)
    };
    match event {
        Event::KeyringInstalled { keyring } => {
            event_fields!("keyring-installed", generation = keyring.generation)
        }
        Event::AccountCreated { account, .. } => {
            event_fields!("account-created", account = account.to_string())
        }
        Event::AccountDeleted { account } => {
            event_fields!("account-deleted", account = account.to_string())
        }
        Event::RoleAdded { role, .. } => event_fields!("role-added", role = role.to_string()),
        Event::RoleRemoved { role } => event_fields!("role-removed", role = role.to_string()),
        Event::ResourceAdded { resource, owner, .. } => {
            event_fields!(
                "resource-added",
                resource = resource.to_string(),
                owner = owner.to_string()
            )
        }
        Event::OwnerChanged { resource, owner } => {
            event_fields!(
                "owner-changed",
                resource = resource.to_string(),
                owner = owner.to_string()
            )
        }
        Event::ResourceRemoved { resource } => {
            event_fields!("resource-removed", resource = resource.to_string())
        }
        Event::MembershipAdded { key, .. } => membership("membership-added", key),
        Event::MembershipRemoved { key } => membership("membership-removed", key),
        Event::PermissionAdded { key, .. } => event_fields!(
            "permission-added",
            resource = key.resource.to_string(),
            role = key.role.to_string(),
            privilege = key.privilege.clone(),
        ),
        Event::PermissionRemoved { key } => event_fields!(
            "permission-removed",
            resource = key.resource.to_string(),
            role = key.role.to_string(),
            privilege = key.privilege.clone(),
        ),
        Event::AnnotationSet { resource, name, .. } => {
            event_fields!("annotation-set", resource = resource.to_string(), name = name.clone())
        }
        Event::AnnotationRemoved { resource, name } => {
            event_fields!(
                "annotation-removed",
                resource = resource.to_string(),
                name = name.clone()
            )
        }
        Event::CredentialCreated { role, restricted_to, .. } => event_fields!(
            "credential-created",
            role = role.to_string(),
            restricted_to = nets(restricted_to),
        ),
        Event::RestrictionChanged { role, restricted_to } => event_fields!(
            "restriction-changed",
            role = role.to_string(),
            restricted_to = nets(restricted_to),
        ),
        Event::UserDisabled { role, disabled: true } => {
            event_fields!("user-disabled", role = role.to_string())
        }
        Event::UserDisabled { role, disabled: false } => {
            event_fields!("user-enabled", role = role.to_string())
        }
        Event::Factor(role, FactorEvent::Enrolled(_)) => {
            event_fields!("factor-enrolled", role = role.to_string())
        }
        Event::Factor(role, FactorEvent::Removed(_)) => {
            event_fields!("factor-removed", role = role.to_string())
        }
        Event::Factor(role, FactorEvent::CodeAccepted(_) | FactorEvent::CodeRejected) => {
            event_fields!("factor-used", role = role.to_string())
        }
        Event::Access(event) => {
            let request = &event.request;
            let name = match (&request.closure, request.started_at, request.approvals.is_empty()) {
                (Some(_), ..) => "access-ended",
                (None, Some(_), _) => "access-started",
                (None, None, false) => "access-approved",
                (None, None, true) => "access-requested",
            };
            event_fields!(
                name,
                request = event.key.number.to_string(),
                role = request.terms.key.group.to_string(),
                member = request.terms.key.member.to_string(),
                status = request.status(request.created_at),
                expires_at = request.expires_at().map(whole_seconds),
            )
        }
        Event::ApiKeyRotated { role, .. } => {
            event_fields!("api-key-rotated", role = role.to_string())
        }
        Event::SecretIdsAdded(new) => {
            let accessors: Vec<_> =
                new.digests.iter().map(|(accessor, _)| accessor.to_string()).collect();
            event_fields!("secret-ids-added", role = new.host.to_string(), accessors = accessors)
        }
        Event::SecretIdRevoked(key) => event_fields!(
            "secret-id-revoked",
            role = key.host.to_string(),
            accessor = key.accessor.to_string()
        ),
        Event::PasswordChanged { role, .. } => {
            event_fields!("password-changed", role = role.to_string())
        }
        Event::PolicyLoaded { policy, version, text_sha256, .. } => event_fields!(
            "policy-loaded",
            policy = policy.to_string(),
            version = *version,
            sha256 = text_sha256.clone(),
        ),
        Event::SecretVersionAdded { resource, version, fingerprint, .. } => {
            event_fields!(
                "secret-version-added",
                resource = resource.to_string(),
                version = version.0,
                removed = (*fingerprint == Fingerprint::REMOVED).then_some(true),
            )
        }
        Event::SecretRotated { resource, version, expires_at, .. } => event_fields!(
            "secret-rotated",
            resource = resource.to_string(),
            version = version.0,
            expires_at = whole_seconds(*expires_at),
        ),
        Event::SecretExpired { resource } => {
            event_fields!("secret-expired", resource = resource.to_string())
        }
        Event::JoinTokenIssued { token, .. } => event_fields!(
            "join-token-issued",
            name = token.name.clone(),
            expires_at = whole_seconds(token.expires_at),
            cidr = nets(&token.cidr),
        ),
        Event::MemberAdmitted { node, member, .. } => {
            event_fields!("member-admitted", node = *node, name = member.name.clone())
        }
        Event::MemberRemoved { node } => event_fields!("member-removed", node = *node),
        Event::ClusterRefounded { node, member } => {
            event_fields!("cluster-refounded", node = *node, name = member.name.clone())
        }
        Event::HostFactoryTokensIssued { factory, tokens, cidr, expires_at, uses } => {
            event_fields!(
                "host-factory-tokens-issued",
                factory = factory.to_string(),
                count = tokens.len(),
                cidr = nets(cidr),
                expires_at = whole_seconds(*expires_at),
                uses = *uses,
            )
        }
        Event::HostFactoryTokenUsed { .. } => event_fields!("host-factory-token-used"),
        Event::HostFactoryTokenRevoked { .. } => event_fields!("host-factory-token-revoked"),
        Event::HostFactoryTokensExpired { digests } => {
            event_fields!("host-factory-tokens-expired", count = digests.len())
        }
        Event::AuthenticatorToggled { webservice, enabled } => {
            event_fields!(
                "authenticator-toggled",
                resource = webservice.to_string(),
                enabled = *enabled,
            )
        }
        Event::IssuerSet { key, kind, max_ttl, .. } => event_fields!(
            "issuer-set",
            issuer = key.issuer.clone(),
            account = key.account.to_string(),
            kind = kind.clone(),
            max_ttl = *max_ttl,
        ),
        Event::IssuerRemoved { key } => {
            event_fields!(
                "issuer-removed",
                issuer = key.issuer.clone(),
                account = key.account.to_string()
            )
        }
        Event::CertificatesInstalled { certificates } => event_fields!(
            "certificates-installed",
            certificates = certificates.iter().map(|(key, _)| key.to_string()).collect::<Vec<_>>(),
        ),
        Event::CertificateMarked { key, .. } => {
            event_fields!(
                "certificate-marked",
                certificate = key.name.clone(),
                generation = key.generation,
            )
        }
        Event::CertificateRetired { key } => event_fields!(
            "certificate-retired",
            certificate = key.name.clone(),
            generation = key.generation,
        ),
        Event::LevelRaised { level } => event_fields!("feature-level-raised", level = *level),
        Event::Keys(KeyEvent::RootRotated(root)) => {
            event_fields!("root-key-rotated", generation = root.keyring.generation)
        }
        Event::Keys(KeyEvent::SigningKeyRotated(account, _)) => {
            event_fields!("token-key-rotated", account = account.to_string())
        }
        Event::Keys(KeyEvent::RecoveryStarted(_)) => event_fields!("key-recovery-started"),
        Event::Keys(KeyEvent::RecoveryCompleted) => event_fields!("key-recovery-completed"),
        Event::Keys(KeyEvent::PasswordRemoved(role)) => {
            event_fields!("password-removed", role = role.to_string())
        }
        Event::Keys(KeyEvent::RecoverySetReplaced(record)) => {
            event_fields!("recovery-shares-replaced", set = record.set.id())
        }
        Event::Keys(KeyEvent::RecoverySetRemoved) => event_fields!("recovery-shares-removed"),
        Event::Keys(KeyEvent::Dismissed(items)) => {
            event_fields!("exposure-dismissed", count = items.len())
        }
        Event::Journal(JournalEvent::Undone(_, entry)) => {
            event_fields!("change-undone", entry = entry.0)
        }
        Event::Journal(JournalEvent::Restored(id, version)) => {
            event_fields!("secret-restored", resource = id.to_string(), version = version.0)
        }
        Event::Journal(JournalEvent::Destroyed(id, version)) => {
            event_fields!("secret-destroyed", resource = id.to_string(), version = version.0)
        }
        Event::Journal(JournalEvent::AvailabilityChanged(id, version, availability)) => {
            event_fields!(
                "secret-availability-changed",
                resource = id.to_string(),
                version = version.0,
                availability = availability_name(*availability),
            )
        }
        Event::Journal(JournalEvent::DeletedDestroyed(id, entry)) => {
            event_fields!("deleted-secret-destroyed", resource = id.to_string(), entry = entry.0)
        }
        Event::ServiceCa(event) => service_ca_event(event),
        // These are not kept in the history.
        Event::AuditAppended { .. } => event_fields!("audit-appended"),
        Event::AuditCheckpointed { .. } => event_fields!("audit-checkpointed"),
        Event::AuditTrimmed { .. } => event_fields!("audit-trimmed"),
        Event::Resealed { .. } => event_fields!("resealed"),
        Event::Kv(_) => event_fields!("kv-path-changed"),
        Event::Sites(event) => site_event(event),
        Event::Cluster(event) => cluster_event(event),
        Event::Lease(_) => event_fields!("lease-changed"),
    }
}

fn availability_name(availability: Availability) -> &'static str {
    match availability {
        Availability::Available => "available",
        Availability::ByVersion => "by-version",
        Availability::Deleted => "deleted",
    }
}

/// Name and fields of a change of certificates that hosts ask for or that policies declare.
fn certificate_event(
    event: &CertificateEvent,
) -> (&'static str, Vec<(&'static str, serde_json::Value)>) {
    match event {
        CertificateEvent::Issued { id, certificate, issuance, .. } => event_fields!(
            "service-certificate-issued",
            ca = id.ca.to_string(),
            serial = id.serial.to_string(),
            profile = certificate.profile.clone(),
            names = certificate.names.clone(),
            protocol = issuance.protocol.name(),
            host = certificate.requested_by.as_ref().map(ToString::to_string),
        ),
        CertificateEvent::DeclarationSet { policy, declaration } => event_fields!(
            if declaration.is_some() { "declaration-set" } else { "declaration-removed" },
            policy = policy.to_string(),
            reason = declaration
                .as_ref()
                .and_then(|one| one.failure.as_ref())
                .map(|failure| failure.reason.clone()),
        ),
        CertificateEvent::JwtKeySet { id, key } => event_fields!(
            if key.is_some() { "jwt-key-added" } else { "jwt-key-removed" },
            ca = id.ca.to_string(),
            number = id.number,
        ),
        CertificateEvent::SigningRequestSet { ca, request } => event_fields!(
            if request.is_some() { "signing-request-made" } else { "signing-request-dropped" },
            ca = ca.to_string(),
        ),
        CertificateEvent::CaRemoved { ca } => {
            event_fields!("service-ca-removed", ca = ca.to_string())
        }
    }
}

/// Name and fields of a change of the sites.
fn site_event(event: &SiteEvent) -> (&'static str, Vec<(&'static str, serde_json::Value)>) {
    match &event.cause {
        Some(SiteCommand::Name(site)) => event_fields!("site-named", site = site.clone()),
        Some(SiteCommand::Switch(site)) => event_fields!("site-switched", site = site.clone()),
        Some(SiteCommand::Promote { site, .. }) => {
            event_fields!("site-promoted", site = site.clone())
        }
        Some(SiteCommand::SetLease(seconds)) => event_fields!("site-lease-set", seconds = *seconds),
        Some(SiteCommand::ResumeLease) => {
            event_fields!("site-lease-resumed", seconds = event.sites.lease_s)
        }
        None => event_fields!("sites-changed", sites = Vec::from_iter(event.sites.names())),
    }
}

/// Name and fields of a change of a setting or an address.
fn cluster_event(event: &ClusterEvent) -> (&'static str, Vec<(&'static str, serde_json::Value)>) {
    match event {
        ClusterEvent::SettingChanged { key, from, to, by } => event_fields!(
            if to.is_some() { "setting-stored" } else { "setting-removed" },
            setting = key.clone(),
            previous = from.clone(),
            value = to.clone(),
            by = by.as_ref().map(ToString::to_string),
        ),
        ClusterEvent::MemberMoved { node, name, peer_address, api_url } => event_fields!(
            "member-moved",
            node = *node,
            name = name.clone(),
            peer_address = peer_address.clone(),
            api_url = api_url.clone(),
        ),
        // This one is not kept in the history.
        ClusterEvent::FileRecorded { .. } => event_fields!("file-recorded"),
    }
}

/// Name and fields of a change of ACME.
fn acme_event(event: &AcmeEvent) -> (&'static str, Vec<(&'static str, serde_json::Value)>) {
    match event {
        AcmeEvent::BindingSet { id, binding } => event_fields!(
            "acme-binding-set",
            binding = id.id.clone(),
            host = binding.host.to_string(),
        ),
        AcmeEvent::AccountSet { id, account } => event_fields!(
            "acme-account-set",
            account = id.id.clone(),
            host = account.host.to_string(),
        ),
        AcmeEvent::OrderSet { id, order } => event_fields!(
            "acme-order-set",
            order = id.id.clone(),
            host = order.host.to_string(),
            names = order.identifiers.iter().map(|one| one.value.clone()).collect::<Vec<_>>(),
        ),
        AcmeEvent::Spent { .. } => event_fields!("nonce-used"),
        AcmeEvent::Swept { orders, .. } => event_fields!("acme-swept", orders = orders.len()),
    }
}

/// Name and fields of a change of a service CA.
fn service_ca_event(event: &CaEvent) -> (&'static str, Vec<(&'static str, serde_json::Value)>) {
    let generation = |name, id: &GenerationId| {
        (name, vec![("ca", id.ca.to_string().into()), ("generation", id.number.into())])
    };
    match event {
        CaEvent::GenerationPublished { id, .. } => generation("service-ca-root-published", id),
        CaEvent::GenerationActivated { id } => generation("service-ca-root-activated", id),
        CaEvent::IntermediateReplaced { id, .. } => {
            generation("service-ca-intermediate-replaced", id)
        }
        CaEvent::GenerationRemoved { id } => generation("service-ca-root-removed", id),
        CaEvent::Configured { ca, config, .. } => event_fields!(
            "service-ca-configured",
            ca = ca.to_string(),
            provider = config.provider.clone()
        ),
        CaEvent::CertificateIssued { id, certificate, .. } => event_fields!(
            "service-certificate-issued",
            ca = id.ca.to_string(),
            serial = id.serial.to_string(),
            profile = certificate.profile.clone(),
            names = certificate.names.clone(),
        ),
        CaEvent::RevocationListPublished { id, revoked, .. } => event_fields!(
            "service-ca-revocation-list-published",
            ca = id.ca.to_string(),
            generation = id.number,
            revoked = revoked.iter().map(|(serial, _)| serial.to_string()).collect::<Vec<_>>(),
        ),
        CaEvent::FailureReported { ca, reason } => event_fields!(
            if reason.is_some() { "service-ca-failed" } else { "service-ca-recovered" },
            ca = ca.to_string(),
            reason = reason.clone(),
        ),
        CaEvent::CertificatesSwept { ca, serials } => event_fields!(
            "service-certificates-removed",
            ca = ca.to_string(),
            count = serials.len()
        ),
        CaEvent::Certificate(event) => certificate_event(event),
        CaEvent::Acme(event) => acme_event(event),
        CaEvent::IntentionChanged { id, change } => event_fields!(
            if change.is_some() { "intention-set" } else { "intention-removed" },
            source = id.source.clone(),
            destination = id.destination.clone(),
            allowed = change.as_ref().map(|change| change.allowed),
        ),
    }
}
