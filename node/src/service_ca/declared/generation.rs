//! Makes the keys and certificates of CAs that policy declares, and of the root above them.

use std::time::Duration;

use conclave_api::connect::port::{CaCaller, CaError};
use conclave_domain::id::ResourceId;
use conclave_domain::rbac::is_allowed;
use conclave_domain::records::Sealed;
use conclave_domain::service_ca::command::CaCommand;
use conclave_domain::service_ca::issuance::SignedCertificate;
use conclave_domain::service_ca::profile::KeyType;
use conclave_domain::service_ca::records::{
    CaConfig, CaId, CertificateId, CrossCertificate, GenerationId, SigningMaterial,
};
use conclave_domain::service_ca::trust::root_of;
use conclave_domain::state::State;
use conclave_domain::time::{LogIndex, Timestamp};
use conclave_storage::seal::{Secret, Vault};
use pkcs8::EncryptedPrivateKeyInfoRef;
use rcgen::{
    KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384, PKCS_RSA_SHA256, PublicKeyData as _,
    RsaKeySize,
};
use tokio::sync::Semaphore;
use x509_parser::certificate::X509Certificate;
use x509_parser::pem::Pem;
use zeroize::Zeroizing;

use super::spec::{CaSpec, KeyVariables};
use crate::running_node::RunningNode;
use crate::service_ca::context::{open_signer, vault_of};
use crate::service_ca::root::{certificate_pem, pem_text, random_name, read_key};
use crate::service_ca::service::{submit, wait_applied};
use crate::service_ca::signer::{CaOrder, after, derived_key_id, failed, random_serial};
use crate::service_ca::x509::{CertificateBody, Extension, common_name};

/// Lets a published root sign.
pub(crate) async fn activate_root(
    node: &RunningNode,
    root: &CaId,
    number: u32,
) -> Result<(), CaError> {
    let index = activate(node, root, number, (BY_CLUSTER, "{}")).await?;
    wait_applied(node, index).await
}

/// Validity of roots.
const ROOT_LIFE: Duration = Duration::from_hours(24 * 365 * 20);
/// Shortest validity of the CAs below them.
const CA_LIFE_MIN: Duration = Duration::from_hours(24 * 365 * 2);
/// CAs are valid so many times longer than their certificates.
const CA_LIVES: u32 = 4;
/// Clocks of clients may be behind.
const BACKDATING_MS: i64 = 3_600_000;
/// Most certificates in a chain.
const CHAIN_MAX: usize = 10;

/// Who has made a generation.
pub(super) const BY_CLUSTER: &str = "cluster";
pub(super) const BY_VARIABLES: &str = "variables";
pub(super) const BY_OUTSIDE: &str = "outside";

/// Makes a private key. RSA keys take a second, so one at a time is made on a thread of its own.
pub(super) async fn generate_key(kind: KeyType) -> Result<KeyPair, CaError> {
    static TURN: Semaphore = Semaphore::const_new(1);
    if !matches!(kind, KeyType::Rsa(_)) {
        return generate_key_here(kind);
    }
    let _turn = TURN.acquire().await.map_err(failed)?;
    tokio::task::spawn_blocking(move || generate_key_here(kind)).await.map_err(failed)?
}

/// When the certificate of a CA ends that is made now, unless its root ends before.
pub(crate) fn ca_end(spec: &CaSpec, now: Timestamp) -> Timestamp {
    whole_seconds(after(now, spec.life_max.saturating_mul(CA_LIVES).max(CA_LIFE_MIN)))
}

fn generate_key_here(kind: KeyType) -> Result<KeyPair, CaError> {
    match kind {
        KeyType::EcP256 => KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256),
        KeyType::EcP384 => KeyPair::generate_for(&PKCS_ECDSA_P384_SHA384),
        KeyType::Ed25519 => KeyPair::generate_for(&rcgen::PKCS_ED25519),
        KeyType::Rsa(bits) => {
            let size = match bits {
                ..3072 => RsaKeySize::_2048,
                3072..4096 => RsaKeySize::_3072,
                _ => RsaKeySize::_4096,
            };
            KeyPair::generate_rsa_for(&PKCS_RSA_SHA256, size)
        }
    }
    .map_err(failed)
}

/// A new generation before its key is sealed.
pub(super) struct NewGeneration {
    pub(super) provider: &'static str,
    pub(super) root_pem: String,
    pub(super) intermediate_pem: String,
    pub(super) cross_certificates: Vec<CrossCertificate>,
    pub(super) key_pem: Zeroizing<String>,
    pub(super) not_after: Timestamp,
}

/// Publishes a new generation, which does not sign yet. Returns its number and the entry's index.
pub(super) async fn publish(
    node: &RunningNode,
    caller: Option<&CaCaller>,
    ca: &CaId,
    new: NewGeneration,
) -> Result<(u32, u64), CaError> {
    let newest = node.core.state.read(|view| {
        let generations = view.state.service_cas().generations(ca);
        generations.map(|(number, _)| number).last().unwrap_or_default()
    });
    let number = newest + 1;
    Ok((number, publish_as(node, caller, GenerationId { ca: ca.clone(), number }, new).await?))
}

/// The same with a given number, which the log refuses unless it is the next one.
pub(super) async fn publish_as(
    node: &RunningNode,
    caller: Option<&CaCaller>,
    id: GenerationId,
    new: NewGeneration,
) -> Result<u64, CaError> {
    let key = Secret::new(new.key_pem.as_bytes().to_vec());
    let material = SigningMaterial {
        provider: new.provider.to_owned(),
        root_pem: new.root_pem,
        intermediate_pem: new.intermediate_pem,
        cross_certificates: new.cross_certificates,
        key: vault_of(node)?.seal_labelled(&id.key_label(), &key).map_err(failed)?,
        not_after: new.not_after,
    };
    submit(node, caller, CaCommand::PublishGeneration { id, material }).await
}

/// Signs with a published generation from now on. `text` is what it was made for.
pub(super) async fn activate(
    node: &RunningNode,
    ca: &CaId,
    number: u32,
    (provider, text): (&str, &str),
) -> Result<u64, CaError> {
    let based_on = node
        .core
        .state
        .read(|view| view.state.service_cas().ca(ca).map_or(LogIndex(0), |ca| ca.modified));
    let config = CaConfig {
        provider: provider.to_owned(),
        settings: text.to_owned(),
        sealed_settings: Sealed(Vec::new()),
        provider_state: String::new(),
        force_without_cross_signing: false,
    };
    let command = CaCommand::Configure {
        ca: ca.clone(),
        trust_domain: String::new(),
        config,
        based_on,
        activate: Some(number),
    };
    submit(node, None, command).await
}

/// A new root for the CAs of an account, signed also by the present one.
pub(super) fn new_root(
    node: &RunningNode,
    root: &CaId,
    now: Timestamp,
) -> Result<NewGeneration, CaError> {
    let key = generate_key_here(KeyType::EcP384)?;
    let public_key = key.subject_public_key_info();
    let id = derived_key_id(&public_key);
    let name = format!("Conclave root of {} {}", short(root.account.as_str()), random_name()?);
    let subject = common_name(&name);
    let extensions = [
        Extension::basic_constraints(true, None),
        Extension::ca_key_usage(),
        Extension::subject_key_id(&id),
    ];
    let not_before = whole_seconds(Timestamp(now.0 - BACKDATING_MS));
    let not_after = after(not_before, ROOT_LIFE);
    let body = CertificateBody {
        serial: random_serial()?,
        issuer: &subject,
        subject: &subject,
        not_before,
        not_after,
        public_key: &public_key,
        extensions: &extensions,
    };
    let root_pem = certificate_pem(&body.sign(&key)?);
    let vault = vault_of(node)?;
    let present = node.core.state.read(|view| {
        let active = view.state.service_cas().active_generation(root);
        active.map(|(number, one)| (number, one.material.clone()))
    });
    let mut cross_certificates = Vec::new();
    if let Some((number, material)) = present {
        let id = GenerationId { ca: root.clone(), number };
        let signer = open_signer(&vault, &id, &material)?;
        let (der, not_after) = signer.cross_sign(&root_pem, ROOT_LIFE, now)?;
        cross_certificates.push(CrossCertificate { pem: certificate_pem(&der), not_after });
    }
    let key_pem = Zeroizing::new(key.serialize_pem());
    Ok(NewGeneration {
        provider: BY_CLUSTER,
        root_pem,
        intermediate_pem: String::new(),
        cross_certificates,
        key_pem,
        not_after,
    })
}

/// A new key for a CA, whose certificate the active root signs and records.
pub(super) async fn new_ca(
    node: &RunningNode,
    ca: &CaId,
    spec: &CaSpec,
    now: Timestamp,
) -> Result<NewGeneration, CaError> {
    let root = root_of(ca);
    let found = node.core.state.read(|view| {
        let active = view.state.service_cas().active_generation(&root);
        active.map(|(number, one)| (number, one.revision, one.material.clone()))
    });
    let (number, revision, material) = found.ok_or_else(|| failed("the account has no root"))?;
    let id = GenerationId { ca: root.clone(), number };
    let signer = open_signer(&*vault_of(node)?, &id, &material)?;
    let key = generate_key(spec.settings.key).await?;
    let name = format!("{} of {} {}", short(&ca.name), short(ca.account.as_str()), random_name()?);
    let not_before = whole_seconds(Timestamp(now.0 - BACKDATING_MS));
    let not_after = ca_end(spec, now).min(signer.not_after);
    let order = CaOrder {
        common_name: &name,
        public_key: &key.subject_public_key_info(),
        domains: &spec.settings.names,
        not_before,
        not_after,
    };
    let (serial, der) = signer.sign_ca(&order)?;
    let intermediate_pem = certificate_pem(&der);
    let command = CaCommand::Issue {
        id: CertificateId { ca: root, serial },
        certificate: SignedCertificate {
            signed_by: (number, revision),
            profile: ca.name.clone(),
            names: Vec::new(),
            not_before,
            not_after,
            der,
        },
        kept_key: None,
    };
    submit(node, None, command).await?;
    Ok(NewGeneration {
        provider: BY_CLUSTER,
        root_pem: material.root_pem,
        intermediate_pem,
        cross_certificates: material.cross_certificates,
        key_pem: Zeroizing::new(key.serialize_pem()),
        not_after,
    })
}

/// The key and the chain that variables have.
pub(super) fn from_variables(
    node: &RunningNode,
    ca: &CaId,
    variables: &KeyVariables,
    now: Timestamp,
) -> Result<NewGeneration, CaError> {
    let vault = vault_of(node)?;
    let text = |id: &ResourceId| {
        if !node.core.state.read(|view| may_use(view.state, ca, id)) {
            return Err(failed(format!(
                "the policy that declares the CA {ca} may not use {id}: permit it to execute that"
            )));
        }
        read_variable(node, &vault, id)
    };
    let (key, chain) = (text(&variables.key)?, text(&variables.chain)?);
    let password = variables.password.as_ref().map(text).transpose()?;
    let key = decrypt(&key, password.as_deref().map(String::as_str), &variables.key)?;
    let key = read_key(&key).map_err(|error| {
        failed(error.to_string().replace("PrivateKey", &variables.key.to_string()))
    })?;
    let chain = check_chain(&chain, &key, now)
        .map_err(|reason| failed(format!("{}: {reason}", variables.chain)))?;
    Ok(NewGeneration {
        provider: BY_VARIABLES,
        key_pem: Zeroizing::new(key.serialize_pem()),
        ..chain
    })
}

/// Whether a CA may have its key in a variable. What counts is the policy that was loaded with the CA,
/// since an annotation can name anything, and an owner can be anybody.
fn may_use(state: &State, ca: &CaId, variable: &ResourceId) -> bool {
    let Ok(webservice) = ca.resource() else { return false };
    let policy_of = |id: &ResourceId| state.resource(id).map(|resource| resource.policy.clone());
    let (Some(own), Some(other)) = (policy_of(&webservice), policy_of(variable)) else {
        return true;
    };
    own == other
        || own.is_some_and(|own| {
            own.identifier() == "root" || is_allowed(state, &own, "execute", variable)
        })
}

fn read_variable(
    node: &RunningNode,
    vault: &Vault,
    id: &ResourceId,
) -> Result<Zeroizing<String>, CaError> {
    let sealed = node.core.state.read(|view| {
        let newest = view.state.secret(id).and_then(|secret| secret.versions.last_key_value());
        newest.map(|(version, _)| view.secret_value(id, *version)).transpose()
    });
    let sealed = sealed.map_err(failed)?.flatten();
    let sealed = sealed.ok_or_else(|| failed(format!("{id} has no value: set it")))?;
    let value = vault.open(id, &sealed).map_err(failed)?;
    let text = std::str::from_utf8(value.expose_secret());
    text.map(|text| Zeroizing::new(text.to_owned())).map_err(|_| failed(format!("{id} is no text")))
}

/// A key as PEM without a password.
fn decrypt(
    pem: &str,
    password: Option<&str>,
    variable: &ResourceId,
) -> Result<Zeroizing<String>, CaError> {
    let is_old = pem.contains("Proc-Type: 4,ENCRYPTED");
    if is_old {
        return Err(failed(format!(
            "{variable} is encrypted in an old form: convert it with `openssl pkcs8 -topk8`"
        )));
    }
    let block = Pem::iter_from_buffer(pem.as_bytes()).find_map(Result::ok);
    let Some(block) = block.filter(|block| block.label == "ENCRYPTED PRIVATE KEY") else {
        return Ok(Zeroizing::new(pem.to_owned()));
    };
    let Some(password) = password else {
        return Err(failed(format!(
            "{variable} is encrypted: name the variable with its password in ca/private-key-password"
        )));
    };
    let key = EncryptedPrivateKeyInfoRef::try_from(block.contents.as_slice()).map_err(failed)?;
    let key = key.decrypt(password.trim_end_matches(['\r', '\n'])).map_err(|_| {
        failed(format!("the password of {variable} is wrong, or its encryption is not supported"))
    })?;
    Ok(pem_text("PRIVATE KEY", key.as_bytes()))
}

/// Checks a chain that an operator brings: the CA with the key first, then who signed it.
pub(super) fn check_chain(
    text: &str,
    key: &KeyPair,
    now: Timestamp,
) -> Result<NewGeneration, String> {
    let blocks: Vec<Pem> = Pem::iter_from_buffer(text.as_bytes()).filter_map(Result::ok).collect();
    if blocks.is_empty() || blocks.len() > CHAIN_MAX {
        return Err(format!("it has {} certificates; write 1 to {CHAIN_MAX} as PEM", blocks.len()));
    }
    let chain: Result<Vec<X509Certificate<'_>>, _> = blocks.iter().map(Pem::parse_x509).collect();
    let chain = chain.map_err(|error| format!("it cannot be read: {error}"))?;
    let first = &chain[0];
    if first.public_key().raw != key.subject_public_key_info() {
        return Err("its first certificate is not that of the key".to_owned());
    }
    if !first.is_ca() {
        return Err("its first certificate is no CA: it lacks CA:TRUE".to_owned());
    }
    for pair in chain.windows(2) {
        if pair[0].verify_signature(Some(pair[1].public_key())).is_err() {
            return Err(format!("{} is not signed by {}", pair[0].subject(), pair[1].subject()));
        }
    }
    if let Some(ended) =
        chain.iter().find(|one| one.validity().not_after.timestamp() <= now.seconds())
    {
        return Err(format!("{} has expired", ended.subject()));
    }
    let mut certificates: Vec<String> =
        blocks.iter().map(|block| certificate_pem(&block.contents)).collect();
    let root_pem = certificates.pop().unwrap_or_default();
    let end = chain.iter().map(|one| one.validity().not_after.timestamp()).min();
    Ok(NewGeneration {
        provider: BY_OUTSIDE,
        root_pem,
        intermediate_pem: certificates.concat(),
        cross_certificates: Vec::new(),
        key_pem: Zeroizing::default(),
        not_after: Timestamp(end.unwrap_or_default() * 1000),
    })
}

/// Certificates have whole seconds.
pub(super) fn whole_seconds(at: Timestamp) -> Timestamp {
    Timestamp(at.seconds() * 1000)
}

/// The start of a name, since common names are short.
fn short(name: &str) -> String {
    name.chars().take(20).collect()
}
