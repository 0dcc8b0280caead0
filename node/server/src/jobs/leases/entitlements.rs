//! Revokes the leases whose holders are no longer entitled to them, those whose tokens have expired, and those that a
//! fast clock has dated.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::Failure;
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_domain::model::lease::{LeaseId, Step};
use conclave_domain::model::records::Revision;
use conclave_domain::rules::lease::{is_entitled, is_exposed};
use conclave_domain::state::State;
use conclave_domain::types::time::Timestamp;

use super::log::LeaseLog;
use super::postdated::Postdated;
use crate::running_node::RunningNode;

/// Limits the cost of frequent policy loads, each of which may affect any lease.
const CHECK_EVERY: Duration = Duration::from_millis(500);
/// An entry can change an entitlement without changing a revision.
const RECHECK_AFTER: Duration = Duration::from_mins(1);

pub(in crate::jobs) struct Entitlements {
    node: Arc<RunningNode>,
    /// The time of the last round; `None` before the first.
    last_round: Option<Timestamp>,
    /// The revisions of the accounts, the changes of logins and the time of the last theft, at the last check.
    checked: Option<(Vec<Revision>, u64, Option<Timestamp>)>,
    /// The uptime of the next check, even if these have not changed.
    recheck_at: Duration,
    postdated: Postdated,
}

impl Entitlements {
    pub(in crate::jobs) fn new(node: Arc<RunningNode>) -> Self {
        Self {
            node,
            last_round: None,
            checked: None,
            recheck_at: Duration::ZERO,
            postdated: Postdated::default(),
        }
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
        let log = LeaseLog { node: self.node.clone(), control: control.clone() };
        let (state, now) = (version.view().state, log.now());
        match self.last_round.replace(now) {
            // A new leader first serves the requests that have waited for the election.
            None => return Ok(Next::After(CHECK_EVERY)),
            Some(last) if last.is_postdated(now) => self.checked = None,
            Some(_) => {}
        }
        let expired = state.leases().of_expired_tokens(now).map(|(id, _)| (id, Step::Expire));
        log.commit(&expired.collect::<Vec<_>>()).await;
        let revisions = state.accounts().map(|(_, account)| account.revision).collect();
        let theft = state.compromise().map(|compromise| compromise.at);
        let inputs = Some((revisions, state.login_changes(), theft));
        if state.leases().is_empty() || inputs == self.checked && uptime < self.recheck_at {
            return Ok(Next::Idle);
        }
        let steps = control.blocking(move || Ok(withdrawals(version.view().state))).await?;
        log.commit(&steps).await;
        let next_end = self.postdated.end_overdue(&log).await?.unwrap_or(Duration::MAX);
        (self.checked, self.recheck_at) = (inputs, next_end.min(uptime + RECHECK_AFTER));
        Ok(Next::Idle)
    }
}

fn withdrawals(state: &State) -> Vec<(LeaseId, Step)> {
    // The replicas of an application hold many leases on the same grounds.
    let mut verdicts = HashMap::new();
    let live = state.leases().all().filter(|(_, lease)| lease.is_live());
    live.filter(|(_, lease)| {
        let grounds = (
            &lease.holder,
            &lease.groups,
            &lease.variable,
            &lease.issuer,
            &lease.database_role,
            is_exposed(state, lease),
            state.leases().token_of(lease).map(|token| &token.login),
        );
        !*verdicts.entry(grounds).or_insert_with(|| is_entitled(state, lease))
    })
    .map(|(id, _)| (id, Step::Withdraw))
    .collect()
}
