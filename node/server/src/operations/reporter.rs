//! Gives the HTTP API the reports that the admin socket gives the operator.

use std::sync::{Arc, Weak};

use conclave_api_core::audit::filter::HistoryFilter;
use conclave_api_core::ports::{ClusterReporter, ReportError};
use conclave_domain::id::AccountName;
use futures::future::BoxFuture;
use serde_json::{Value, json};

use super::certificates::read_inventory;
use super::history::read_page;
use super::status::status;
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

    fn revision(&self) -> u64 {
        self.node().map_or(0, |node| node.cluster_monitor.revision())
    }
}
