//! What the CAs of services need from the node on which they run.

use std::path::PathBuf;
use std::sync::Arc;

use conclave_api_core::services::Services;
use conclave_control::Control;
use conclave_domain::types::id::AccountName;
use conclave_domain::types::time::Timestamp;
use conclave_storage::StateStore;
use conclave_storage::seal::Cipher;
use futures::future::BoxFuture;
use serde_json::{Map, Value};

/// The section `[connect]` of a node's configuration, as far as it concerns the mesh's CA.
pub struct MeshOptions {
    /// The account of the mesh, if the mesh is enabled.
    pub account: Option<AccountName>,
    /// The first part of the trust domain of a new CA. By default it is random.
    pub cluster_id: Option<String>,
    /// The provider with which the CA is first created.
    pub provider: &'static str,
    /// The settings with which the CA is first created. They may contain secrets.
    pub settings: Map<String, Value>,
    /// The directory of the files that the CA's settings may name.
    pub files: PathBuf,
}

/// The node on which the CAs run.
pub type Node = dyn NodePort;

/// The state, the log, the keyring and the clock of a node.
pub trait NodePort: Send + Sync + 'static {
    /// The state, the time, and the commit of changes.
    fn control(&self) -> &Control;

    /// The replicated state.
    fn state(&self) -> &StateStore {
        self.control().state()
    }

    /// The cluster's time.
    fn now(&self) -> Timestamp {
        self.control().now()
    }

    /// The audit spool, outbound connections, and the requests that wait for a change.
    fn services(&self) -> &Arc<Services>;

    /// The cipher, or `None` while this node is sealed.
    fn cipher(&self) -> Option<Arc<Cipher>>;

    /// What the node's configuration says about the service mesh.
    fn mesh_options(&self) -> MeshOptions;

    /// The last entry that another member has applied, or `None` if it does not respond.
    fn applied_by(&self, member: u64) -> BoxFuture<'_, Option<u64>>;
}
