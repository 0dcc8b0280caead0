//! The certificate of a service whose key the cluster keeps: what it is, and when a new one is due.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use conclave_api_core::ports::{Secret, View};
use conclave_api_core::wire::time::whole_seconds;
use conclave_api_types::field::SecretText;
use conclave_domain::model::pki::records::{
    CaGeneration, CertificateId, GenerationId, GenerationStatus, IssuedCertificate, Leaf, LeafId,
};
use conclave_domain::types::time::Timestamp;
use conclave_x509::pem;
use schemars::JsonSchema;
use serde::Serialize;

use super::roots::{chain_after_leaf, serial_text};
use super::spiffe::service_id;

/// All certificates of a CA are replaced within this time after its root changed…
const ROTATION_WINDOW: Duration = Duration::from_secs(30);
/// …or in a longer one, in which this many are each second.
const ROTATED_PER_SECOND: u64 = 25;

/// A service certificate and its private key, in Consul's format.
#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
#[schemars(rename = "ConnectLeaf")]
pub(crate) struct LeafDocument {
    serial_number: String,
    #[serde(rename = "CertPEM")]
    certificate_pem: String,
    #[serde(rename = "PrivateKeyPEM")]
    private_key_pem: SecretText,
    service: String,
    #[serde(rename = "ServiceURI")]
    service_uri: String,
    valid_after: String,
    valid_before: String,
    create_index: u64,
    modify_index: u64,
}

/// The current certificate of a service, and what determines when the next one is due.
pub(crate) struct CurrentLeaf {
    pub(crate) leaf: Leaf,
    certificate: IssuedCertificate,
    /// The generation that signed it, while it is trusted.
    generation: Option<CaGeneration>,
    /// Since when another generation or intermediate signs.
    replaced_since: Option<Timestamp>,
    /// Number of such certificates.
    count: u64,
}

impl CurrentLeaf {
    /// The certificate in a view.
    pub(crate) fn find(view: &View<'_>, id: &LeafId) -> Option<Self> {
        let cas = view.state.service_cas();
        let leaf = cas.leaf(id)?.clone();
        let certificate_id = CertificateId { ca: id.ca.clone(), serial: leaf.serial };
        let certificate = cas.certificate(&certificate_id)?.clone();
        let generation =
            cas.generation(&GenerationId { ca: id.ca.clone(), number: leaf.signed_by.0 });
        let active = cas.active_generation(&id.ca);
        let replaced_since = active
            .filter(|(number, active)| (*number, active.revision) != leaf.signed_by)
            .map(|(_, active)| match generation.map(|one| one.status) {
                // The root may have changed again since.
                Some(GenerationStatus::Retired { since }) => since,
                _ => active.signs_since,
            });
        let count = cas.leaf_count(&id.ca) as u64;
        Some(Self { leaf, certificate, generation: generation.cloned(), replaced_since, count })
    }

    /// Whether it can still be used.
    pub(crate) fn is_valid(&self, now: Timestamp) -> bool {
        now < self.certificate.not_after
            && !self.certificate.not_before.is_postdated(now)
            && self.generation.is_some()
            && self.certificate.revocation.is_none()
    }

    /// When a client that fetches it shall get a new one.
    pub(crate) fn due_at_fetch(&self) -> Timestamp {
        if self.replaced_since.is_some() { Timestamp(i64::MIN) } else { self.leaf.renew_at }
    }

    /// When a client that waits shall get a new one: after a change of the root, each service has its
    /// own moment.
    pub(crate) fn due_while_waiting(&self, service: &str) -> Timestamp {
        let Some(since) = self.replaced_since else { return self.leaf.renew_at };
        let window = ROTATION_WINDOW.as_secs().max(self.count / ROTATED_PER_SECOND) * 1000;
        let mut hasher = DefaultHasher::new();
        (service, self.leaf.serial).hash(&mut hasher);
        let place = i64::try_from(hasher.finish() % window).unwrap_or_default();
        Timestamp(since.0.saturating_add(place)).min(self.leaf.renew_at)
    }

    /// The document with the key of this certificate.
    pub(crate) fn document(
        &self,
        view: &View<'_>,
        key: &Secret,
        id: &LeafId,
        datacenter: &str,
        now: Timestamp,
    ) -> Result<LeafDocument, String> {
        let certificate_id = CertificateId { ca: id.ca.clone(), serial: self.leaf.serial };
        let der = view.certificate_der(&certificate_id).map_err(|error| error.to_string())?;
        let der = der.ok_or("the service certificate was not found on disk")?;
        let generation =
            self.generation.as_ref().ok_or("the certificate's root CA is no longer trusted")?;
        let key = std::str::from_utf8(key.expose_secret()).map_err(|error| error.to_string())?;
        let ca = view.state.service_cas().ca(&id.ca).ok_or("the CA is missing")?;
        Ok(LeafDocument {
            serial_number: serial_text(&self.leaf.serial),
            certificate_pem: pem::encode("CERTIFICATE", &der)
                + &chain_after_leaf(&self.leaf.intermediate_pem, &generation.material, now),
            private_key_pem: key.to_owned().into(),
            service: id.profile.clone(),
            service_uri: service_id(&ca.trust_domain, datacenter, &id.profile),
            valid_after: whole_seconds(self.certificate.not_before),
            valid_before: whole_seconds(self.certificate.not_after),
            create_index: self.leaf.modified.0,
            modify_index: self.leaf.modified.0,
        })
    }
}
