//! Appends the audit batches of all members on the leader.
//!
//! Each append costs a sync on every member. The leader collects the batches, so that the number of appends does not
//! grow with the number of members that serve requests.

use std::sync::Arc;

use conclave_common::exit::{Exit, Failure};
use conclave_control::{Change, Control};
use conclave_domain::model::command::Command;
use conclave_domain::model::outcome::Outcome;
use conclave_raft::ProposalGroup;
use futures::FutureExt as _;
use metrics::{Counter, counter};

use crate::process::metrics::AUDIT_GROUPS;

/// When the leader appends a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Urgency {
    Immediate,
    NextGroup,
}

pub(crate) struct AuditGroups {
    control: Control,
    next: Arc<ProposalGroup>,
    groups: Counter,
}

impl AuditGroups {
    pub(crate) fn new(control: Control) -> Self {
        Self { control, next: Arc::default(), groups: counter!(AUDIT_GROUPS) }
    }

    /// Adds a node's batch to the chain, and returns the number of that node's last record in it.
    pub(crate) async fn append(&self, batch: Command, urgency: Urgency) -> Result<u64, Failure> {
        let group = (urgency == Urgency::NextGroup).then(|| self.next.clone());
        if group.is_none() {
            self.groups.increment(1);
        }
        let (_, outcome) = self.control.commit(Change::from(batch).in_group(group)).await?;
        if let Outcome::AuditAppended { last } = outcome {
            return Ok(last);
        }
        Err(Failure::new(Exit::Fault, format!("unexpected reply to an audit batch: {outcome:?}")))
    }

    /// Waits until the next group has a batch.
    pub(crate) async fn wait(&self) {
        self.next.wait().await;
    }

    /// Appends the next group, and returns whether it had a batch.
    pub(crate) fn release(&self) -> bool {
        let has_batch = self.wait().now_or_never().is_some();
        if has_batch {
            self.control.raft().release_group(&self.next);
            self.groups.increment(1);
        }
        has_batch
    }
}
