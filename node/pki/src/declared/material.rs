//! Creates the keys and certificates of declared CAs and of their roots.

use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::pki::crls;
use conclave_api_core::pki::port::CaError;
use conclave_domain::access::rbac::is_allowed;
use conclave_domain::model::pki::command::CaCommand;
use conclave_domain::model::pki::records::{CaId, CertificateId, GenerationId};
use conclave_domain::rules::pki::policy::profile::KeyType;
use conclave_domain::state::State;
use conclave_domain::types::id::ResourceId;
use conclave_domain::types::text;
use conclave_domain::types::time::Timestamp;
use conclave_storage::seal::Secret;
use conclave_x509::file::{self, Contents};
use conclave_x509::{
    Certificate, Name, Path, PrivateKey, Purpose, ReadError, Template, new_serial, to_pem,
};

use super::spec::{CaSpec, KeyVariables};
use crate::authority::{Authority, Backend};
use crate::cluster::{cipher_of, submit};
use crate::error::failed;
use crate::generation::{NewGeneration, cross_sign, generate_key, random_name};
use crate::issuing::record_of;
use crate::port::Node;

const ROOT_LIFETIME: Duration = Duration::from_hours(24 * 365 * 20);
/// The shortest lifetime of a CA below a root.
const CA_LIFETIME_MIN: Duration = Duration::from_hours(24 * 365 * 2);
/// A CA is valid this many times longer than its certificates.
const CA_LIFETIME_FACTOR: u32 = 4;
/// The clocks of clients may be behind.
const BACKDATING: Duration = Duration::from_hours(1);

/// The provider of a generation whose root the cluster has generated.
pub const BY_CLUSTER: &str = "cluster";
const BY_VARIABLES: &str = "variables";
/// The provider of a generation that an external CA has signed.
pub const BY_OUTSIDE: &str = "outside";

/// When the certificate of a CA that is created now expires, unless its root expires earlier.
pub(crate) fn ca_expiry(spec: &CaSpec, now: Timestamp) -> Timestamp {
    now.after(spec.life_max.saturating_mul(CA_LIFETIME_FACTOR).max(CA_LIFETIME_MIN))
}

/// A new shared or own root, which the present one cross-signs.
pub(super) async fn new_root(node: &Node, root: &CaId) -> Result<NewGeneration, CaError> {
    let (key, now) = (generate_key(KeyType::EcP384).await?, node.now());
    let of = root.owner().map_or_else(|| short(root.account.as_str()), |ca| short(&ca.name));
    let template = Template {
        serial: new_serial(now).map_err(failed)?,
        subject: Name::with_common_name(&format!("Conclave root of {of} {}", random_name()?)),
        names: &[],
        public_key: key.public_key(),
        not_before: now.before(BACKDATING),
        not_after: now.before(BACKDATING).after(ROOT_LIFETIME),
        purpose: Purpose::Ca { path_length: None, domains: &[], crl_url: None },
    };
    let certificate = template.self_sign(&key).map_err(failed)?;
    let mut new = NewGeneration::of_root(BY_CLUSTER, certificate.to_pem(), key);
    let version = node.state().current();
    let state = version.view().state;
    if let Some((number, present)) = state.service_cas().active_generation(root) {
        let id = GenerationId { ca: root.clone(), number };
        let crl_url =
            crls::public_url_of_root(state, root).map(|url| crls::url(&url, root, number));
        new.cross_certificates.push(cross_sign(
            node,
            (&id, &present.material),
            &certificate,
            ROOT_LIFETIME,
            crl_url.as_deref(),
        )?);
        new.check_cross_signatures(state, root, now)?;
    }
    Ok(new)
}

/// A new key for a CA, with a certificate that `root` signs and records.
pub(super) async fn new_ca(
    node: &Node,
    ca: &CaId,
    spec: &CaSpec,
    (root, authority): (&CaId, &Authority),
) -> Result<NewGeneration, CaError> {
    let Backend::Key(issuer) = &authority.backend else {
        return Err(failed("the root has no key"));
    };
    let (key, now) = (generate_key(spec.settings.key).await?, node.now());
    let name = format!("{} of {} {}", short(&ca.name), short(ca.account.as_str()), random_name()?);
    let serial = new_serial(now).map_err(failed)?;
    let public_url = spec.settings.public_url.as_deref();
    let crl_url = public_url.map(|url| crls::url(url, root, authority.number));
    let template = Template {
        serial,
        subject: Name::with_common_name(&name),
        names: &[],
        public_key: key.public_key(),
        not_before: now.before(BACKDATING),
        not_after: ca_expiry(spec, now),
        purpose: Purpose::Ca {
            path_length: Some(0),
            domains: &spec.settings.names,
            crl_url: crl_url.as_deref(),
        },
    };
    let signed = issuer.issue(template, authority.validation_time(now)).map_err(failed)?;
    let certificate =
        record_of(&signed, (authority.number, authority.generation.revision), &ca.name);
    let id = CertificateId { ca: root.clone(), serial };
    submit(node, None, CaCommand::Issue { id, certificate, kept_key: None }).await?;
    let material = &authority.generation.material;
    Ok(NewGeneration {
        provider: BY_CLUSTER,
        root_pem: material.root_pem.clone(),
        intermediate_pem: signed.to_pem(),
        cross_certificates: material.cross_certificates.clone(),
        key: Some(key),
    })
}

/// The key and the chain that are stored in variables.
pub(super) fn from_variables(
    node: &Node,
    ca: &CaId,
    variables: &KeyVariables,
) -> Result<NewGeneration, CaError> {
    let read = |id: &ResourceId| read_variable(node, ca, id);
    let (key, chain) = (read(&variables.key)?, read(&variables.chain)?);
    let password = variables.password.as_ref().map(read).transpose()?;
    let password = password.as_ref().and_then(|password| text::setting(password.expose_secret()));
    let key = Contents::read(key.expose_secret())
        .and_then(|file| file.private_key(password.as_deref().map(String::as_str)));
    let key = key.map_err(|error| {
        let id = &variables.key;
        failed(if error == ReadError::Encrypted {
            format!(
                "{id} is encrypted: set ca/private-key-password to the variable that contains \
                 its password"
            )
        } else {
            format!("{id} cannot be used: {error}")
        })
    })?;
    let chain = file::certificates(chain.expose_secret()).map_err(|error| error.to_string());
    let new = chain.and_then(|chain| from_chain(BY_VARIABLES, &chain, key, node.now()));
    new.map_err(|reason| failed(format!("{} cannot be used: {reason}", variables.chain)))
}

/// Validates a chain that an operator provides, in any order, for a CA's key.
pub(super) fn from_chain(
    provider: &'static str,
    chain: &[Certificate],
    key: PrivateKey,
    now: Timestamp,
) -> Result<NewGeneration, String> {
    if key.key_type() == KeyType::Ed25519 {
        return Err(
            "most clients do not support a CA with an Ed25519 key; use an EC or RSA key".to_owned()
        );
    }
    let ca = chain.iter().find(|one| one.public_key == *key.public_key());
    let ca = ca.ok_or("none of its certificates matches the CA's key")?;
    let path = Path::find(ca, chain, now, false)
        .and_then(|path| path.check_uses_all(chain).map(|()| path));
    let path = path.map_err(|error| error.to_string())?;
    let root = NewGeneration::of_root(provider, path.root().to_pem(), Arc::new(key));
    Ok(NewGeneration { intermediate_pem: to_pem(path.intermediates()), ..root })
}

/// Whether a CA may have its key in a variable. The policy that was loaded with the CA decides, because an
/// annotation can name anything, and an owner can be anyone.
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

fn read_variable(node: &Node, ca: &CaId, id: &ResourceId) -> Result<Secret, CaError> {
    let sealed = node.state().read(|view| {
        if !may_use(view.state, ca, id) {
            return Err(failed(format!(
                "the policy that declares the CA {ca} cannot read {id}: grant the policy the \
                 execute privilege on that variable"
            )));
        }
        view.current_value(id).map_err(failed)
    })?;
    let sealed = sealed
        .ok_or_else(|| failed(format!("{id} has no value: set one with `conclave secret set`")))?;
    cipher_of(node)?.open(id, &sealed).map_err(failed)
}

/// The start of a name, since common names are short.
fn short(name: &str) -> String {
    name.chars().take(20).collect()
}
