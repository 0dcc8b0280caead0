//! Ends the leases that are dated in the future, which would outlive their TTL by as much as a clock was ahead.
//!
//! The clocks may instead be behind now, so such a lease is not revoked at once. Its TTL is measured by the uptime.

use std::collections::HashMap;
use std::time::Duration;

use conclave_common::exit::Failure;
use conclave_domain::model::lease::{LeaseId, LeaseState, Step};
use conclave_domain::state::State;
use conclave_domain::types::time::Timestamp;

use super::log::LeaseLog;
use super::records;

const REASON: &str = "the lease has been dated in the future for as long as its TTL";

#[derive(Default)]
pub(super) struct Postdated {
    /// The uptime at which each lease ends.
    ends: HashMap<LeaseId, Duration>,
}

impl Postdated {
    /// Returns the uptime at which the next lease ends.
    pub(super) async fn end_overdue(
        &mut self,
        log: &LeaseLog,
    ) -> Result<Option<Duration>, Failure> {
        let (version, now, uptime) =
            (log.control.state().current(), log.now(), log.control.uptime());
        let Found { active, failed } =
            log.control.blocking(move || Ok(find(version.view().state, now))).await?;
        let end = |(id, ttl)| (id, self.ends.get(&id).copied().unwrap_or(uptime + ttl));
        self.ends = active.into_iter().map(end).collect();
        let overdue: Vec<_> =
            self.ends.extract_if(|_, end| *end <= uptime).map(|(id, _)| id).collect();
        log.revoke(&overdue, |id, lease, at| records::of_withdrawal(id, lease, REASON, at)).await;
        log.commit(&failed).await;
        Ok(self.ends.values().min().copied())
    }
}

#[derive(Default)]
struct Found {
    /// With their TTLs.
    active: Vec<(LeaseId, Duration)>,
    /// They count toward the limit of their variable until they are removed.
    failed: Vec<(LeaseId, Step)>,
}

fn find(state: &State, now: Timestamp) -> Found {
    let mut found = Found::default();
    for (id, lease) in state.leases().all() {
        if lease.state == LeaseState::Active && lease.issued_at.is_postdated(now) {
            let ttl = lease.expires_at.since(lease.renewed_at.unwrap_or(lease.issued_at));
            found.active.push((id, ttl));
        } else if matches!(lease.state, LeaseState::Failed { at, .. } if at.is_postdated(now)) {
            found.failed.push((id, Step::Remove));
        }
    }
    found
}
