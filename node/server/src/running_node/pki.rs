//! Lets the CAs of services use this node.

use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::ports::{NodeHealth, SERVICE_HEALTH};
use conclave_api_core::services::Services;
use conclave_control::Control;
use conclave_pki::port::{MeshOptions, NodePort};
use conclave_storage::seal::Cipher;
use futures::future::BoxFuture;
use serde_json::Value;

use super::RunningNode;

/// How long another member may take to report its health.
const HEALTH_DEADLINE: Duration = Duration::from_secs(1);

impl NodePort for RunningNode {
    fn control(&self) -> &Control {
        &self.core.control
    }

    fn services(&self) -> &Arc<Services> {
        &self.app
    }

    fn cipher(&self) -> Option<Arc<Cipher>> {
        self.core.keys.cipher()
    }

    fn mesh_options(&self) -> MeshOptions {
        let connect = self.config().connect.clone();
        MeshOptions {
            account: connect.account,
            cluster_id: connect.cluster_id,
            provider: connect.ca_provider,
            settings: connect.ca_config.0,
            files: connect.files,
        }
    }

    fn applied_by(&self, member: u64) -> BoxFuture<'_, Option<u64>> {
        Box::pin(async move {
            let reply = self.core.raft.call(member, SERVICE_HEALTH, Vec::new(), HEALTH_DEADLINE);
            let health = NodeHealth::decode(&reply.await.ok()?)?;
            let document: Value = serde_json::from_slice(&health.document).ok()?;
            document["raft"]["applied_index"].as_u64()
        })
    }
}
