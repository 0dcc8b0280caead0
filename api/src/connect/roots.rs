//! The roots of a service CA as clients know them, read from the certificates.

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use conclave_api_core::wire::time::whole_seconds;
use conclave_domain::model::pki::records::{
    CaGeneration, CaId, GenerationStatus, Serial, ServiceCa, SigningMaterial,
};
use conclave_domain::rules::pki::policy::profile::KeyType;
use conclave_domain::state::State;
use conclave_domain::types::time::Timestamp;
use conclave_x509::file::stored_certificates;
use conclave_x509::to_pem;
use schemars::JsonSchema;
use serde::Serialize;

/// The trusted root certificates.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
#[schemars(rename = "ConnectRoots")]
pub(crate) struct RootsDocument {
    #[serde(rename = "ActiveRootID")]
    pub(crate) active_root_id: String,
    pub(crate) trust_domain: String,
    pub(crate) roots: Vec<RootDocument>,
    /// The index of the last change.
    #[serde(skip)]
    pub(crate) index: u64,
}

/// A root certificate.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
#[schemars(rename = "ConnectRoot")]
pub(crate) struct RootDocument {
    #[serde(rename = "ID")]
    pub(crate) id: String,
    name: String,
    serial_number: u64,
    #[serde(rename = "SigningKeyID")]
    signing_key_id: String,
    external_trust_domain: String,
    not_before: String,
    not_after: String,
    pub(crate) root_cert: String,
    pub(crate) intermediate_certs: Option<Vec<String>>,
    active: bool,
    private_key_type: &'static str,
    private_key_bits: u16,
    create_index: u64,
    modify_index: u64,
}

/// The index at which clients that wait for roots are woken.
pub(crate) fn roots_index(ca: &ServiceCa) -> u64 {
    ca.generations_modified.max(ca.modified).0
}

/// The roots of a CA; `None` before it exists.
pub(crate) fn roots_document(
    state: &State,
    id: &CaId,
    now: Timestamp,
) -> Result<Option<RootsDocument>, String> {
    let Some(ca) = state.service_cas().ca(id) else { return Ok(None) };
    let mut roots: Vec<RootDocument> = Vec::new();
    // A root that was active before and is again has two generations; the active one counts.
    let mut generations: Vec<_> = state.service_cas().generations(id).collect();
    generations.sort_by_key(|(number, one)| {
        (one.status != GenerationStatus::Active, std::cmp::Reverse(*number))
    });
    for (_, generation) in generations {
        let root = root_document(ca, generation, now)?;
        if roots.iter().all(|known| known.id != root.id) {
            roots.push(root);
        }
    }
    let active = roots.iter().find(|root| root.active).map(|root| root.id.clone());
    roots.sort_by(|one, other| one.id.cmp(&other.id));
    Ok(Some(RootsDocument {
        active_root_id: active.unwrap_or_default(),
        trust_domain: ca.trust_domain.clone(),
        roots,
        index: roots_index(ca),
    }))
}

fn root_document(
    ca: &ServiceCa,
    generation: &CaGeneration,
    now: Timestamp,
) -> Result<RootDocument, String> {
    let material = &generation.material;
    let (bundle, intermediate) =
        (stored_certificates(&material.root_pem), stored_certificates(&material.intermediate_pem));
    let root = bundle.first().ok_or("cannot parse a root certificate")?;
    let (kind, bits) = match root.public_key.key_type() {
        Some(KeyType::EcP256) => ("ec", 256),
        Some(KeyType::EcP384) => ("ec", 384),
        Some(KeyType::EcP521) => ("ec", 521),
        Some(KeyType::Rsa(bits)) => ("rsa", bits),
        Some(KeyType::Ed25519) | None => ("", 0),
    };
    // In the order that clients expect: the certificate that signs is the last one.
    let mut intermediates: Vec<String> = material.cross_pems(now).map(str::to_owned).collect();
    if !material.intermediate_pem.is_empty() {
        intermediates.push(material.intermediate_pem.clone());
    }
    let provider = provider_name(&material.provider);
    let domain = &ca.trust_domain;
    Ok(RootDocument {
        id: colon_hex(digest(&SHA1_FOR_LEGACY_USE_ONLY, root.der()).as_ref()),
        name: format!("{provider} CA Primary Cert"),
        serial_number: low_bits(&root.raw_serial),
        signing_key_id: colon_hex(&intermediate.first().unwrap_or(root).key_id()),
        external_trust_domain: domain.strip_suffix(".consul").unwrap_or(domain).to_owned(),
        not_before: whole_seconds(root.not_before),
        not_after: whole_seconds(root.not_after),
        root_cert: to_pem(&bundle),
        intermediate_certs: (!intermediates.is_empty()).then_some(intermediates),
        active: generation.status == GenerationStatus::Active,
        private_key_type: kind,
        private_key_bits: bits,
        create_index: generation.created.0,
        modify_index: ca.generations_modified.0,
    })
}

fn provider_name(provider: &str) -> String {
    match provider {
        "consul" => "Consul".to_owned(),
        "vault" => "Vault".to_owned(),
        other => other.to_owned(),
    }
}

/// What follows a leaf: the intermediate that signed it, then what leads to older roots.
pub(crate) fn chain_after_leaf(
    intermediate_pem: &str,
    material: &SigningMaterial,
    now: Timestamp,
) -> String {
    let cross: String = material.cross_pems(now).collect();
    format!("{intermediate_pem}{cross}")
}

/// The last 64 bits of a serial number, which is all that clients have room for.
fn low_bits(serial: &[u8]) -> u64 {
    serial.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// A serial number as text.
pub(crate) fn serial_text(serial: &Serial) -> String {
    serial.to_string()
}

/// Hex pairs separated by colons.
pub(crate) fn colon_hex(bytes: &[u8]) -> String {
    let pairs: Vec<String> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    pairs.join(":")
}
