//! How far the passive site is behind, and how long a switch has taken.

use std::time::Duration;

use crate::handle::RaftHandle;

impl RaftHandle {
    /// The time since a majority of the passive site was up to date, or since this node became the leader if that is
    /// shorter. `None` unless this node leads and there is a passive site.
    pub fn passive_site_staleness(&self) -> Option<Duration> {
        let sites = self.0.state.sites().filter(|_| self.0.is_leader())?;
        let passive = sites.names().into_iter().find(|site| *site != sites.active)?;
        let observed = self.0.sites.observed();
        let led_for = observed.followed_at.unwrap_or(self.0.started_at).elapsed();
        let age = |voter| observed.grants.age(voter).map_or(led_for, |age| age.min(led_for));
        let mut ages: Vec<_> = sites.voters_of(passive).into_iter().map(age).collect();
        ages.sort_unstable();
        ages.get(ages.len() / 2).copied()
    }

    /// How long this node has seen a switch in progress; `None` if there is none.
    pub fn site_switch_age(&self) -> Option<Duration> {
        self.0.sites.observed().switching_since.map(|since| since.elapsed())
    }
}
