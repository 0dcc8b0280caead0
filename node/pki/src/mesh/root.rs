//! The roots of the service mesh whose keys are in the state: generated ones, and those that operators provide.

use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::pki::port::CaError;
use conclave_common::clock::format_time;
use conclave_domain::model::pki::names::SubjectName;
use conclave_domain::model::pki::records::Serial;
use conclave_domain::rules::pki::policy::profile::{CertificateUsage, KeyType};
use conclave_domain::types::time::Timestamp;
use conclave_x509::{Certificate, Name, Path, PrivateKey, Purpose, Template, file, to_pem};

use super::settings::{BUILT_IN, CaSettings};
use crate::error::{failed, refused_setting};
use crate::generation::{NewGeneration, backdating, random, random_name};

/// Creates a self-signed root.
pub(super) fn generate(
    trust_domain: &str,
    settings: &CaSettings,
    key: Arc<PrivateKey>,
    now: Timestamp,
) -> Result<NewGeneration, CaError> {
    let not_before = now.before(backdating(settings.root_ttl).min(Duration::from_mins(1)));
    let template = Template {
        serial: short_serial()?,
        subject: Name::with_common_name(&root_name("consul", trust_domain)?),
        names: &[SubjectName::Uri(format!("spiffe://{trust_domain}"))],
        public_key: key.public_key(),
        not_before,
        not_after: not_before.after(settings.root_ttl),
        purpose: Purpose::Ca { path_length: None, domains: &[], crl_url: None },
    };
    let pem = template.self_sign(&key).map_err(failed)?.to_pem();
    Ok(NewGeneration::of_root(BUILT_IN, pem, key))
}

/// The common name of a new root, in Consul's format.
pub(super) fn root_name(provider: &str, trust_domain: &str) -> Result<String, CaError> {
    let cluster = trust_domain.get(..8).unwrap_or(trust_domain);
    Ok(format!("pri-{}.{provider}.ca.{cluster}.consul", random_name()?))
}

/// Clients show the serial numbers of roots as JSON numbers, which are exact up to 53 bits.
fn short_serial() -> Result<Serial, CaError> {
    let mut bytes = random::<7>()?;
    bytes[0] = bytes[0] & 0x0f | 0x01;
    Serial::from_bytes(&bytes).ok_or_else(|| failed("a serial number is too long"))
}

/// Reads the setting `PrivateKey`.
pub(super) fn read_key(text: &str) -> Result<Arc<PrivateKey>, CaError> {
    let key = file::private_key(text.as_bytes());
    let key =
        key.map_err(|error| refused_setting(format!("PrivateKey cannot be used: {error}")))?;
    if key.key_type() == KeyType::Ed25519 {
        return Err(refused_setting("PrivateKey is of an unsupported type; use an EC or RSA key"));
    }
    Ok(Arc::new(key))
}

/// Validates a root that an operator provides, followed by its own chain if it has one.
pub(super) fn import(
    chain: &[Certificate],
    key: Arc<PrivateKey>,
    trust_domain: &str,
    settings: &CaSettings,
    now: Timestamp,
) -> Result<NewGeneration, CaError> {
    let root = chain.iter().find(|one| one.public_key == *key.public_key());
    let root = root.ok_or_else(|| refused_setting("PrivateKey does not match RootCert"))?;
    check_names(root, trust_domain).map_err(refused_setting)?;
    if !settings.accepts_legacy_root {
        check_extensions(root).map_err(refused_setting)?;
    }
    let path = Path::find(root, chain, now, settings.accepts_legacy_root).and_then(|path| {
        path.check_uses_all(chain)?;
        path.check_name(&SubjectName::Uri(format!("spiffe://{trust_domain}")))?;
        path.check_usage(CertificateUsage::Both)?;
        Ok(path)
    });
    let path =
        path.map_err(|error| refused_setting(format!("RootCert cannot be used: {error}")))?;
    if now.after(settings.leaf_ttl) > path.not_after() {
        let expiry = format_time(path.not_after());
        return Err(refused_setting(format!(
            "RootCert expires on {expiry}, sooner than LeafCertTTL; use a newer one"
        )));
    }
    Ok(NewGeneration::of_root(BUILT_IN, to_pem(path.certificates()), key))
}

fn check_names(root: &Certificate, trust_domain: &str) -> Result<(), String> {
    let wanted = format!("spiffe://{trust_domain}");
    if root.subject.is_empty() {
        return Err("RootCert has no subject".to_owned());
    }
    match root.alternative_names.uris().collect::<Vec<_>>().as_slice() {
        [uri] if uri.eq_ignore_ascii_case(&wanted) => Ok(()),
        [] => Err(format!("RootCert has no URI; its only URI must be {wanted}")),
        [uri] => Err(format!("RootCert has the URI {uri}; expected {wanted}")),
        more => Err(format!("RootCert has {} URIs; its only URI must be {wanted}", more.len())),
    }
}

/// The SPIFFE standard requires both extensions, although path validation accepts a CA without a key usage.
fn check_extensions(root: &Certificate) -> Result<(), String> {
    let missing = if !root.is_ca {
        "basicConstraints with CA:TRUE"
    } else if root.signs_certificates != Some(true) {
        "keyUsage with keyCertSign"
    } else {
        return Ok(());
    };
    Err(format!("RootCert lacks {missing}; add that extension, or set AcceptLegacyRoot"))
}
