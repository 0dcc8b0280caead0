//! Revokes the leases whose holders are no longer entitled to them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::Failure;
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_domain::lease::{is_entitled, is_exposed};
use conclave_domain::lease_types::{LeaseId, LeaseState, Step};
use conclave_domain::records::Revision;
use conclave_domain::state::State;
use conclave_domain::time::Timestamp;

use super::log::LeaseLog;
use crate::running_node::RunningNode;

/// Limits the cost of frequent policy loads, each of which may affect any lease.
const CHECK_EVERY: Duration = Duration::from_millis(500);
/// After this time any entry causes a check, in case one has changed an entitlement but no revision.
const RECHECK_AFTER: Duration = Duration::from_mins(1);

pub(in crate::jobs) struct Entitlements {
    node: Arc<RunningNode>,
    /// The entry at the last round; `None` before the first.
    seen: Option<u64>,
    /// The revisions of the accounts and the time of the last theft, at the last check.
    checked: Option<(Vec<Revision>, Option<Timestamp>)>,
    checked_at: Duration,
}

impl Entitlements {
    pub(in crate::jobs) fn new(node: Arc<RunningNode>) -> Self {
        Self { node, seen: None, checked: None, checked_at: Duration::ZERO }
    }
}

impl Job for Entitlements {
    const SPEC: Spec = Spec::new(
        "lease-entitlements",
        Scope::WritingLeader,
        "Check the leader's log. Until then, roles keep their leases after they lose access.",
    )
    .every(CHECK_EVERY)
    .serves_requests();

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let (version, uptime) = (control.state().current(), control.uptime());
        let (state, applied) = (version.view().state, version.view().applied.0);
        match self.seen.replace(applied) {
            // A new leader first serves the requests that have waited for the election.
            None => return Ok(Next::After(CHECK_EVERY)),
            Some(seen) if seen == applied && self.checked.is_some() => return Ok(Next::Idle),
            Some(_) => {}
        }
        let revisions = state.accounts().map(|(_, account)| account.revision).collect();
        let inputs = Some((revisions, state.compromise().map(|compromise| compromise.at)));
        if state.leases().is_empty()
            || inputs == self.checked && uptime < self.checked_at + RECHECK_AFTER
        {
            return Ok(Next::Idle);
        }
        let steps = control.blocking(move || Ok(withdrawals(version.view().state))).await?;
        LeaseLog { node: self.node.clone(), control: control.clone() }.commit(&steps).await;
        (self.checked, self.checked_at) = (inputs, uptime);
        Ok(Next::Idle)
    }
}

fn withdrawals(state: &State) -> Vec<(LeaseId, Step)> {
    // The replicas of an application hold many leases on the same grounds.
    let mut verdicts = HashMap::new();
    let live = state
        .leases()
        .all()
        .filter(|(_, lease)| matches!(lease.state, LeaseState::Creating | LeaseState::Active));
    live.filter(|(_, lease)| {
        let grounds = (
            &lease.holder,
            &lease.groups,
            &lease.variable,
            &lease.issuer,
            &lease.database_role,
            is_exposed(state, lease),
        );
        !*verdicts.entry(grounds).or_insert_with(|| is_entitled(state, lease))
    })
    .map(|(id, _)| (id, Step::Withdraw))
    .collect()
}
