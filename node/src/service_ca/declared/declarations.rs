//! Certificates that policies declare: what they say, and how the leader gives it to them. Key,
//! certificate and roots are written in one entry, with the same version number.

use std::net::IpAddr;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use conclave_api::audit::{Outcome, Record, Severity, with_audit};
use conclave_api::certificates::port::{IssueOrder, KeySource};
use conclave_api::connect::port::CaError;
use conclave_domain::command::{Actor, Command};
use conclave_domain::duration;
use conclave_domain::id::{ResourceId, ResourceKind};
use conclave_domain::service_ca::certificate_command::{
    CertificateCommand, DeclaredMaterial, DeclaredValue,
};
use conclave_domain::service_ca::command::CaCommand;
use conclave_domain::service_ca::issuance::{DeclaredCertificate, Protocol};
use conclave_domain::service_ca::names::SubjectName;
use conclave_domain::service_ca::profile::{CertificateUsage, KeyType, Profile, ROOT};
use conclave_domain::service_ca::records::CaId;
use conclave_domain::service_ca::trust::trusted_roots;
use conclave_domain::state::{CERTIFICATE_ANNOTATION, State};
use conclave_domain::time::Timestamp;
use conclave_storage::View;
use conclave_storage::seal::{Secret, Vault};
use rcgen::KeyPair;

use super::context::DeclaredContext;
use super::generation::generate_key;
use super::service::{DeclaredCas, Signed, clock, sign};
use crate::propose::{ProposalFailure, propose_at};
use crate::running_node::RunningNode;
use crate::service_ca::context::vault_of;
use crate::service_ca::root::{certificate_pem, pem_text};
use crate::service_ca::signer::failed;

/// The variables of a declaration, below its policy.
const CERTIFICATE: &str = "tls.crt";
const KEY: &str = "tls.key";
const ROOTS: &str = "ca.crt";

/// What a policy says about its certificate.
#[derive(Debug)]
struct DeclaredSpec {
    ca: CaId,
    profile: String,
    usage: CertificateUsage,
    names: Vec<SubjectName>,
    key: KeyType,
    life: Duration,
    renew: Duration,
    /// A digest of all of that.
    settings: [u8; 16],
}

/// What is due for a declaration.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum DeclarationStep {
    Issue,
    WriteRoots,
}

fn short_digest(text: &str) -> [u8; 16] {
    let mut short = [0; 16];
    short.copy_from_slice(&digest(&SHA256, text.as_bytes()).as_ref()[..16]);
    short
}

fn variable(policy: &ResourceId, name: &str) -> Result<ResourceId, CaError> {
    let id = format!("{}/{name}", policy.identifier());
    ResourceId::new(policy.account().clone(), ResourceKind::Variable, &id).map_err(failed)
}

impl DeclaredSpec {
    fn read(state: &State, policy: &ResourceId) -> Result<Self, String> {
        let text = |name: &str| {
            let found = state.annotation(policy, name).map(|found| found.value.trim());
            found.filter(|value| !value.is_empty())
        };
        let wrong = |name: &str, remedy: &str| {
            format!("the annotation {name} is {:?}: {remedy}", text(name).unwrap_or_default())
        };
        let which = text(CERTIFICATE_ANNOTATION).unwrap_or_default();
        let (ca, profile) = which.rsplit_once('/').ok_or_else(|| {
            wrong(CERTIFICATE_ANNOTATION, "write CA/PROFILE, such as internal/web")
        })?;
        let ca = CaId { account: policy.account().clone(), name: ca.to_owned() };
        let webservice = ca.profile_resource(profile).map_err(|error| error.to_string())?;
        if state.resource(&webservice).is_none() {
            return Err(format!(
                "there is no profile {which}: declare the webservice {webservice}"
            ));
        }
        let annotations = state.annotations(&webservice);
        let found = Profile::parse(annotations.map(|(name, one)| (name, one.value.as_str())))?;
        let names = text("certificate/names").unwrap_or_default();
        let names: Vec<SubjectName> = names
            .split([' ', ',', '\n', '\t'])
            .filter(|word| !word.is_empty())
            .map(|word| match word.parse::<IpAddr>() {
                Ok(address) => SubjectName::Address(address),
                Err(_) if word.contains("://") => SubjectName::Uri(word.to_owned()),
                Err(_) => SubjectName::Dns(word.to_ascii_lowercase()),
            })
            .collect();
        if names.is_empty() {
            return Err(wrong("certificate/names", "write the names, separated by spaces"));
        }
        let usage = match text("certificate/usage") {
            None => found.usage,
            Some("server") => CertificateUsage::Server,
            Some("client") => CertificateUsage::Client,
            Some("both") => CertificateUsage::Both,
            Some(_) => return Err(wrong("certificate/usage", "write server, client or both")),
        };
        let duration = |name: &str| match text(name) {
            None => Ok(None),
            Some(value) => duration::parse(value)
                .filter(|parsed| !parsed.is_zero())
                .map(Some)
                .ok_or_else(|| wrong(name, "write a duration such as P90D")),
        };
        let life = duration("certificate/life")?.unwrap_or(found.ttl).min(found.max_ttl);
        let renew = duration("certificate/renew")?.unwrap_or(life / 3);
        if renew >= life {
            return Err(wrong("certificate/renew", "write less than certificate/life"));
        }
        let key = found.keys.first().copied().unwrap_or(KeyType::EcP256);
        let all = format!("{which} {usage:?} {names:?} {key} {life:?} {renew:?}");
        Ok(Self {
            ca,
            profile: profile.to_owned(),
            usage,
            names,
            key,
            life,
            renew,
            settings: short_digest(&all),
        })
    }
}

/// What is due for a declaration, if its policy can be read. `generation` is the active one of its CA.
fn due(
    view: &View<'_>,
    policy: &ResourceId,
    spec: &DeclaredSpec,
    current: &DeclaredCertificate,
    now: Timestamp,
) -> Option<DeclarationStep> {
    let cas = view.state.service_cas();
    let active = cas.active_generation(&spec.ca).map(|(number, _)| number);
    let is_revoked = cas.certificate(&current.id).is_none_or(|found| found.revocation.is_some());
    let newest = |name: &str| {
        let secret = view.state.secret(&variable(policy, name).ok()?)?;
        secret.versions.last_key_value().map(|(version, _)| version.0)
    };
    let is_changed = [CERTIFICATE, KEY].iter().any(|name| newest(name) != Some(current.version));
    if current.settings != spec.settings
        || current.id.ca != spec.ca
        || now >= current.renew_at
        || active != Some(current.generation)
        || is_revoked
        || is_changed
    {
        return Some(DeclarationStep::Issue);
    }
    let roots = short_digest(&trusted_roots(view.state, &spec.ca).concat());
    let has_roots = variable(policy, ROOTS).is_ok_and(|id| view.state.resource(&id).is_some());
    let is_missing = has_roots && newest(ROOTS) != Some(current.version);
    (current.roots != roots || is_missing).then_some(DeclarationStep::WriteRoots)
}

impl DeclaredCas {
    /// Does what is due for a declaration. Returns what was done.
    ///
    /// # Errors
    /// Why the certificate cannot be issued.
    pub(crate) async fn look_after(
        &self,
        policy: &ResourceId,
    ) -> Result<Option<DeclarationStep>, CaError> {
        let node = self.node()?;
        let now = clock(&node);
        let read = node.core.state.read(|view| {
            let spec = DeclaredSpec::read(view.state, policy)?;
            let declaration = view.state.service_cas().declaration(policy);
            let current = declaration.and_then(|one| one.current.clone());
            let has_failed = declaration.is_some_and(|one| one.failure.is_some());
            let step = match &current {
                Some(current) if !has_failed => due(view, policy, &spec, current, now),
                _ => Some(DeclarationStep::Issue),
            };
            Ok((spec, current, step))
        });
        let (spec, current, step) = read.map_err(|error: String| failed(error))?;
        let Some(step) = step else { return Ok(None) };
        let context = self.working_context(&node, &spec.ca).await?;
        let with_certificate = current.as_ref().filter(|_| step == DeclarationStep::WriteRoots);
        let command = if let Some(current) = with_certificate {
            write_roots(&node, policy, &spec, current)?
        } else {
            let key = generate_key(spec.key).await?;
            issue_declared(&node, &context, policy, &spec, current.as_ref(), &key)?
        };
        submit_audited(&node, policy, command).await?;
        Ok(Some(step))
    }
}

fn issue_declared(
    node: &RunningNode,
    context: &DeclaredContext,
    policy: &ResourceId,
    spec: &DeclaredSpec,
    current: Option<&DeclaredCertificate>,
    key: &KeyPair,
) -> Result<CertificateCommand, CaError> {
    let common_name = spec.names.iter().find_map(|name| match name {
        SubjectName::Dns(dns) if dns.len() <= 64 => Some(dns.clone()),
        SubjectName::Uri(_) | SubjectName::Dns(_) | SubjectName::Address(_) => None,
    });
    let order = IssueOrder {
        ca: spec.ca.clone(),
        protocol: Protocol::Policy,
        profile: spec.profile.clone(),
        common_name,
        names: spec.names.clone(),
        usage: Some(spec.usage),
        key: KeySource::New(spec.key),
        life: spec.life,
        replaces: current.map(|current| current.id.serial),
        order: None,
    };
    let Signed { id, certificate, issuance, private_key } = sign(node, context, &order, Some(key))?;
    let private_key = private_key.ok_or_else(|| failed("no key was made"))?;
    let material = &context.material;
    let now = clock(node);
    let crosses = material.cross_certificates.iter().filter(|cross| now < cross.not_after);
    let crosses: String = crosses.map(|cross| cross.pem.as_str()).collect();
    let chain = [certificate_pem(&certificate.der), material.intermediate_pem.clone(), crosses];
    let roots = node.core.state.read(|view| trusted_roots(view.state, &spec.ca)).concat();
    let vault = vault_of(node)?;
    let key = pem_text("PRIVATE KEY", &private_key);
    let values = [(CERTIFICATE, chain.concat().into_bytes()), (KEY, key.as_bytes().to_vec())];
    let mut values: Vec<DeclaredValue> = values
        .into_iter()
        .map(|(name, value)| seal(&vault, variable(policy, name)?, value))
        .collect::<Result<_, CaError>>()?;
    values.extend(seal_roots(node, &vault, policy, &roots)?);
    // Certificates that are cut short by their CA are renewed in the same part of their life.
    let life = certificate.not_after.0 - now.0;
    let share =
        spec.renew.as_millis() * u128::from(life.unsigned_abs()) / spec.life.as_millis().max(1);
    let renew = i64::try_from(share).unwrap_or(life);
    let renew_at = Timestamp(certificate.not_after.0 - renew);
    let (settings, roots) = (spec.settings, short_digest(&roots));
    Ok(CertificateCommand::IssueDeclared {
        policy: policy.clone(),
        id,
        certificate,
        issuance,
        usage: spec.usage,
        material: DeclaredMaterial { values, settings, roots, renew_at },
    })
}

fn seal(vault: &Vault, variable: ResourceId, value: Vec<u8>) -> Result<DeclaredValue, CaError> {
    let secret = Secret::new(value);
    let value = vault.seal(&variable, &secret).map_err(failed)?;
    let fingerprint = vault.fingerprint(&variable, &secret).0;
    Ok(DeclaredValue { variable, value, fingerprint })
}

/// The variable with the roots, which a policy may omit.
fn seal_roots(
    node: &RunningNode,
    vault: &Vault,
    policy: &ResourceId,
    roots: &str,
) -> Result<Option<DeclaredValue>, CaError> {
    let id = variable(policy, ROOTS)?;
    let is_there = node.core.state.read(|view| view.state.resource(&id).is_some());
    if !is_there {
        return Ok(None);
    }
    seal(vault, id, roots.as_bytes().to_vec()).map(Some)
}

/// The same certificate and key as the next version, beside other roots.
fn write_roots(
    node: &RunningNode,
    policy: &ResourceId,
    spec: &DeclaredSpec,
    current: &DeclaredCertificate,
) -> Result<CertificateCommand, CaError> {
    let mut values = Vec::new();
    for name in [CERTIFICATE, KEY] {
        let id = variable(policy, name)?;
        let found = node.core.state.read(|view| {
            let newest = view.state.secret(&id).and_then(|secret| secret.versions.last_key_value());
            let Some((version, record)) = newest else { return Ok(None) };
            let value = view.secret_value(&id, *version)?;
            Ok::<_, conclave_storage::StorageError>(value.map(|value| (value, record.fingerprint)))
        });
        let (value, fingerprint) =
            found.map_err(failed)?.ok_or_else(|| failed(format!("{id} has no value")))?;
        values.push(DeclaredValue { variable: id, value, fingerprint: fingerprint.0 });
    }
    let roots = node.core.state.read(|view| trusted_roots(view.state, &spec.ca)).concat();
    values.extend(seal_roots(node, &*vault_of(node)?, policy, &roots)?);
    Ok(CertificateCommand::WriteRoots {
        policy: policy.clone(),
        serial: current.id.serial,
        material: DeclaredMaterial {
            values,
            settings: current.settings,
            roots: short_digest(&roots),
            renew_at: current.renew_at,
        },
    })
}

async fn submit_audited(
    node: &RunningNode,
    policy: &ResourceId,
    command: CertificateCommand,
) -> Result<(), CaError> {
    let did = if let CertificateCommand::IssueDeclared { id, .. } = &command {
        format!("issued {} for", id.serial)
    } else {
        "changed the roots of".to_owned()
    };
    let record = Record {
        at: clock(node),
        request_id: String::new(),
        message_id: "certificate",
        operation: "issue".into(),
        outcome: Outcome::Success,
        severity: Severity::Info,
        user: None,
        authenticator: None,
        service: None,
        subject: vec![("resource".into(), policy.to_string())],
        client_ip: String::new(),
        policy: None,
        message: format!("conclave {did} {policy}"),
    };
    let command = Command::ServiceCa(CaCommand::Certificate(Box::new(command)));
    let (state, records) = (&node.core.state, [record]);
    let (command, is_recorded) = with_audit(state, node.identity.node_id, &records, command);
    match propose_at(&node.core.raft, state, Actor::Node, String::new(), command).await {
        Ok(_) => {}
        Err(ProposalFailure::Rejected(rejection)) => return Err(CaError::Rejected(rejection)),
        Err(ProposalFailure::Failed(failure)) => return Err(CaError::Unavailable(failure.message)),
    }
    if !is_recorded && let Err(error) = node.spool.append(&records).await {
        tracing::error!(%error, %policy, "certificate.audit");
    }
    Ok(())
}

/// The roots of an account that wait until everybody trusts them, and whether all declared certificates
/// have them beside theirs. Returns the number of the generation and the entry that members must have.
pub(crate) fn published_root(state: &State, root: &CaId) -> Option<(u32, Option<u64>)> {
    use conclave_domain::service_ca::records::GenerationStatus;
    debug_assert_eq!(root.name, ROOT);
    let cas = state.service_cas();
    let mut generations = cas.generations(root);
    let (number, generation) =
        generations.find(|(_, one)| one.status == GenerationStatus::Published)?;
    let mut written = generation.created.0;
    for (policy, declaration) in cas.declarations() {
        // One that cannot be written does not stop the others.
        let current = declaration.current.as_ref().filter(|_| declaration.failure.is_none());
        let Some(current) = current.filter(|_| policy.account() == &root.account) else { continue };
        let roots = trusted_roots(state, &current.id.ca);
        if roots.contains(&generation.material.root_pem) {
            if current.roots != short_digest(&roots.concat()) {
                return Some((number, None));
            }
            written = written.max(current.written.0);
        }
    }
    Some((number, Some(written)))
}
