//! What issuing with a CA needs: its settings and opened key, read once after each change.

use std::sync::{Arc, Mutex, PoisonError};

use conclave_api::connect::port::CaError;
use conclave_domain::service_ca::records::{CaId, GenerationId, SigningMaterial};
use conclave_domain::state::State;
use conclave_domain::time::{LogIndex, Timestamp};
use conclave_storage::seal::Vault;
use serde_json::{Map, Value};

use super::settings::CaSettings;
use super::signer::{Signer, failed, first_certificate};
use super::vault::VaultProvider;
use crate::running_node::RunningNode;

/// The configuration and the active generation of a CA.
pub(super) struct CaContext {
    id: CaId,
    /// When the configuration last changed.
    pub(super) modified: LogIndex,
    generations_modified: LogIndex,
    pub(super) provider: String,
    /// All settings, with secrets.
    pub(super) raw: Map<String, Value>,
    pub(super) settings: CaSettings,
    pub(super) provider_state: String,
    pub(super) trust_domain: String,
    pub(super) generation: u32,
    pub(super) revision: u32,
    /// Since when the present certificate of the CA signs.
    pub(super) signs_since: Timestamp,
    pub(super) material: SigningMaterial,
    pub(super) backend: Backend,
}

impl CaContext {
    pub(super) fn id(&self) -> &CaId {
        &self.id
    }

    /// What follows a certificate: the intermediate, then what leads to older roots.
    pub(super) fn chain_after_leaf(&self, now: Timestamp) -> String {
        let mut chain = self.material.intermediate_pem.clone();
        for cross in &self.material.cross_certificates {
            if now < cross.not_after {
                chain.push_str(&cross.pem);
            }
        }
        chain
    }
}

/// Who signs.
pub(super) enum Backend {
    /// A key in the state.
    Key(Box<Signer>),
    /// A Vault.
    Vault(Box<VaultProvider>),
}

/// The last context.
#[derive(Default)]
pub(super) struct ContextCache(Mutex<Option<Arc<CaContext>>>);

impl ContextCache {
    /// The context of a CA as it is now; `None` before it exists.
    pub(super) fn get(
        &self,
        node: &RunningNode,
        id: &CaId,
    ) -> Result<Option<Arc<CaContext>>, CaError> {
        let now = node.core.state.read(|view| {
            view.state.service_cas().ca(id).map(|ca| (ca.modified, ca.generations_modified))
        });
        let Some(now) = now else { return Ok(None) };
        let known = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if let Some(known) = known
            && known.id == *id
            && (known.modified, known.generations_modified) == now
        {
            return Ok(Some(known));
        }
        let Some(context) = read(node, id)? else { return Ok(None) };
        let context = Arc::new(context);
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(context.clone());
        Ok(Some(context))
    }
}

pub(super) fn vault_of(node: &RunningNode) -> Result<Arc<Vault>, CaError> {
    let vault = node.core.vault.load_full();
    vault.ok_or_else(|| CaError::Unavailable("this node is sealed".to_owned()))
}

fn read(node: &RunningNode, id: &CaId) -> Result<Option<CaContext>, CaError> {
    let vault = vault_of(node)?;
    let found = node.core.state.read(|view| {
        let cas = view.state.service_cas();
        let active = cas.active_generation(id).map(|(number, one)| (number, one.clone()));
        Some((cas.ca(id)?.clone(), active))
    });
    let Some((ca, active)) = found else { return Ok(None) };
    let (number, generation) = active.ok_or_else(|| {
        let text = "CA is uninitialized and unable to sign certificates yet: no root certificate";
        failed(text)
    })?;
    let opened = vault.open_labelled(&id.settings_label(), &ca.config.sealed_settings);
    let opened = opened.map_err(failed)?;
    let raw: Map<String, Value> =
        serde_json::from_slice(opened.expose_secret()).map_err(|_| failed("damaged settings"))?;
    let material = generation.material;
    let backend = if material.key.0.is_empty() {
        Backend::Vault(Box::new(VaultProvider::new(&raw, &node.config().connect.files)?))
    } else {
        let generation_id = GenerationId { ca: id.clone(), number };
        Backend::Key(Box::new(open_signer(&vault, &generation_id, &material)?))
    };
    Ok(Some(CaContext {
        id: id.clone(),
        modified: ca.modified,
        generations_modified: ca.generations_modified,
        provider: ca.config.provider,
        settings: CaSettings::parse(&raw)?,
        raw,
        provider_state: ca.config.provider_state,
        trust_domain: ca.trust_domain,
        generation: number,
        revision: generation.revision,
        signs_since: generation.signs_since,
        material,
        backend,
    }))
}

/// Opens the key of a generation.
pub(super) fn open_signer(
    vault: &Vault,
    id: &GenerationId,
    material: &SigningMaterial,
) -> Result<Signer, CaError> {
    let key = vault.open_labelled(&id.key_label(), &material.key).map_err(failed)?;
    let key = std::str::from_utf8(key.expose_secret()).map_err(|_| failed("a damaged key"))?;
    // The first certificate signs: that of an intermediate, if there is one.
    Signer::open(&(material.intermediate_pem.clone() + &material.root_pem), key)
}

/// The generations that sign with the key of this one, itself included. Variables may bring the same key
/// again, and clients then take the revocation list of one for that of all.
pub(super) fn generations_with_same_key(state: &State, id: &GenerationId) -> Vec<u32> {
    let public_key = |material: &SigningMaterial| {
        let pem =
            first_certificate(&[&*material.intermediate_pem, &*material.root_pem].concat()).ok()?;
        Some(pem.parse_x509().ok()?.public_key().raw.to_vec())
    };
    let cas = state.service_cas();
    let own = cas.generation(id).and_then(|generation| public_key(&generation.material));
    let same = cas.generations(&id.ca).filter(|(_, other)| public_key(&other.material) == own);
    same.map(|(number, _)| number).collect()
}
