//! Encrypts this member's master key to the cluster's current recovery shares.

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::Failure;
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_domain::recovery_set::RecoverySet;

use crate::running_node::RunningNode;
use crate::unseal::Contents;

const REREAD_AFTER: Duration = Duration::from_mins(1);

pub(super) struct RecoveryShares {
    node: Arc<RunningNode>,
    /// The set in `unseal.json`.
    covered: Option<RecoverySet>,
    /// The uptime at which that file was read.
    read_at: Option<Duration>,
}

impl RecoveryShares {
    pub(super) fn new(node: Arc<RunningNode>) -> Self {
        Self { node, covered: None, read_at: None }
    }

    fn other_set(&self, control: &Control) -> Option<RecoverySet> {
        control.state().read(|view| {
            view.state.recovery_set().filter(|set| Some(*set) != self.covered.as_ref()).cloned()
        })
    }

    fn publish(&mut self, covered: Option<RecoverySet>) {
        let id = covered.as_ref().map(|set| Arc::new(set.id()));
        self.node.core.peer_service.recovery_set.store(id);
        self.covered = covered;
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
            let read = control.blocking(move || Ok(node.dir.seal_config()?.recovery_set())).await;
            self.publish(read.as_ref().ok().cloned().flatten());
            self.read_at = read.map(|_| Some(now))?;
        }
        // While it replays the log, a member passes through replaced sets, which must not get its key.
        if self.other_set(control).is_none() || !control.barrier().await {
            return Ok(Next::Idle);
        }
        let Some(set) = self.other_set(control) else { return Ok(Next::Idle) };
        let node = self.node.clone();
        let cover = move || {
            node.with_master_key(|master| {
                let sealing = node.dir.seal_config()?;
                let sealing =
                    sealing.with_recovery(&set, Contents::MasterKey, &master.to_secret())?;
                node.dir.replace_seal_config(&sealing)
            })?;
            tracing::info!(set = set.id(), "keys.recovery_shares");
            Ok(Some(set))
        };
        self.publish(control.blocking(cover).await?);
        Ok(Next::Idle)
    }
}
