//! Connects the HTTP API with the operations and the reports of its node.

use std::sync::{Arc, Weak};

use conclave_api_core::ports::{ClusterPort, OperationCall, Refusal, ReportError, ScrubStatus};
use conclave_common::exit::{Exit, Failure};
use conclave_operations::socket::Bytes;
use futures::future::{BoxFuture, join_all};
use serde_json::{Value, json};

use super::problem_metric::ProblemMetric;
use super::remote;
use crate::admin::refusal::from_failure;
use crate::cluster::peer_service::SERVICE_SCRUB;
use crate::jobs::monitor::{CALL_TIMEOUT, refresh};
use crate::running_node::RunningNode;

/// Weak, because the node holds the API, which holds this.
pub(crate) struct Port(Weak<RunningNode>, ProblemMetric);

impl Port {
    pub(crate) fn new(node: &Arc<RunningNode>) -> Self {
        Self(Arc::downgrade(node), ProblemMetric::default())
    }

    fn node(&self) -> Result<Arc<RunningNode>, ReportError> {
        self.0.upgrade().ok_or_else(|| ReportError("this node is stopping".to_owned()))
    }
}

impl ClusterPort for Port {
    fn members(&self) -> BoxFuture<'_, Result<Value, ReportError>> {
        Box::pin(async {
            let node = self.node()?;
            refresh(&node).await;
            Ok(json!(node.cluster_monitor.members()))
        })
    }

    fn operate(&self, call: OperationCall) -> BoxFuture<'_, Result<Bytes, Refusal>> {
        Box::pin(async {
            let node = self
                .node()
                .map_err(|error| from_failure(Failure::new(Exit::Unavailable, error)))?;
            remote::operate(&node, call).await.map_err(from_failure)
        })
    }

    fn problem_metric(&self) -> BoxFuture<'_, String> {
        Box::pin(async {
            let Ok(node) = self.node() else { return String::new() };
            self.1.text(&node).await
        })
    }

    fn scrub(&self, index: u64) -> BoxFuture<'_, Result<ScrubStatus, ReportError>> {
        Box::pin(async move {
            let node = &self.node()?;
            let (raft, members) = (
                &node.core.raft,
                node.core.state.read(|view| view.state.cluster_members().clone()),
            );
            let own_id = raft.status().node_id;
            let replies = join_all(members.keys().map(|&id| async move {
                if id == own_id {
                    return Some(node.core.peer_service.scrubber.request(index));
                }
                let reply =
                    raft.call(id, SERVICE_SCRUB, index.to_be_bytes().to_vec(), CALL_TIMEOUT).await;
                reply.ok().map(|reply| reply == [1])
            }));
            let mut status = ScrubStatus { index, ..ScrubStatus::default() };
            for (reply, member) in replies.await.into_iter().zip(members.values()) {
                let names = match reply {
                    Some(true) => &mut status.done,
                    Some(false) => &mut status.pending,
                    None => &mut status.unreachable,
                };
                names.push(member.name.clone());
            }
            Ok(status)
        })
    }

    fn revision(&self) -> u64 {
        self.node().map_or(0, |node| node.cluster_monitor.revision())
    }
}
