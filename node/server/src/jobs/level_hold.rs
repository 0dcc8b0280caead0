//! Stores a hold of the feature level that the operator has requested while this node ran an earlier release.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use conclave_admin::level_hold::{HOLD_FILE, HOLD_SETTING};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_domain::model::cluster::ClusterCommand;
use conclave_domain::model::command::Command;

use crate::audit::events::{self, ClusterAuditEvent};
use crate::running_node::RunningNode;

const RETRY: Duration = Duration::from_secs(1);

pub(super) struct LevelHold(pub(super) Arc<RunningNode>);

impl LevelHold {
    /// An earlier release would report the setting as a problem, and advise the operator to remove it.
    fn is_setting_known_everywhere(&self, control: &Control) -> bool {
        let is_earlier =
            |version: String| ["0.1.", "0.2."].iter().any(|it| version.starts_with(it));
        let members = control.raft().members();
        let mut others = members.members.keys().filter(|id| **id != control.node_id());
        !others.any(|id| self.0.cluster_monitor.version_of(*id).is_none_or(is_earlier))
    }
}

impl Job for LevelHold {
    const SPEC: Spec = Spec::new(
        "level-hold",
        Scope::Member,
        "Check that the cluster has a leader. The feature level is held meanwhile.",
    )
    .retry(RETRY, RETRY);

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let is_pending = &self.0.core.peer_service.has_pending_hold;
        if !is_pending.load(Ordering::Acquire) {
            return Ok(Next::Done);
        }
        let path = self.0.config().node.data.join(HOLD_FILE);
        if matches!(path.try_exists(), Ok(false)) {
            is_pending.store(false, Ordering::Release);
            return Ok(Next::Done);
        }
        if !self.is_setting_known_everywhere(control) || !control.barrier().await {
            return Ok(Next::After(RETRY));
        }
        let event = ClusterAuditEvent {
            operation: "hold-level",
            subject: vec![("name", self.0.identity.name.clone())],
            client_ip: String::new(),
            message: "the feature level is held, as requested before the upgrade".to_owned(),
            error: None,
        };
        let changes = [(HOLD_SETTING.to_owned(), Some("true".to_owned()))].into();
        let command = Command::Cluster(ClusterCommand::ChangeSettings { changes, by: None });
        events::commit(control, command, event).await?;
        if path.exists() {
            std::fs::remove_file(&path).context(Exit::Failed, path.display())?;
        }
        is_pending.store(false, Ordering::Release);
        Ok(Next::Done)
    }
}
