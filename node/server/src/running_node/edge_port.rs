//! Gives the routes for edges the cluster's CA and addresses.

use std::sync::{Arc, Weak};

use conclave_api_core::edge_hub::port::{ClusterFacts, EdgePort};
use conclave_api_types::edge::EdgeCertificate;
use conclave_api_types::field::SecretText;
use conclave_domain::model::cluster_ca::CLUSTER_CA;
use conclave_domain::state::State;
use conclave_domain::types::time::Timestamp;

use super::RunningNode;
use crate::cluster_ca::issuer::ClusterIssuer;
use crate::cluster_ca::plan::roots_pem;

struct Port(Weak<RunningNode>);

pub(crate) fn install(node: &Arc<RunningNode>) {
    node.app.set_edge_port(Arc::new(Port(Arc::downgrade(node))));
}

impl EdgePort for Port {
    fn facts(&self, state: &State) -> ClusterFacts {
        let node = self.0.upgrade();
        let issuer = state.newest_certificate(CLUSTER_CA);
        ClusterFacts {
            id: node.as_ref().map_or_default(|node| node.identity.cluster_id.clone()),
            roots_pem: roots_pem(state),
            issuer_pem: issuer.map_or_default(|(_, record)| record.certificate.chain_pem.clone()),
            urls: node.map_or_default(|node| node.app.proposer.voter_urls()),
        }
    }

    fn certify(&self, names: &[String]) -> Result<(EdgeCertificate, Timestamp), String> {
        let node = self.0.upgrade().ok_or("this node is stopping")?;
        let cipher = node.core.keys.cipher().ok_or("this node is sealed")?;
        node.core.state.read(|view| {
            let (cluster_id, now) = (&node.identity.cluster_id, node.core.control.now());
            let issuer = ClusterIssuer { cluster_id, state: view.state, cipher: &cipher, now };
            let (leaf, expires_at) = issuer.for_edge(names).map_err(|error| error.to_string())?;
            let (chain, key) = (leaf.certificate_pem, SecretText(leaf.key_pem));
            Ok((EdgeCertificate { chain, key, roots: roots_pem(view.state) }, expires_at))
        })
    }
}
