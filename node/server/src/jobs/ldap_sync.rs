//! Runs scheduled LDAP Sync profiles, on the leader only. The time of the last run is in the state,
//! so a new leader continues the schedule.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use conclave_api::ldap_sync::{due_ldap_syncs, run_ldap_sync};
use conclave_domain::id::ResourceId;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::process::cadence::next_round;
use crate::running_node::RunningNode;

/// How often the leader checks for due profiles.
const EVERY: Duration = Duration::from_secs(1);
/// Maximum number of runs at a time.
const CONCURRENT_RUNS_MAX: usize = 4;

/// Runs as long as the node.
pub async fn ldap_sync(node: Arc<RunningNode>) {
    let mut work: JoinSet<ResourceId> = JoinSet::new();
    let mut in_work: HashSet<ResourceId> = HashSet::new();
    // If a run cannot be recorded in the state, it must not be repeated at once.
    let mut tried: HashMap<ResourceId, Instant> = HashMap::new();
    loop {
        next_round(EVERY).await;
        while let Some(done) = work.try_join_next() {
            match done {
                Ok(webservice) => {
                    in_work.remove(&webservice);
                }
                // The profile is not known here. A panic is a bug, and is in the log.
                Err(error) => tracing::error!(%error, "ldap_sync.run ended"),
            }
        }
        if work.is_empty() {
            in_work.clear();
        }
        if !node.is_writing_leader() {
            // Only one node runs them. This cancels runs that still read from a directory; later
            // steps finish by themselves.
            work.shutdown().await;
            in_work.clear();
            tried.clear();
            continue;
        }
        let due = due_ldap_syncs(&node.app);
        if due.is_empty() || node.core.raft.read_barrier().await.is_err() {
            continue;
        }
        for due in due_ldap_syncs(&node.app) {
            let waits = tried.get(&due.webservice).is_some_and(|at| at.elapsed() < due.interval);
            if waits || work.len() >= CONCURRENT_RUNS_MAX || !in_work.insert(due.webservice.clone())
            {
                continue;
            }
            tried.insert(due.webservice.clone(), Instant::now());
            let app = node.app.clone();
            work.spawn(async move {
                run_ldap_sync(&app, &due.webservice).await;
                due.webservice
            });
        }
        tried.retain(|_, at| at.elapsed() < Duration::from_hours(24 * 30));
    }
}
