//! What the routes for edges need from their node.

use conclave_api_types::edge::EdgeCertificate;
use conclave_domain::state::State;
use conclave_domain::types::time::Timestamp;
use serde::{Deserialize, Serialize};

/// What an edge must know to reach its cluster. It is stored as JSON, so only add fields.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterFacts {
    /// The ID of the cluster, which a restore changes.
    pub id: String,
    /// The trusted roots, as PEM.
    pub roots_pem: String,
    /// The certificate of the CA that signs for edges, as PEM. When it changes, they renew theirs.
    pub issuer_pem: String,
    /// The URLs of the voters.
    pub urls: Vec<String>,
}

/// Implemented by the node, because the API never holds the key of the cluster's CA.
pub trait EdgePort: Send + Sync + 'static {
    /// The facts as of a state.
    fn facts(&self, state: &State) -> ClusterFacts;

    /// A new certificate and its expiry.
    ///
    /// # Errors
    /// Why none can be issued for these names.
    fn certify(&self, names: &[String]) -> Result<(EdgeCertificate, Timestamp), String>;
}
