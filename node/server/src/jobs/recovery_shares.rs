//! Encrypts this member's master key to the cluster's current recovery shares.

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::Failure;
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_domain::model::recovery_set::RecoverySet;

use crate::running_node::RunningNode;

const REREAD_AFTER: Duration = Duration::from_mins(1);

pub(super) struct RecoveryShares {
    node: Arc<RunningNode>,
    /// The uptime at which `unseal.json` was read.
    read_at: Option<Duration>,
}

impl RecoveryShares {
    pub(super) fn new(node: Arc<RunningNode>) -> Self {
        Self { node, read_at: None }
    }

    /// The current set, unless it covers this member.
    fn other_set(&self, control: &Control) -> Option<RecoverySet> {
        let coverage = self.node.core.peer_service.coverage.load();
        let is_other = |set: &&RecoverySet| coverage.as_ref().is_none_or(|own| own.set != set.id());
        control.state().read(|view| view.state.recovery_set().filter(is_other).cloned())
    }
}

impl Job for RecoveryShares {
    const SPEC: Spec = Spec::new(
        "recovery-shares",
        Scope::Member,
        "Check the member's data directory. Until then, the current recovery shares cannot unseal it.",
    )
    .every(Duration::from_secs(1));

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        if control.state().read(|view| view.state.recovery_set().is_none()) {
            return Ok(Next::Idle);
        }
        // `keys rewrap` writes the file too, and it can be damaged or replaced.
        let (node, now) = (self.node.clone(), control.uptime());
        if self.read_at.is_none_or(|at| now >= at + REREAD_AFTER)
            || self.other_set(control).is_some()
        {
            control.blocking(move || node.publish_coverage()).await?;
            self.read_at = Some(now);
        }
        // While it replays the log, a member passes through replaced sets, which must not get its key.
        if self.other_set(control).is_none() || !control.barrier().await {
            return Ok(Next::Idle);
        }
        let Some(set) = self.other_set(control) else { return Ok(Next::Idle) };
        let node = self.node.clone();
        let cover = move || {
            node.with_master_key(|master| {
                node.dir.replace_seal_config(&node.dir.seal_config()?.covered_by(&set, master)?)
            })?;
            tracing::info!(set = set.id(), "keys.recovery_shares");
            node.publish_coverage()
        };
        control.blocking(cover).await?;
        Ok(Next::Idle)
    }
}
