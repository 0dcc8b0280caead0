//! The stored configuration of the service mesh's CA, read once after each change.

use std::sync::{Arc, Mutex, PoisonError};

use conclave_api_core::pki::port::CaError;
use conclave_api_core::timeline;
use conclave_domain::model::pki::records::{CaGeneration, CaId, GenerationId, ServiceCa};
use conclave_domain::model::site::Promotion;

use super::settings::{BUILT_IN, CaSettings, RawSettings, secret, stored};
use super::vault::VaultProvider;
use crate::cluster::cipher_of;
use crate::error::failed;
use crate::port::Node;

/// The configuration and the active generation.
pub(crate) struct MeshConfig {
    promotion: Option<Promotion>,
    pub(super) id: GenerationId,
    pub(super) ca: ServiceCa,
    pub(super) generation: CaGeneration,
    /// All settings, with secrets.
    pub(super) raw: RawSettings,
    pub(crate) settings: CaSettings,
    /// The Vault that signs, if there is one.
    pub(crate) vault: Option<VaultProvider>,
}

impl MeshConfig {
    /// Whether the cluster has generated the root's key, and can therefore replace it.
    pub(crate) fn has_generated_root(&self) -> bool {
        self.ca.config.provider == BUILT_IN && secret(&self.raw, "PrivateKey").is_none()
    }
}

/// The configuration that was read last.
#[derive(Default)]
pub(super) struct ConfigCache(Mutex<Option<Arc<MeshConfig>>>);

impl ConfigCache {
    pub(super) fn get(&self, node: &Node, id: &CaId) -> Result<Arc<MeshConfig>, CaError> {
        let version = node.state().current();
        let cas = version.view().state.service_cas();
        let found = cas.ca(id).zip(cas.active_generation(id));
        let (ca, (number, generation)) =
            found.ok_or_else(|| failed("CA has not finished initializing"))?;
        let lock = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let changes = |ca: &ServiceCa| (ca.modified, ca.generations_modified);
        let promotion = timeline::promotion(version.view().state);
        if let Some(known) =
            lock().as_ref().filter(|known| known.id.ca == *id && changes(&known.ca) == changes(ca))
            && known.promotion == promotion
        {
            return Ok(Arc::clone(known));
        }
        let opened = cipher_of(node)?
            .open_labelled(&id.settings_label(), &ca.config.sealed_settings)
            .map_err(failed)?;
        let raw = serde_json::from_slice(opened.expose_secret())
            .map_err(|_| failed("the stored settings are damaged"))?;
        let raw = stored(raw);
        let is_in_vault = generation.material.key.0.is_empty();
        let config = Arc::new(MeshConfig {
            promotion,
            id: GenerationId { ca: id.clone(), number },
            ca: ca.clone(),
            generation: generation.clone(),
            settings: CaSettings::parse(&raw)?,
            vault: is_in_vault
                .then(|| VaultProvider::new(&raw, &node.mesh_options().files))
                .transpose()?,
            raw,
        });
        *lock() = Some(Arc::clone(&config));
        Ok(config)
    }
}
