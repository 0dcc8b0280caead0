//! The lease job's access to Raft during one term as the leader. A suspension of writes also ends the term.

use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::audit::{Record, with_audit};
use conclave_domain::command::{Actor, Command};
use conclave_domain::lease::{self, BATCH_MAX};
use conclave_domain::lease_types::{LeaseCommand, LeaseId, Step};
use conclave_domain::outcome::Rejection;
use conclave_raft::{Leadership, ReadError};
use metrics::counter;
use tokio::time::sleep;

use super::records;
use crate::cluster::propose::{ProposalFailure, propose_as};
use crate::process::cadence::next_round;
use crate::process::metrics::LEASE_OPERATIONS;
use crate::running_node::RunningNode;

/// The steps in one log entry. Other writes wait while it is applied.
pub(super) const STEPS_MAX: usize = BATCH_MAX / 4;
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// Raft requires a timeout for every wait.
const LONG_WAIT: Duration = Duration::from_hours(1);

#[derive(Clone)]
pub(super) struct Term {
    pub(super) node: Arc<RunningNode>,
    leadership: Leadership,
}

impl Term {
    /// Waits until this node leads, and has applied all that earlier leaders committed.
    pub(super) async fn begin(node: &Arc<RunningNode>) -> Self {
        let (raft, own_id) = (&node.core.raft, Some(node.identity.node_id));
        loop {
            let leads = raft.wait_leader(LONG_WAIT, |leader| leader == own_id).await.is_ok();
            let term = Self { node: node.clone(), leadership: raft.leadership() };
            if leads && term.confirm().await {
                return term;
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    pub(super) async fn ended(&self) {
        let raft = &self.node.core.raft;
        while self.is_current() {
            tokio::select! {
                _ = raft.wait_leader(LONG_WAIT, |leader| leader != self.leadership.leader) => {}
                () = raft.wait_leadership_change(self.leadership) => return,
                () = next_round(RETRY_PAUSE) => {}
            }
        }
    }

    /// Takes a barrier. It alone would also succeed under another leader.
    pub(super) async fn confirm(&self) -> bool {
        self.node.core.raft.read_barrier().await.is_ok() && self.is_current()
    }

    fn is_current(&self) -> bool {
        self.node.is_writing_leader() && self.node.core.raft.leadership() == self.leadership
    }

    /// Waits until an entry after `index` is applied.
    pub(super) async fn changed_since(&self, index: u64) {
        if let Err(ReadError::Closed) = self.node.core.raft.wait_applied(index + 1, LONG_WAIT).await
        {
            std::future::pending::<()>().await;
        }
    }

    /// Commits those of the steps that still apply, with their audit records, however long it takes. Returns their
    /// number.
    pub(super) async fn commit(&self, steps: &[(LeaseId, Step)]) -> usize {
        let mut count = 0;
        for batch in steps.chunks(STEPS_MAX) {
            count += loop {
                match self.try_commit(batch).await {
                    Ok(committed) => break committed,
                    // Another entry, such as a renewal, came first.
                    Err(ProposalFailure::Rejected(Rejection::LeaseNotFound)) => {}
                    Err(failure) => {
                        tracing::warn!(?failure, "lease.commit failed; will retry");
                        sleep(RETRY_PAUSE).await;
                    }
                }
            };
        }
        count
    }

    async fn try_commit(&self, steps: &[(LeaseId, Step)]) -> Result<usize, ProposalFailure> {
        let (core, now) = (&self.node.core, self.node.cluster_time());
        let mut steps = steps.to_vec();
        let records: Vec<_> = core.state.read(|view| {
            steps.retain(|(id, step)| lease::step_applies(view.state, now, *id, step));
            let leases = view.state.leases();
            steps
                .iter()
                .filter_map(|(id, step)| records::of_step(*id, leases.get(*id)?, step))
                .collect()
        });
        let count = steps.len();
        if count == 0 {
            return Ok(0);
        }
        let command = Command::Lease { now, command: LeaseCommand::Advance(steps) };
        let (command, is_recorded) = if records.is_empty() {
            (command, true)
        } else {
            with_audit(&core.state, self.node.identity.node_id, &records, command)
        };
        propose_as(&core.raft, &core.state, Actor::Node, String::new(), command).await?;
        if is_recorded {
            count_operations(&records);
        } else {
            self.audit(&records).await;
        }
        Ok(count)
    }

    /// Records what has no log entry.
    pub(super) async fn audit(&self, records: &[Record]) {
        count_operations(records);
        if let Err(error) = self.node.spool.append(records).await {
            tracing::error!(%error, "lease.audit");
        }
    }
}

fn count_operations(records: &[Record]) {
    for Record { operation, outcome, .. } in records {
        counter!(LEASE_OPERATIONS, "operation" => operation.clone(), "outcome" => outcome.as_str())
            .increment(1);
    }
}
