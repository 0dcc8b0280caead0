//! Deletes the intermediate CAs that a Vault has signed with, once nothing needs their CRLs.

use conclave_domain::model::pki::records::{CaId, GenerationStatus};
use conclave_domain::state::State;
use conclave_x509::Certificate;

use super::config::MeshConfig;
use crate::authority::first_certificate;
use crate::port::Node;

/// Deletes the unused intermediates in the engine of a configuration, up to the one that it signs with. A newer
/// one may belong to a change that another node has not committed yet.
pub(super) async fn delete_unused_intermediates(node: &Node, config: &MeshConfig) {
    let newest = first_certificate(&config.generation.material.intermediate_pem);
    let (Some(vault), Ok(newest)) = (&config.vault, newest) else { return };
    let is_unused = |one: &Certificate| {
        (*one == newest || one.not_before < newest.not_before)
            && !node.state().read(|view| is_in_use(view.state, &config.id.ca, one))
    };
    vault.delete_intermediates(node.services(), &config.ca.trust_domain, &is_unused).await;
}

/// Whether an intermediate signs, or may have signed a certificate in the inventory. Certificates leave the
/// inventory by the retention time, so a wrong clock deletes no key.
fn is_in_use(state: &State, ca: &CaId, intermediate: &Certificate) -> bool {
    let cas = state.service_cas();
    cas.generations(ca).any(|(number, generation)| {
        let mut issued = cas.certificates(ca).filter(|(_, one)| one.generation == number);
        let material = &generation.material;
        if first_certificate(&material.intermediate_pem).is_ok_and(|own| own == *intermediate) {
            return !matches!(generation.status, GenerationStatus::Retired { .. })
                || issued.next().is_some();
        }
        // The inventory does not record which of a generation's earlier intermediates has signed.
        generation.revision > 0
            && first_certificate(&material.root_pem)
                .is_ok_and(|root| intermediate.names_issuer(&root))
            && issued.any(|(_, one)| one.not_before <= generation.signs_since)
    })
}
