//! The last status that each edge has reported to this member.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conclave_api_types::edge::EdgeStatus;
use conclave_domain::types::id::RoleId;
use tokio::time::Instant;

/// A report is forgotten after this long, so that those of removed edges do not accumulate.
const KEPT_FOR: Duration = Duration::from_hours(7 * 24);
const VERSION_BYTES_MAX: usize = 32;
const PROBLEM_BYTES_MAX: usize = 300;

/// The reports, by edge.
#[derive(Default)]
pub struct EdgeReports(Mutex<BTreeMap<RoleId, (Instant, EdgeStatus)>>);

impl EdgeReports {
    /// Replaces the report of an edge.
    pub fn record(&self, edge: &RoleId, mut status: EdgeStatus) {
        let shorten = |text: &mut String, bytes| text.truncate(text.floor_char_boundary(bytes));
        shorten(&mut status.version, VERSION_BYTES_MAX);
        status.problem.iter_mut().for_each(|text| shorten(text, PROBLEM_BYTES_MAX));
        self.lock().insert(edge.clone(), (Instant::now(), status));
    }

    /// Each report with its edge and its age.
    pub fn all(&self) -> Vec<(RoleId, Duration, EdgeStatus)> {
        let mut reports = self.lock();
        reports.retain(|_, (at, _)| at.elapsed() < KEPT_FOR);
        reports.iter().map(|(edge, (at, one))| (edge.clone(), at.elapsed(), one.clone())).collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<RoleId, (Instant, EdgeStatus)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
