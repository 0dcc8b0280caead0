//! The reports of edges that this node has received or collected.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conclave_api::App;
use conclave_api_types::edge::EdgeStatus;
use tokio::time::Instant;

/// Asks a member for the reports of edges that it knows. Body: their maximum age in milliseconds (u64, big-endian), or
/// empty for all. Response: [`Report`]s, JSON. Versions without edges refuse it.
pub(crate) const SERVICE_EDGES: u8 = 28;

/// The full ID of a host, the age of its report in milliseconds, and the report.
pub(crate) type Report = (String, u64, EdgeStatus);

/// What this node has learned about the edges. It is not replicated.
#[derive(Default)]
pub(crate) struct EdgeMonitor(Mutex<Known>);

#[derive(Default)]
pub(crate) struct Known {
    /// The newest report of each edge at any member, and when it arrived there.
    pub(crate) reports: BTreeMap<String, (Instant, EdgeStatus)>,
    /// When the last successful call to each member began.
    pub(crate) collected_at: BTreeMap<u64, Instant>,
    /// Since when the present leader can have reports of each joined machine, by its audit source.
    pub(crate) expected_since: BTreeMap<u64, Instant>,
}

impl Known {
    pub(crate) fn add(&mut self, host: String, at: Option<Instant>, status: EdgeStatus) {
        let is_newer = |at: &Instant| self.reports.get(&host).is_none_or(|(known, _)| known < at);
        if let Some(at) = at.filter(is_newer) {
            self.reports.insert(host, (at, status));
        }
    }

    /// The ages count from the start of the call, so a report never becomes younger by being passed on.
    pub(crate) fn add_response(&mut self, reports: Vec<Report>, asked_at: Instant) {
        for (host, age_ms, status) in reports {
            self.add(host, asked_at.checked_sub(Duration::from_millis(age_ms)), status);
        }
    }
}

impl EdgeMonitor {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn with_own_reports(&self, app: &App) -> MutexGuard<'_, Known> {
        let (now, own) = (Instant::now(), app.edge_reports.all());
        let mut known = self.lock();
        for (host, age, status) in own {
            known.add(host.to_text(), now.checked_sub(age), status);
        }
        known
    }

    /// Restarts the grace period, because the reports may have been lost with the previous leader.
    pub(crate) fn leader_changed(&self) {
        let mut known = self.lock();
        known.collected_at.clear();
        known.expected_since.clear();
    }

    /// The response to [`SERVICE_EDGES`].
    pub(super) fn reports(&self, app: &App, max_age_ms: Option<u64>) -> Vec<Report> {
        let known = self.with_own_reports(app);
        let recent = known.reports.iter().filter_map(|(host, (at, status))| {
            let age_ms = millis(at.elapsed());
            let is_wanted = max_age_ms.is_none_or(|max| age_ms <= max);
            is_wanted.then(|| (host.clone(), age_ms, status.clone()))
        });
        recent.collect()
    }
}

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
