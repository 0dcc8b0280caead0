//! Lets the CAs of services use this node.

use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::pki::port::CaError;
use conclave_api_core::ports::{NodeHealth, SERVICE_HEALTH};
use conclave_api_core::services::Services;
use conclave_common::clock::SystemClock;
use conclave_common::exit::Exit;
use conclave_domain::command::{Actor, Command};
use conclave_domain::time::{Clock, Timestamp};
use conclave_pki::port::{MeshOptions, NodePort};
use conclave_storage::StateStore;
use conclave_storage::seal::Cipher;
use futures::future::BoxFuture;
use serde_json::Value;

use super::RunningNode;
use crate::cluster::propose::{ProposalFailure, propose_at};
use crate::cluster_ca::inventory::REPORT_TTL;

/// How long another member may take to report its health.
const HEALTH_DEADLINE: Duration = Duration::from_secs(1);

impl NodePort for RunningNode {
    fn id(&self) -> u64 {
        self.identity.node_id
    }

    fn state(&self) -> &StateStore {
        &self.core.state
    }

    fn services(&self) -> &Arc<Services> {
        &self.app
    }

    fn cipher(&self) -> Option<Arc<Cipher>> {
        self.core.keys.cipher()
    }

    fn now(&self) -> Timestamp {
        let ahead = self.core.certificate_reports.snapshot(REPORT_TTL).median_clock();
        Timestamp(SystemClock.now().0.saturating_add(ahead))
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

    fn is_leader(&self) -> bool {
        self.is_writing_leader()
    }

    fn propose(
        &self,
        actor: Actor,
        client_ip: String,
        command: Command,
    ) -> BoxFuture<'_, Result<u64, CaError>> {
        Box::pin(async move {
            match propose_at(&self.core.raft, &self.core.state, actor, client_ip, command).await {
                Ok((index, _)) => Ok(index),
                Err(ProposalFailure::Rejected(rejection)) => Err(CaError::Rejected(rejection)),
                Err(ProposalFailure::Failed(failure)) if failure.exit == Exit::Refused => {
                    Err(CaError::Unavailable(
                        "this node is read-only: send the request to a voter".to_owned(),
                    ))
                }
                Err(ProposalFailure::Failed(failure)) => Err(CaError::Unavailable(failure.message)),
            }
        })
    }

    fn wait_applied(&self, index: u64, within: Duration) -> BoxFuture<'_, Result<(), CaError>> {
        Box::pin(async move {
            let applied = self.core.raft.wait_applied(index, within).await;
            applied.map(drop).map_err(|error| CaError::Unavailable(error.to_string()))
        })
    }

    fn read_barrier(&self) -> BoxFuture<'_, bool> {
        Box::pin(async { self.core.raft.read_barrier().await.is_ok() })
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
