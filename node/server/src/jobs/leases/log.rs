//! Commits the steps of leases, with their audit records.

use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::audit::Record;
use conclave_control::{Change, ChangeError, Control};
use conclave_domain::model::command::Command;
use conclave_domain::model::lease::{Lease, LeaseCommand, LeaseId, LeaseState, Step};
use conclave_domain::model::outcome::Rejection;
use conclave_domain::rules::lease::{self, BATCH_MAX};
use conclave_domain::state::State;
use conclave_domain::types::time::Timestamp;
use metrics::counter;
use tokio::time::sleep;

use super::records;
use crate::process::metrics::LEASE_OPERATIONS;
use crate::running_node::RunningNode;

/// The steps in one log entry. Other writes wait while it is applied.
pub(super) const STEPS_MAX: usize = BATCH_MAX / 4;
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The number of leases that a command changes, the command, and its audit records.
type Plan = (usize, LeaseCommand, Vec<Record>);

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
            count += self.commit_plan(|state, now| advance(state, now, batch)).await;
        }
        count
    }

    /// Begins to revoke those of the leases that are still active, for a reason that the state does not show. Returns
    /// their number.
    pub(super) async fn revoke(
        &self,
        ids: &[LeaseId],
        record: impl Fn(LeaseId, &Lease, Timestamp) -> Record,
    ) -> usize {
        let mut count = 0;
        for batch in ids.chunks(STEPS_MAX) {
            count += self
                .commit_plan(|state, now| {
                    let leases =
                        batch.iter().filter_map(|id| Some((*id, state.leases().get(*id)?)));
                    let (ids, records): (Vec<_>, _) = leases
                        .filter(|(_, lease)| lease.state == LeaseState::Active)
                        .map(|(id, lease)| (id, record(id, lease, now)))
                        .unzip();
                    (ids.len(), LeaseCommand::Revoke(ids), records)
                })
                .await;
        }
        count
    }

    async fn commit_plan(&self, plan: impl Fn(&State, Timestamp) -> Plan) -> usize {
        loop {
            let now = self.now();
            let (count, command, records) = self.control.state().read(|view| plan(view.state, now));
            if count == 0 {
                return 0;
            }
            let change = Change::from(Command::Lease { now, command }).audited(records.clone());
            match self.control.commit(change).await {
                Ok(_) => {
                    count_operations(&records);
                    return count;
                }
                // Another entry, such as a renewal, came first.
                Err(ChangeError::Rejected(Rejection::LeaseNotFound)) => {}
                Err(failure) => {
                    tracing::warn!(?failure, "lease.commit failed; will retry");
                    sleep(RETRY_PAUSE).await;
                }
            }
        }
    }

    /// Records what has no log entry.
    pub(super) async fn audit(&self, records: &[Record]) {
        count_operations(records);
        self.control.audit(records).await;
    }
}

fn advance(state: &State, now: Timestamp, steps: &[(LeaseId, Step)]) -> Plan {
    let mut steps = steps.to_vec();
    steps.retain(|(id, step)| lease::step_applies(state, now, *id, step));
    let records =
        steps.iter().filter_map(|(id, step)| records::of_step(state, *id, step, now)).collect();
    (steps.len(), LeaseCommand::Advance(steps), records)
}

fn count_operations(records: &[Record]) {
    for Record { operation, outcome, .. } in records {
        counter!(LEASE_OPERATIONS, "operation" => operation.clone(), "outcome" => outcome.as_str())
            .increment(1);
    }
}
