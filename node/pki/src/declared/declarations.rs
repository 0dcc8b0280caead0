//! Certificates that policies declare: what they say, and how the leader gives it to them. Key,
//! certificate and roots are written in one entry, with the same version number.

use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use conclave_api_core::pki::port::{CaError, IssueOrder, KeySource, Lifetime};
use conclave_domain::model::annotation;
use conclave_domain::model::outcome::reason::{self, Reason};
use conclave_domain::model::pki::certificate_command::{
    CertificateCommand, DeclaredMaterial, DeclaredValue,
};
use conclave_domain::model::pki::issuance::{DeclaredCertificate, Issuance, Protocol};
use conclave_domain::model::pki::names::SubjectName;
use conclave_domain::model::pki::records::{CaId, GenerationStatus, Serial};
use conclave_domain::rules::pki::policy::annotations::{Annotations, invalid};
use conclave_domain::rules::pki::policy::profile::{
    COMMON_NAME_CHARS_MAX, CertificateUsage, KeyType, Profile,
};
use conclave_domain::rules::pki::policy::trust::trusted_roots;
use conclave_domain::state::{CERTIFICATE_ANNOTATION, State};
use conclave_domain::types::id::{ResourceId, ResourceKind};
use conclave_domain::types::time::Timestamp;
use conclave_storage::View;
use conclave_storage::seal::{Cipher, Secret};

use super::keys::DeclaredCas;
use crate::authority::Authority;
use crate::cluster::{Action, cipher_of, of_declared, submit_audited};
use crate::error::failed;
use crate::generation::generate_key;
use crate::issuing::{Signed, Signing, Terms, issuance_of};
use crate::port::Node;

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
enum DeclarationStep {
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
        let annotations = Annotations::of(state, policy);
        let wrong = |name: &str, remedy: &str| {
            invalid(name, annotations.text(name).unwrap_or_default(), Reason::from_text(remedy))
                .to_string()
        };
        let which = annotations.text(CERTIFICATE_ANNOTATION).unwrap_or_default();
        let (ca, profile) = which.rsplit_once('/').ok_or_else(|| {
            wrong(CERTIFICATE_ANNOTATION, "specify CA/PROFILE, such as internal/web")
        })?;
        let ca = CaId { account: policy.account().clone(), name: ca.to_owned() };
        let webservice = ca.profile_resource(profile).map_err(|error| error.to_string())?;
        if state.resource(&webservice).is_none() {
            return Err(format!(
                "the profile {which} does not exist: declare the webservice {webservice}"
            ));
        }
        let found = Profile::read(state, &webservice)?;
        let as_name = |word: &str| {
            if word.contains("://") {
                SubjectName::Uri(word.to_owned())
            } else {
                SubjectName::host(word)
            }
        };
        let names: Vec<SubjectName> =
            annotations.words(annotation::CERTIFICATE_NAMES).map(as_name).collect();
        if names.is_empty() {
            return Err(wrong(
                annotation::CERTIFICATE_NAMES,
                "specify one or more names, separated by spaces",
            ));
        }
        let usage = annotations.choice(
            annotation::CERTIFICATE_USAGE,
            reason::specify_usage,
            CertificateUsage::parse,
        )?;
        let usage = usage.unwrap_or(found.usage);
        // `certificate/ttl` may have been stored with any value while it had no effect.
        let life = annotations
            .duration(annotation::CERTIFICATE_LIFE)?
            .or_else(|| annotations.duration(annotation::CERTIFICATE_TTL).ok().flatten());
        let life = life.unwrap_or(found.ttl).min(found.max_ttl);
        let renew = annotations.duration(annotation::CERTIFICATE_RENEW)?.unwrap_or(life / 3);
        if renew >= life {
            return Err(wrong(
                annotation::CERTIFICATE_RENEW,
                "specify a duration shorter than certificate/ttl",
            ));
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
            // A certificate is used for at least a tenth of its lifetime.
            renew: renew.min(life * 9 / 10),
            settings: short_digest(&all),
        })
    }

    /// Applies the maximum TTL of the CA. The digest stays, so a new maximum does not replace valid certificates.
    fn capped_at(self, max_ttl: Option<Duration>) -> Self {
        let life = max_ttl.map_or(self.life, |max| max.min(self.life));
        Self { life, renew: self.renew.mul_f64(life.div_duration_f64(self.life)), ..self }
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
        let (version, record) = secret.versions.last_key_value()?;
        record.has_value().then_some(version.0)
    };
    let is_changed = [CERTIFICATE, KEY].iter().any(|name| newest(name) != Some(current.version));
    if current.settings != spec.settings
        || current.id.ca != spec.ca
        || now >= current.renew_at
        || current.written_at.is_postdated(now)
        || active != Some(current.generation)
        || is_revoked
        || is_changed
    {
        return Some(DeclarationStep::Issue);
    }
    let roots = short_digest(&trusted_roots(view.state, &spec.ca, now).concat());
    let has_roots = variable(policy, ROOTS).is_ok_and(|id| view.state.resource(&id).is_some());
    let is_missing = has_roots && newest(ROOTS) != Some(current.version);
    (current.roots != roots || is_missing).then_some(DeclarationStep::WriteRoots)
}

impl DeclaredCas {
    /// Issues the certificate that a policy declares, or updates its roots, if that is due.
    pub(crate) async fn maintain_declaration(
        &self,
        node: &Node,
        policy: &ResourceId,
    ) -> Result<(), CaError> {
        let now = node.now();
        let read = node.state().read(|view| {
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
        let Some(step) = step else { return Ok(()) };
        let settings = self.prepare_to_issue(node, &spec.ca).await?;
        let (command, did) = if let Some(current) =
            current.as_ref().filter(|_| step == DeclarationStep::WriteRoots)
        {
            (write_roots(node, policy, &spec, current)?, "changed the roots of".to_owned())
        } else {
            let authority = self.authorities.get(node, &spec.ca, now)?;
            let terms = Terms::Declared { public_url: settings.public_url.as_deref() };
            let spec = spec.capped_at(settings.max_ttl);
            let (command, serial) =
                issue(node, (&authority, terms), policy, &spec, current.as_ref()).await?;
            (command, format!("issued {serial} for"))
        };
        let message = format!("conclave {did} {policy}");
        let action =
            Action { operation: "issue", subject: ("resource", policy.to_string()), message };
        submit_audited(node, of_declared(command), action).await
    }
}

async fn issue(
    node: &Node,
    (authority, terms): (&Authority, Terms<'_>),
    policy: &ResourceId,
    spec: &DeclaredSpec,
    current: Option<&DeclaredCertificate>,
) -> Result<(CertificateCommand, Serial), CaError> {
    let common_name = spec.names.iter().find_map(|name| match name {
        SubjectName::Dns(dns) if dns.len() <= COMMON_NAME_CHARS_MAX => Some(dns.clone()),
        SubjectName::Uri(_) | SubjectName::Dns(_) | SubjectName::Address(_) => None,
    });
    let order = IssueOrder {
        ca: spec.ca.clone(),
        protocol: Some(Protocol::Policy),
        profile: spec.profile.clone(),
        common_name,
        names: spec.names.clone(),
        subject_only_name: None,
        usage: Some(spec.usage),
        key: KeySource::New(spec.key),
        lifetime: Lifetime::For(spec.life),
        replaces: current.map(|current| current.id.serial),
        order: None,
    };
    let key = generate_key(spec.key).await?;
    let signing = Signing { node, authority, terms, order: &order, new_key: Some(&key) };
    let Signed { id, certificate, record } = signing.sign().await?;
    let (material, now, cipher) = (&authority.generation.material, node.now(), cipher_of(node)?);
    let chain = certificate.to_pem()
        + &material.intermediate_pem
        + &material.cross_pems(now).collect::<String>();
    let roots = node.state().read(|view| trusted_roots(view.state, &spec.ca, now)).concat();
    let mut values = vec![
        seal(&cipher, variable(policy, CERTIFICATE)?, chain.into_bytes())?,
        seal(&cipher, variable(policy, KEY)?, key.to_pem().as_bytes().to_vec())?,
    ];
    values.extend(seal_roots(node, &cipher, policy, &roots)?);
    // A certificate that its CA cuts short is renewed after the same share of its lifetime.
    let renew = certificate.not_after.since(now).mul_f64(spec.renew.div_duration_f64(spec.life));
    let renew_at = certificate.not_after.before(renew);
    let serial = id.serial;
    let command = CertificateCommand::IssueDeclared {
        policy: policy.clone(),
        id,
        certificate: record,
        issuance: Issuance {
            replaces: order.replaces,
            ..issuance_of(&certificate, Protocol::Policy)
        },
        usage: spec.usage,
        material: DeclaredMaterial {
            values,
            settings: spec.settings,
            roots: short_digest(&roots),
            renew_at,
        },
    };
    Ok((command, serial))
}

fn seal(cipher: &Cipher, variable: ResourceId, value: Vec<u8>) -> Result<DeclaredValue, CaError> {
    let secret = Secret::new(value);
    let value = cipher.seal(&variable, &secret).map_err(failed)?;
    let fingerprint = cipher.fingerprint(&variable, &secret).0;
    Ok(DeclaredValue { variable, value, fingerprint })
}

/// The variable with the roots, which a policy may omit.
fn seal_roots(
    node: &Node,
    cipher: &Cipher,
    policy: &ResourceId,
    roots: &str,
) -> Result<Option<DeclaredValue>, CaError> {
    let id = variable(policy, ROOTS)?;
    let is_there = node.state().read(|view| view.state.resource(&id).is_some());
    if !is_there {
        return Ok(None);
    }
    seal(cipher, id, roots.as_bytes().to_vec()).map(Some)
}

/// The same certificate and key as the next version, beside other roots.
fn write_roots(
    node: &Node,
    policy: &ResourceId,
    spec: &DeclaredSpec,
    current: &DeclaredCertificate,
) -> Result<CertificateCommand, CaError> {
    let mut values = Vec::new();
    for name in [CERTIFICATE, KEY] {
        let id = variable(policy, name)?;
        let found = node.state().read(|view| {
            let newest = view.state.secret(&id).and_then(|secret| secret.versions.last_key_value());
            let Some((_, record)) = newest else { return Ok(None) };
            let value = view.current_value(&id)?;
            Ok::<_, conclave_storage::StorageError>(value.map(|value| (value, record.fingerprint)))
        });
        let (value, fingerprint) =
            found.map_err(failed)?.ok_or_else(|| failed(format!("{id} has no value")))?;
        values.push(DeclaredValue { variable: id, value, fingerprint: fingerprint.0 });
    }
    let roots = node.state().read(|view| trusted_roots(view.state, &spec.ca, node.now())).concat();
    values.extend(seal_roots(node, &*cipher_of(node)?, policy, &roots)?);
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

/// The roots of an account that wait until everybody trusts them, and whether all declared certificates
/// have them beside theirs. Returns the number of the generation and the entry that members must have.
pub(crate) fn published_root(
    state: &State,
    root: &CaId,
    now: Timestamp,
) -> Option<(u32, Option<u64>)> {
    let cas = state.service_cas();
    let mut generations = cas.generations(root);
    let (number, generation) =
        generations.find(|(_, one)| one.status == GenerationStatus::Published)?;
    let mut written = generation.created.0;
    for (policy, declaration) in cas.declarations() {
        // One that cannot be written does not stop the others.
        let current = declaration.current.as_ref().filter(|_| declaration.failure.is_none());
        let Some(current) = current.filter(|_| policy.account() == &root.account) else { continue };
        let roots = trusted_roots(state, &current.id.ca, now);
        if roots.contains(&generation.material.root_pem) {
            if current.roots != short_digest(&roots.concat()) {
                return Some((number, None));
            }
            written = written.max(current.written.0);
        }
    }
    Some((number, Some(written)))
}
