//! Commits the steps of leases, with their audit records.

use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::audit::Record;
use conclave_control::{Change, ChangeError, Control};
use conclave_domain::command::Command;
use conclave_domain::lease::{self, BATCH_MAX};
use conclave_domain::lease_types::{LeaseCommand, LeaseId, Step};
use conclave_domain::outcome::Rejection;
use conclave_domain::time::Timestamp;
use metrics::counter;
use tokio::time::sleep;

use super::records;
use crate::process::metrics::LEASE_OPERATIONS;
use crate::running_node::RunningNode;

/// The steps in one log entry. Other writes wait while it is applied.
pub(super) const STEPS_MAX: usize = BATCH_MAX / 4;
const RETRY_PAUSE: Duration = Duration::from_millis(200);

#[derive(Clone)]
pub(super) struct LeaseLog {
    pub(super) node: Arc<RunningNode>,
    pub(super) control: Control,
}

impl LeaseLog {
    pub(super) fn now(&self) -> Timestamp {
        self.control.clock().access_time()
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
                    Err(ChangeError::Rejected(Rejection::LeaseNotFound)) => {}
                    Err(failure) => {
                        tracing::warn!(?failure, "lease.commit failed; will retry");
                        sleep(RETRY_PAUSE).await;
                    }
                }
            };
        }
        count
    }

    async fn try_commit(&self, steps: &[(LeaseId, Step)]) -> Result<usize, ChangeError> {
        let now = self.now();
        let mut steps = steps.to_vec();
        let records: Vec<_> = self.control.state().read(|view| {
            steps.retain(|(id, step)| lease::step_applies(view.state, now, *id, step));
            let leases = view.state.leases();
            steps
                .iter()
                .filter_map(|(id, step)| records::of_step(*id, leases.get(*id)?, step, now))
                .collect()
        });
        let count = steps.len();
        if count == 0 {
            return Ok(0);
        }
        let command = Command::Lease { now, command: LeaseCommand::Advance(steps) };
        self.control.commit(Change::from(command).audited(records.clone())).await?;
        count_operations(&records);
        Ok(count)
    }

    /// Records what has no log entry.
    pub(super) async fn audit(&self, records: &[Record]) {
        count_operations(records);
        self.control.audit(records).await;
    }
}

fn count_operations(records: &[Record]) {
    for Record { operation, outcome, .. } in records {
        counter!(LEASE_OPERATIONS, "operation" => operation.clone(), "outcome" => outcome.as_str())
            .increment(1);
    }
}
