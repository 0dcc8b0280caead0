//! The leader's evidence that no site has been promoted yet.
//!
//! A voter takes part in a promotion only together with a majority of its site, and the new timeline accepts no write
//! until all of them have been without a leader for longer than the lease. So the leader is the only writer as long as
//! a majority of each site has been up to date within the lease.

use std::collections::BTreeMap;
use std::time::Duration;

use conclave_storage::state::sites::Sites;
use tokio::time::Instant;

use super::report::Report;

/// By voter: when it was up to date, and the lease that it knew then.
#[derive(Default)]
pub(crate) struct Grants(BTreeMap<u64, (Instant, Duration)>);

impl Grants {
    /// `asked_at` precedes the report, so a delay can only shorten the grant.
    pub(crate) fn record(&mut self, voter: u64, asked_at: Instant, report: &Report) {
        if let Some(at) = report.staleness.and_then(|age| asked_at.checked_sub(age)) {
            self.0.insert(voter, (at, report.lease.unwrap_or_default()));
        }
    }

    /// The time since a voter was up to date.
    pub(crate) fn age(&self, voter: u64) -> Option<Duration> {
        self.0.get(&voter).map(|(at, _)| at.elapsed())
    }

    /// Whether a majority of each site has granted a lease that has not expired.
    pub(crate) fn hold(&self, sites: &Sites, lease: Duration) -> bool {
        self.have_majorities(sites, |at, granted| at.elapsed() < granted.min(lease))
    }

    /// Whether a majority of each site has been up to date within this time, whichever lease it knew.
    pub(crate) fn are_recent(&self, sites: &Sites, within: Duration) -> bool {
        self.have_majorities(sites, |at, _| at.elapsed() < within)
    }

    fn have_majorities(&self, sites: &Sites, counts: impl Fn(Instant, Duration) -> bool) -> bool {
        let counts = |voter| self.0.get(&voter).is_some_and(|(at, granted)| counts(*at, *granted));
        sites.names().iter().all(|site| sites.has_majority(site, counts))
    }
}
