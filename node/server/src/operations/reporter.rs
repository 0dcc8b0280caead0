//! Gives the HTTP API the reports that the admin socket gives the operator.

use std::sync::{Arc, Weak};

use conclave_api_core::audit::filter::HistoryFilter;
use conclave_api_core::ports::{ClusterReporter, ReportError, ScrubStatus};
use conclave_domain::id::AccountName;
use futures::future::{BoxFuture, join_all};
use serde_json::{Value, json};

use super::certificates::read_inventory;
use super::history::read_page;
use super::status::status;
use crate::cluster::peer_service::SERVICE_SCRUB;
use crate::jobs::monitor::{CALL_TIMEOUT, refresh};
use crate::running_node::RunningNode;

/// Weak, because the node holds the API, which holds this.
pub(crate) struct Reporter(pub(crate) Weak<RunningNode>);

impl Reporter {
    fn node(&self) -> Result<Arc<RunningNode>, ReportError> {
        self.0.upgrade().ok_or_else(|| ReportError("this node is stopping".to_owned()))
    }
}

impl ClusterReporter for Reporter {
    fn members(&self) -> BoxFuture<'_, Result<Value, ReportError>> {
        Box::pin(async {
            let node = self.node()?;
            refresh(&node).await;
            Ok(json!(node.cluster_monitor.members()))
        })
    }

    fn status(&self, account: AccountName) -> BoxFuture<'_, Result<Value, ReportError>> {
        Box::pin(async move {
            let mut status = status(&*self.node()?).await;
            let prefix = format!("{account}:");
            status.rotations.retain(|rotation| rotation.resource.starts_with(&prefix));
            // Files and CAs of other accounts are left out as well.
            status.expiring.retain(|one| one.name.starts_with(&prefix));
            status.issuers.retain(|issuer| issuer.account == account.as_str());
            Ok(json!(status))
        })
    }

    fn changes(&self, account: &AccountName, filter: &HistoryFilter) -> Result<Value, ReportError> {
        let page = read_page(&self.node()?.core.state, Some(account), filter);
        Ok(json!(page.map_err(|fault| ReportError(format!("cannot read the history: {fault}")))?))
    }

    fn history(&self) -> Result<Value, ReportError> {
        Ok(json!(self.node()?.cluster_monitor.history()))
    }

    fn certificates(&self) -> BoxFuture<'_, Result<Value, ReportError>> {
        Box::pin(async {
            let node = self.node()?;
            let inventory = read_inventory(&node, CALL_TIMEOUT).await;
            Ok(json!(inventory.map_err(|failure| ReportError(failure.message))?))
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
