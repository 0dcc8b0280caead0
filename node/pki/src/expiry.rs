//! Finds the CAs whose certificates only their owners can renew.

use conclave_domain::model::pki::records::{CaId, SigningMaterial};
use conclave_domain::rules::pki::policy::profile::CaSettings;
use conclave_domain::types::time::Timestamp;
use conclave_x509::file;

use crate::port::Node;
use crate::{BY_CLUSTER, CaService};

/// Each CA in use that does not have a root of the cluster's own making, with the time at which it stops working.
pub fn external_cas(node: &Node, service: &CaService) -> Vec<(CaId, Timestamp)> {
    let version = node.state().current();
    let (state, mesh) = (version.view().state, node.mesh_options().account.map(CaId::mesh));
    let expiry = |ca: &CaId| {
        let material = &state.service_cas().active_generation(ca)?.1.material;
        if Some(ca) == mesh.as_ref() {
            // The cluster renews the intermediate that a Vault signs, but not the root.
            let is_external = !service.mesh.config(node, ca).ok()?.has_generated_root();
            return is_external.then(|| root_expiry(material)).flatten();
        }
        let is_external = material.provider != BY_CLUSTER && CaSettings::read(state, ca).is_some();
        is_external.then_some(material.not_after)
    };
    state.service_cas().cas().filter_map(|(ca, _)| Some((ca.clone(), expiry(ca)?))).collect()
}

fn root_expiry(material: &SigningMaterial) -> Option<Timestamp> {
    file::certificates(material.root_pem.as_bytes()).ok()?.iter().map(|one| one.not_after).min()
}
