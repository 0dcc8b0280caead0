//! Decides who gets which certificate: the right, the profile and the names are checked again, whatever
//! the request's token or order has said before.

use std::time::Duration;

use super::decision::{
    CERTIFICATE_BYTES_MAX, CaDecision, Events, invalid, outdated, resource, single,
};
use crate::model::command::Actor;
use crate::model::event::Event;
use crate::model::outcome::Rejection;
use crate::model::outcome::reason;
use crate::model::pki::acme::command::{AcmeEvent, COMPLETED, Nonce};
use crate::model::pki::acme::records::{AcmeId, AcmeOrder, OrderStatus};
use crate::model::pki::certificate_command::{
    CertificateCommand, CertificateEvent, DeclaredMaterial, DeclaredValue,
};
use crate::model::pki::command::CaEvent;
use crate::model::pki::issuance::{
    Declaration, DeclaredCertificate, Issuance, JwtKey, JwtKeyId, Protocol, SignedCertificate,
};
use crate::model::pki::names::SubjectName;
use crate::model::pki::records::{
    CaFailure, CaId, CertificateId, GenerationId, IssuedCertificate, Serial,
};
use crate::model::records::{Fingerprint, Version};
use crate::rules::pki::policy::declaration::declaring_policy;
use crate::rules::pki::policy::profile::{
    CaSettings, CertificateUsage, OWN_NAMES, Profile, conjur_names,
};
use crate::rules::pki::policy::reserved::is_reserved;
use crate::types::id::{ResourceId, ResourceKind, RoleId};
use crate::types::time::LogIndex;

/// Certificates may start so much before they are issued.
const BACKDATING_MAX: Duration = Duration::from_hours(1);
/// Most values by which the versions of a declaration's variables may differ.
const VERSIONS_APART_MAX: u32 = 64;
/// Most certificates removed by one command.
const SWEPT_MAX: usize = 1000;
/// The reason code for a key that somebody else has.
const KEY_COMPROMISE: u8 = 1;
/// Most keys for tokens of one CA.
const JWT_KEYS_MAX: usize = 16;

impl CaDecision<'_> {
    pub(super) fn decide_certificate(&self, command: &CertificateCommand) -> Events {
        match command {
            CertificateCommand::Issue { id, certificate, issuance, usage, has_new_key, order } => {
                let host = self.requesting_host()?;
                self.check_request(host, id, certificate, issuance, *usage, *has_new_key)?;
                self.check_proofs(id, certificate, order.as_ref().map(|(order, _)| order))?;
                let mut events = self.issued(id, certificate, issuance, Some(host))?;
                if let Some((order, nonce)) = order {
                    events.extend(self.complete_order(order, *nonce, host, id, certificate)?);
                }
                Ok(events)
            }
            CertificateCommand::IssueDeclared {
                policy,
                id,
                certificate,
                issuance,
                usage,
                material,
            } => {
                self.require_node()?;
                let before =
                    self.cas().declaration(policy).and_then(|found| found.current.as_ref());
                if before.map(|before| before.id.serial) != issuance.replaces {
                    return Err(outdated(0));
                }
                self.check_declared(policy, id, certificate, *usage)?;
                let mut events = self.issued(id, certificate, issuance, None)?;
                let version = self.write_values(policy, &material.values, &mut events)?;
                let current = self.declared(material, id.clone(), certificate.signed_by.0, version);
                events.push(declaration_set(
                    policy,
                    Some(Declaration { current: Some(current), failure: None }),
                ));
                Ok(events)
            }
            CertificateCommand::WriteRoots { policy, serial, material } => {
                self.require_node()?;
                let found = self.cas().declaration(policy);
                let current = found.and_then(|found| found.current.as_ref());
                let Some(current) = current.filter(|current| current.id.serial == *serial) else {
                    return Err(outdated(0));
                };
                if material.values.iter().any(|value| self.is_copy_of_destroyed(value)) {
                    return Err(outdated(0));
                }
                let mut events = Vec::new();
                let version = self.write_values(policy, &material.values, &mut events)?;
                let next = self.declared(material, current.id.clone(), current.generation, version);
                let failure = found.and_then(|found| found.failure.clone());
                events.push(declaration_set(
                    policy,
                    Some(Declaration { current: Some(next), failure }),
                ));
                Ok(events)
            }
            CertificateCommand::ReportDeclaration { policy, reason } => {
                self.require_node()?;
                let before = self.cas().declaration(policy).cloned().unwrap_or_default();
                if before.failure.as_ref().is_some_and(|failure| failure.reason == *reason) {
                    return Ok(Vec::new());
                }
                let since = before.failure.map_or(self.at, |failure| failure.since);
                let failure = Some(CaFailure { reason: reason.clone(), since });
                let declaration = Declaration { current: before.current, failure };
                Ok(vec![declaration_set(policy, Some(declaration))])
            }
            CertificateCommand::RenewDeclaration { policy } => self.renew(policy),
            CertificateCommand::ForgetDeclaration { policy } => {
                self.require_node()?;
                let is_known = self.cas().declaration(policy).is_some();
                Ok(if is_known { vec![declaration_set(policy, None)] } else { Vec::new() })
            }
            CertificateCommand::RecordShown { id, certificate, issuance } => {
                self.require_node()?;
                let generation =
                    GenerationId { ca: id.ca.clone(), number: certificate.signed_by.0 };
                if self.cas().certificate(id).is_some() {
                    return Ok(Vec::new());
                }
                let is_known = self.cas().generation(&generation).is_some();
                if !is_known || certificate.der.len() > CERTIFICATE_BYTES_MAX {
                    return invalid(reason::other_ca());
                }
                self.issued(id, certificate, issuance, None)
            }
            CertificateCommand::Sweep { ca, before } => {
                self.require_node()?;
                let ended = self.cas().ended_before(ca, (*before).min(self.at));
                let serials: Vec<Serial> = ended.take(SWEPT_MAX).collect();
                if serials.is_empty() {
                    return Ok(Vec::new());
                }
                single(CaEvent::CertificatesSwept { ca: ca.clone(), serials })
            }
            CertificateCommand::AddJwtKey { id, key } => {
                self.require_node()?;
                let numbers: Vec<u32> =
                    self.cas().jwt_keys(&id.ca).map(|(number, _)| number).collect();
                let is_next = id.number == numbers.last().map_or(1, |last| last.saturating_add(1));
                if !is_next || numbers.len() >= JWT_KEYS_MAX || self.cas().ca(&id.ca).is_none() {
                    return Err(outdated(u64::from(id.number)));
                }
                jwt_key_set(id, Some(key))
            }
            CertificateCommand::RemoveJwtKey { id } => {
                self.require_node()?;
                jwt_key_set(id, None)
            }
            CertificateCommand::SetSigningRequest { ca, request } => {
                self.authorize("update", ca)?;
                let (ca, request) = (ca.clone(), request.clone());
                single(CaEvent::Certificate(CertificateEvent::SigningRequestSet { ca, request }))
            }
            CertificateCommand::RemoveCa { ca } => {
                self.require_node()?;
                let is_declared = self.state.resource(&resource(ca.resource())?).is_some();
                let is_used = match ca.owner() {
                    Some(owner) => self.cas().ca(&owner).is_some(),
                    None => self.cas().has_valid_certificate(ca, self.at),
                };
                if is_declared || is_used || ca.is_mesh() {
                    return invalid(reason::ca_in_use(ca));
                }
                single(CaEvent::Certificate(CertificateEvent::CaRemoved { ca: ca.clone() }))
            }
        }
    }

    fn requesting_host(&self) -> Result<&RoleId, Rejection> {
        match self.actor {
            Actor::Role(role) if role.kind() == ResourceKind::Host => Ok(role),
            Actor::Role(_) | Actor::Node => Err(Rejection::Invalid(reason::hosts_only())),
        }
    }

    /// Checks a request by the rules of its way in.
    fn check_request(
        &self,
        host: &RoleId,
        id: &CertificateId,
        certificate: &SignedCertificate,
        issuance: &Issuance,
        usage: CertificateUsage,
        has_new_key: bool,
    ) -> Result<(), Rejection> {
        self.check_key(id, host, issuance)?;
        let names = parse_names(&certificate.names)?;
        let settings = self.ca_settings(&id.ca)?;
        let max_ttl = if issuance.protocol == Protocol::Conjur {
            self.authorize("sign", &id.ca)?;
            let (_, expected) = conjur_names(&id.ca, host).map_err(Rejection::Invalid)?;
            if names != expected {
                return Err(Rejection::Invalid(reason::names_differ_from_host()));
            }
            settings.max_ttl
        } else {
            let of_profile = resource(id.ca.profile_resource(&certificate.profile))?;
            let privilege = if has_new_key { "issue" } else { "sign" };
            (self.authorize)(privilege, &of_profile)?;
            let profile = self.profile(&of_profile)?;
            let own = self.state.annotation(host, OWN_NAMES).map(|own| own.value.as_str());
            let refused = names.iter().find(|name| !profile.allows(name, Some(host), own));
            if let Some(refused) = refused {
                return Err(not_allowed(refused, &certificate.profile));
            }
            if usage != profile.usage {
                return Err(outdated(0));
            }
            Some(settings.max_ttl.map_or(profile.max_ttl, |max| max.min(profile.max_ttl)))
        };
        self.check_names(&settings, &names)?;
        check_life(certificate, max_ttl)
    }

    /// Where the profile wants names to be proven, only ACME orders with proofs give certificates for them.
    fn check_proofs(
        &self,
        id: &CertificateId,
        certificate: &SignedCertificate,
        order: Option<&AcmeId>,
    ) -> Result<(), Rejection> {
        let names = parse_names(&certificate.names)?;
        if certificate.profile.is_empty()
            || names.iter().all(|name| matches!(name, SubjectName::Uri(_)))
        {
            return Ok(());
        }
        let profile = self.profile(&resource(id.ca.profile_resource(&certificate.profile))?)?;
        let order = order.and_then(|order| self.cas().acme().order(order));
        let is_proven = order
            .is_some_and(|order| order.authorizations.iter().all(|one| one.challenge.is_some()));
        if profile.challenges.is_empty() || is_proven {
            return Ok(());
        }
        let profile = &certificate.profile;
        Err(Rejection::Invalid(reason::needs_acme(profile)))
    }

    /// Checks that a key belongs to nobody else.
    fn check_key(
        &self,
        id: &CertificateId,
        host: &RoleId,
        issuance: &Issuance,
    ) -> Result<(), Rejection> {
        let account = &id.ca.account;
        let known = || self.cas().certificates_with_key(account, issuance.key);
        let is_stolen = |found: &IssuedCertificate| {
            found.revocation.is_some_and(|revocation| revocation.reason == KEY_COMPROMISE)
        };
        if known().any(is_stolen) {
            let text = reason::key_compromised();
            return Err(Rejection::Invalid(text));
        }
        let is_used = known().any(|found| found.requested_by.as_ref() != Some(host));
        if is_used || self.cas().acme().has_key(account, issuance.key) {
            let text = reason::key_in_use();
            return Err(Rejection::Invalid(text));
        }
        Ok(())
    }

    fn check_names(&self, settings: &CaSettings, names: &[SubjectName]) -> Result<(), Rejection> {
        if names.is_empty() {
            return Err(Rejection::Invalid(reason::no_names()));
        }
        let refused = names.iter().find(|name| {
            !name.is_valid() || !settings.allows(name) || is_reserved(self.state, name)
        });
        match refused {
            None => Ok(()),
            Some(name) if is_reserved(self.state, name) => {
                Err(Rejection::Invalid(reason::name_reserved(name.value())))
            }
            Some(name) => Err(Rejection::Invalid(reason::name_not_allowed_by_ca(name.value()))),
        }
    }

    fn ca_settings(&self, ca: &CaId) -> Result<CaSettings, Rejection> {
        let webservice = resource(ca.resource())?;
        let settings = CaSettings::read(self.state, ca);
        settings.ok_or(Rejection::NotFound { resource: webservice })?.map_err(Rejection::Invalid)
    }

    fn profile(&self, webservice: &ResourceId) -> Result<Profile, Rejection> {
        if self.state.resource(webservice).is_none() {
            return Err(Rejection::NotFound { resource: webservice.clone() });
        }
        Profile::read(self.state, webservice).map_err(Rejection::Invalid)
    }

    fn issued(
        &self,
        id: &CertificateId,
        certificate: &SignedCertificate,
        issuance: &Issuance,
        host: Option<&RoleId>,
    ) -> Events {
        if issuance.protocol != Protocol::Shown {
            self.check_signed(id, certificate)?;
        }
        single(CaEvent::Certificate(CertificateEvent::Issued {
            id: id.clone(),
            certificate: IssuedCertificate {
                generation: certificate.signed_by.0,
                profile: certificate.profile.clone(),
                requested_by: host.cloned(),
                names: certificate.names.clone(),
                not_before: certificate.not_before,
                not_after: certificate.not_after,
                // The entry's index is set when the event is applied.
                issued: LogIndex(0),
                revocation: None,
            },
            issuance: *issuance,
            der: certificate.der.clone(),
        }))
    }

    /// Completes an ACME order with the certificate that it was made for.
    fn complete_order(
        &self,
        id: &AcmeId,
        nonce: Nonce,
        host: &RoleId,
        certificate_id: &CertificateId,
        certificate: &SignedCertificate,
    ) -> Events {
        let order = self.cas().acme().order(id);
        if order.is_some_and(|order| order.certificate.is_some()) {
            return Err(Rejection::Exists { what: COMPLETED.to_owned(), id: id.id.clone() });
        }
        let order = order.filter(|order| {
            order.host == *host
                && order.ca == certificate_id.ca
                && order.profile == certificate.profile
                && order.status(self.at) == OrderStatus::Ready
        });
        let Some(order) = order else { return Err(outdated(0)) };
        let owner = AcmeId { account: id.account.clone(), id: order.owner.clone() };
        if self.cas().acme().account(&owner).is_none_or(|account| account.is_deactivated) {
            return Err(Rejection::Unauthenticated);
        }
        let ordered = order.identifiers.iter().filter_map(|one| Some(one.name()?.to_string()));
        let mut ordered: Vec<String> = ordered.collect();
        let mut names = certificate.names.clone();
        ordered.sort_unstable();
        names.sort_unstable();
        if ordered != names {
            return invalid(reason::names_differ_from_order());
        }
        let spent = self.spend(&id.account, nonce)?;
        let order = AcmeOrder { certificate: Some(certificate_id.serial), ..order.clone() };
        let set = AcmeEvent::OrderSet { id: id.clone(), order };
        Ok(vec![spent, Event::ServiceCa(Box::new(CaEvent::Acme(set)))])
    }

    /// A policy may declare certificates if it, or one above it by its id, has the right: an owner
    /// could be anybody.
    fn check_declared(
        &self,
        policy: &ResourceId,
        id: &CertificateId,
        certificate: &SignedCertificate,
        usage: CertificateUsage,
    ) -> Result<(), Rejection> {
        let of_profile = resource(id.ca.profile_resource(&certificate.profile))?;
        let profile = self.profile(&of_profile)?;
        if declaring_policy(self.state, policy, &of_profile).is_none() {
            return Err(Rejection::Forbidden {
                role: policy.clone(),
                privilege: "issue".to_owned(),
                resource: of_profile,
            });
        }
        let names = parse_names(&certificate.names)?;
        if let Some(refused) = names.iter().find(|name| !profile.covers(name, None)) {
            return Err(not_allowed(refused, &certificate.profile));
        }
        if profile.usage != CertificateUsage::Both && profile.usage != usage {
            return Err(Rejection::Invalid(reason::usage_not_allowed(&certificate.profile)));
        }
        let settings = self.ca_settings(&id.ca)?;
        self.check_names(&settings, &names)?;
        let max_ttl = settings.max_ttl.map_or(profile.max_ttl, |max| max.min(profile.max_ttl));
        check_life(certificate, Some(max_ttl))
    }

    /// Writes all variables of a declaration with the same version number, which none of them has yet.
    /// No number is skipped, so a variable that is behind gets the value more than once.
    fn write_values(
        &self,
        policy: &ResourceId,
        values: &[DeclaredValue],
        events: &mut Vec<Event>,
    ) -> Result<u32, Rejection> {
        let newest = |variable: &ResourceId| {
            let secret = self.state.secret(variable)?;
            secret.versions.last_key_value().map(|(version, _)| version.0)
        };
        let prefix = format!("{}/", policy.identifier());
        for DeclaredValue { variable, .. } in values {
            let is_own = variable.kind() == ResourceKind::Variable
                && variable.account() == policy.account()
                && variable.identifier().starts_with(&prefix);
            if !is_own || self.state.resource(variable).is_none() {
                return Err(Rejection::NotFound { resource: variable.clone() });
            }
        }
        let newest_of = |value: &DeclaredValue| newest(&value.variable).unwrap_or_default();
        let version = values.iter().map(newest_of).max().unwrap_or_default().saturating_add(1);
        for value in values {
            let first = newest_of(value) + 1;
            if version - first > VERSIONS_APART_MAX {
                return Err(Rejection::Invalid(reason::versions_too_far_apart(
                    &value.variable,
                    VERSIONS_APART_MAX,
                )));
            }
            events.extend((first..=version).map(|version| Event::SecretVersionAdded {
                resource: value.variable.clone(),
                version: Version(version),
                fingerprint: Fingerprint(value.fingerprint),
                value: Some(value.value.clone()),
            }));
        }
        Ok(version)
    }

    /// With new roots, the certificate and its key are copied. One may have been destroyed since it was read.
    fn is_copy_of_destroyed(&self, value: &DeclaredValue) -> bool {
        let secret = self.state.secret(&value.variable);
        let has = |wanted| {
            secret
                .is_some_and(|secret| secret.versions.values().any(|one| one.fingerprint == wanted))
        };
        !value.variable.identifier().ends_with("/ca.crt")
            && has(Fingerprint::DESTROYED)
            && !has(Fingerprint(value.fingerprint))
    }

    fn declared(
        &self,
        material: &DeclaredMaterial,
        id: CertificateId,
        generation: u32,
        version: u32,
    ) -> DeclaredCertificate {
        DeclaredCertificate {
            id,
            generation,
            settings: material.settings,
            roots: material.roots,
            version,
            renew_at: material.renew_at,
            written_at: self.at,
            // The entry's index is set when the event is applied.
            written: LogIndex(0),
        }
    }

    fn renew(&self, policy: &ResourceId) -> Events {
        let found = self.cas().declaration(policy);
        let Some(declaration) = found.filter(|found| found.current.is_some()) else {
            return Err(Rejection::NotFound { resource: policy.clone() });
        };
        let mut declaration = declaration.clone();
        if let Some(current) = &mut declaration.current {
            let profile = self.cas().certificate(&current.id).map(|found| found.profile.clone());
            self.authorize_profile("update", &current.id.ca, &profile.unwrap_or_default())?;
            current.renew_at = self.at;
        }
        Ok(vec![declaration_set(policy, Some(declaration))])
    }
}

fn parse_names(names: &[String]) -> Result<Vec<SubjectName>, Rejection> {
    let parsed = names.iter().map(|text| {
        SubjectName::parse(text).ok_or_else(|| Rejection::Invalid(reason::invalid_name(text)))
    });
    parsed.collect()
}

fn not_allowed(name: &SubjectName, profile: &str) -> Rejection {
    let name = name.value();
    Rejection::Invalid(reason::name_not_allowed_by_profile(name, profile))
}

fn check_life(certificate: &SignedCertificate, max: Option<Duration>) -> Result<(), Rejection> {
    let life = certificate.not_after.0.saturating_sub(certificate.not_before.0);
    let max = max.map_or(i64::MAX, |max| {
        i64::try_from(max.saturating_add(BACKDATING_MAX).as_millis()).unwrap_or(i64::MAX)
    });
    if life <= max { Ok(()) } else { Err(outdated(0)) }
}

fn declaration_set(policy: &ResourceId, declaration: Option<Declaration>) -> Event {
    let event = CertificateEvent::DeclarationSet { policy: policy.clone(), declaration };
    Event::ServiceCa(Box::new(CaEvent::Certificate(event)))
}

fn jwt_key_set(id: &JwtKeyId, key: Option<&JwtKey>) -> Events {
    let event = CertificateEvent::JwtKeySet { id: id.clone(), key: key.cloned() };
    single(CaEvent::Certificate(event))
}
