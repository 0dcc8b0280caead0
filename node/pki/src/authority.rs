//! The active generation of a CA, with its chain validated and its key decrypted.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use conclave_api_core::pki::chain::revoked_generations;
use conclave_api_core::pki::port::CaError;
use conclave_api_core::timeline;
use conclave_common::clock::format_time;
use conclave_domain::model::pki::records::{CaGeneration, CaId, GenerationId, SigningMaterial};
use conclave_domain::model::site::Promotion;
use conclave_domain::types::time::{LogIndex, Timestamp};
use conclave_x509::file::stored_certificates;
use conclave_x509::{Certificate, Issuer, Path, Signer};

use super::cluster::open_key;
use super::error::failed;
use crate::port::Node;

/// Most CAs whose keys are kept decrypted.
const AUTHORITIES_MAX: usize = 1000;

/// A CA that is ready to issue.
pub(super) struct Authority {
    /// The timeline, and the log index of the last change to the CA's generations.
    changed: (Option<Promotion>, LogIndex),
    pub(super) number: u32,
    pub(super) generation: CaGeneration,
    /// Each certificate from its own to the root, as PEM.
    pub(super) chain: Arc<[String]>,
    pub(super) backend: Backend,
}

/// Where the key of a CA is.
pub(super) enum Backend {
    /// In the state.
    Key(Box<Issuer>),
    /// In a Vault.
    Vault(Path),
}

impl Authority {
    /// The time at which to validate. The chain was valid when it was activated, even if this node's clock is behind.
    pub(super) fn validation_time(&self, now: Timestamp) -> Timestamp {
        now.max(self.generation.signs_since)
    }
}

/// The authorities that this node has used.
#[derive(Default)]
pub(super) struct Authorities(Mutex<HashMap<CaId, Arc<Authority>>>);

impl Authorities {
    /// The active generation of a CA, unless clients would reject its certificates.
    pub(super) fn get(
        &self,
        node: &Node,
        ca: &CaId,
        now: Timestamp,
    ) -> Result<Arc<Authority>, CaError> {
        let version = node.state().current();
        let cas = version.view().state.service_cas();
        let (record, (number, generation)) =
            cas.ca(ca).zip(cas.active_generation(ca)).ok_or_else(|| {
                failed(
                    "CA is uninitialized and unable to sign certificates yet: no root certificate",
                )
            })?;
        let material = &generation.material;
        if now >= material.not_after {
            let which = if material.intermediate_pem.is_empty() { "root" } else { "intermediate" };
            let date = format_time(material.not_after);
            return Err(failed(format!(
                "{which} expired: certificate expired, expiration date: {date}"
            )));
        }
        if revoked_generations(version.view().state, ca).contains(&number) {
            return Err(failed(format!(
                "the certificate of the CA {ca} is revoked, and it has no new key yet; see \
                 `conclave cert ca list`"
            )));
        }
        let lock = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let changed = (timeline::promotion(version.view().state), record.generations_modified);
        if let Some(known) = lock().get(ca).filter(|known| known.changed == changed) {
            return Ok(Arc::clone(known));
        }
        let path = validate_chain(ca, &material.chain_pem(), now.max(generation.signs_since))?;
        let backend = if material.key.0.is_empty() {
            Backend::Vault(path)
        } else {
            let key = open_key(
                node,
                &GenerationId { ca: ca.clone(), number }.key_label(),
                &material.key,
            )?;
            Backend::Key(Box::new(Issuer::new(path, key).map_err(failed)?))
        };
        let chain =
            stored_certificates(&material.chain_pem()).iter().map(Certificate::to_pem).collect();
        let authority =
            Arc::new(Authority { changed, number, generation: generation.clone(), chain, backend });
        let mut all = lock();
        if all.len() >= AUTHORITIES_MAX {
            all.clear();
        }
        all.insert(ca.clone(), Arc::clone(&authority));
        Ok(authority)
    }
}

/// Validates a chain that starts with the certificate that signs. The mesh may have a legacy root, which an
/// operator has accepted explicitly.
pub(super) fn validate_chain(ca: &CaId, chain_pem: &str, now: Timestamp) -> Result<Path, CaError> {
    let chain = stored_certificates(chain_pem);
    let path = Path::find(&first_certificate(chain_pem)?, &chain, now, ca.is_mesh());
    path.map_err(|error| {
        failed(format!("clients would reject the certificates of the CA {ca}: {error}"))
    })
}

/// The first certificate of a PEM text from the state or from a Vault.
pub(super) fn first_certificate(pem: &str) -> Result<Certificate, CaError> {
    stored_certificates(pem)
        .into_iter()
        .next()
        .ok_or_else(|| failed("the certificate of the CA cannot be read"))
}

/// Opens the key of any generation, for what must work even if its chain is no longer valid.
pub(super) fn open_signer(
    node: &Node,
    id: &GenerationId,
    material: &SigningMaterial,
) -> Result<Signer, CaError> {
    let key = open_key(node, &id.key_label(), &material.key)?;
    Signer::new(first_certificate(&material.chain_pem())?, key).map_err(failed)
}
