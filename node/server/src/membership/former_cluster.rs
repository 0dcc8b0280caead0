//! What a recovered node remembers of its former cluster, in order to fence the other members.

use conclave_domain::time::Timestamp;
use serde::{Deserialize, Serialize};

/// `former-cluster.json`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct FormerCluster {
    pub(crate) cluster_id: String,
    /// The name that its members expect in a peer's certificate.
    pub(crate) peer_name: String,
    pub(crate) recovered_at: Timestamp,
    /// The members that are not known to be fenced.
    pub(crate) members: Vec<FormerMember>,
    /// Set if the recovery has replaced the root, so that the members would reject a new certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) certificate: Option<FormerCertificate>,
}

/// What this node presented and trusted before the recovery.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct FormerCertificate {
    pub(crate) roots_pem: String,
    /// The certificate and its key, sealed with the master key, in hexadecimal.
    pub(crate) sealed: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FormerMember {
    pub(crate) id: u64,
    pub(crate) name: String,
    pub(crate) peer_address: String,
}
