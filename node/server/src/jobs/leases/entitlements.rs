//! Revokes the leases whose holders are no longer entitled to them.

use std::collections::HashMap;
use std::time::Duration;

use conclave_domain::lease::is_entitled;
use conclave_domain::lease_types::{LeaseId, LeaseState, Step};
use conclave_domain::state::State;
use tokio::task::block_in_place;
use tokio::time::{Instant, sleep};

use super::term::Term;

/// Limits the cost of frequent policy loads, each of which may affect any lease.
const CHECK_PAUSE: Duration = Duration::from_millis(500);
/// After this time any entry causes a check, in case one has changed an entitlement but no revision.
const RECHECK_AFTER: Duration = Duration::from_mins(1);

pub(super) async fn enforce(term: &Term) {
    let core = &term.node.core;
    let (mut checked, mut checked_at) = (None, Instant::now());
    // A new leader first serves the requests that have waited for the election.
    sleep(CHECK_PAUSE).await;
    loop {
        let index = core.raft.applied_index();
        let steps = core.state.read(|view| {
            let state = view.state;
            let revisions: Vec<_> = state.accounts().map(|(_, account)| account.revision).collect();
            let inputs = Some((revisions, state.compromise().map(|compromise| compromise.at)));
            if state.leases().is_empty()
                || inputs == checked && checked_at.elapsed() < RECHECK_AFTER
            {
                return Vec::new();
            }
            (checked, checked_at) = (inputs, Instant::now());
            block_in_place(|| withdrawals(state))
        });
        term.commit(&steps).await;
        sleep(CHECK_PAUSE).await;
        term.changed_since(index).await;
    }
}

fn withdrawals(state: &State) -> Vec<(LeaseId, Step)> {
    let compromised_at = state.compromise().map(|compromise| compromise.at);
    // The replicas of an application hold many leases on the same grounds.
    let mut verdicts = HashMap::new();
    let live = state
        .leases()
        .all()
        .filter(|(_, lease)| matches!(lease.state, LeaseState::Creating | LeaseState::Active));
    live.filter(|(_, lease)| {
        let is_exposed = Some(lease.issued_at) <= compromised_at;
        let grounds = (
            &lease.holder,
            &lease.groups,
            &lease.variable,
            &lease.issuer,
            &lease.database_role,
            is_exposed,
        );
        !*verdicts.entry(grounds).or_insert_with(|| is_entitled(state, lease))
    })
    .map(|(id, _)| (id, Step::Withdraw))
    .collect()
}
