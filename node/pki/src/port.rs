//! What the CAs of services need from the node on which they run.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::pki::port::CaError;
use conclave_api_core::services::Services;
use conclave_domain::command::{Actor, Command};
use conclave_domain::id::AccountName;
use conclave_domain::time::Timestamp;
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
    /// The ID of this node.
    fn id(&self) -> u64;

    /// The replicated state.
    fn state(&self) -> &StateStore;

    /// The audit spool, outbound connections, and the requests that wait for a change.
    fn services(&self) -> &Arc<Services>;

    /// The cipher, or `None` while this node is sealed.
    fn cipher(&self) -> Option<Arc<Cipher>>;

    /// The time by the median of the members' clocks, as far as this node knows them.
    fn now(&self) -> Timestamp;

    /// What the node's configuration says about the service mesh.
    fn mesh_options(&self) -> MeshOptions;

    /// Whether this node is the leader, as far as it knows.
    fn is_leader(&self) -> bool;

    /// Commits a command, and returns its log index.
    fn propose(
        &self,
        actor: Actor,
        client_ip: String,
        command: Command,
    ) -> BoxFuture<'_, Result<u64, CaError>>;

    /// Waits until this node has applied a log entry.
    fn wait_applied(&self, index: u64, within: Duration) -> BoxFuture<'_, Result<(), CaError>>;

    /// Waits until the state has every acknowledged write. Returns `false` if no leader confirms that.
    fn read_barrier(&self) -> BoxFuture<'_, bool>;

    /// The last entry that another member has applied, or `None` if it does not respond.
    fn applied_by(&self, member: u64) -> BoxFuture<'_, Option<u64>>;
}
