//! Appends the audit batches of all members on the leader.
//!
//! Each append costs a sync on every member. The leader collects the batches, so that the number of appends does not
//! grow with the number of members that serve requests.

use std::time::Duration;

use conclave_common::exit::{Exit, Failure};
use conclave_domain::command::{Actor, Command};
use conclave_domain::outcome::Outcome;
use conclave_raft::{ProposalGroup, RaftHandle};
use metrics::counter;

use super::propose::{envelope, propose_until_committed};
use crate::process::metrics::AUDIT_GROUPS;

/// The shortest time between two groups, and the longest that a batch waits for one.
const GROUP_INTERVAL: Duration = Duration::from_millis(100);

/// When the leader appends a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Urgency {
    Immediate,
    NextGroup,
}

pub(crate) struct AuditGroups {
    raft: RaftHandle,
    next: ProposalGroup,
}

impl AuditGroups {
    pub(crate) fn new(raft: RaftHandle) -> Self {
        Self { raft, next: ProposalGroup::default() }
    }

    /// Adds a node's batch to the chain, and returns the number of that node's last record in it.
    pub(crate) async fn append(&self, batch: Command, urgency: Urgency) -> Result<u64, Failure> {
        let group = (urgency == Urgency::NextGroup).then_some(&self.next);
        if group.is_none() {
            counter!(AUDIT_GROUPS).increment(1);
        }
        let envelope = envelope(Actor::Node, String::new(), batch)?;
        let (_, outcome) = propose_until_committed(&self.raft, &envelope, group).await?;
        if let Outcome::AuditAppended { last } = outcome {
            return Ok(last);
        }
        Err(Failure::new(Exit::Fault, format!("unexpected reply to an audit batch: {outcome:?}")))
    }

    /// Releases group after group.
    pub(crate) async fn run(&self) {
        let groups = counter!(AUDIT_GROUPS);
        loop {
            self.next.wait().await;
            self.raft.release_group(&self.next);
            groups.increment(1);
            tokio::time::sleep(GROUP_INTERVAL).await;
        }
    }
}
