//! Runs scheduled LDAP Sync profiles. The time of the last run is in the state, so a new leader continues the schedule.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use conclave_api::ldap_sync::{due_ldap_syncs, run_ldap_sync, stopped_ldap_syncs};
use conclave_common::exit::Failure;
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_domain::types::id::ResourceId;
use tokio::task::JoinSet;

use crate::running_node::RunningNode;

/// Maximum number of runs at a time.
const CONCURRENT_RUNS_MAX: usize = 4;

pub(super) struct LdapSync {
    node: Arc<RunningNode>,
    /// Dropping it cancels the runs that still read from a directory. Later steps finish by themselves.
    runs: JoinSet<ResourceId>,
    running: HashSet<ResourceId>,
    /// The uptime at each profile's last run. If a run cannot be recorded in the state, it must not be repeated at once.
    tried: HashMap<ResourceId, Duration>,
    /// The number of profiles that have stopped, and the entry at which they were counted.
    stopped: (usize, u64),
}

impl LdapSync {
    pub(super) fn new(node: Arc<RunningNode>) -> Self {
        let (runs, running, tried, stopped) = Default::default();
        Self { node, runs, running, tried, stopped }
    }

    fn collect_finished(&mut self) {
        while let Some(done) = self.runs.try_join_next() {
            match done {
                Ok(profile) => drop(self.running.remove(&profile)),
                // A directory's response must not be able to stop each leader in turn.
                Err(error) => tracing::error!(%error, "ldap_sync.run ended"),
            }
        }
        if self.runs.is_empty() {
            self.running.clear();
        }
    }

    fn start_due(&mut self, uptime: Duration) {
        for due in due_ldap_syncs(&self.node.app) {
            let waits =
                self.tried.get(&due.webservice).is_some_and(|at| uptime < *at + due.interval);
            if waits
                || self.runs.len() >= CONCURRENT_RUNS_MAX
                || !self.running.insert(due.webservice.clone())
            {
                continue;
            }
            self.tried.insert(due.webservice.clone(), uptime);
            let app = self.node.app.clone();
            self.runs.spawn(async move {
                run_ldap_sync(&app, &due.webservice).await;
                due.webservice
            });
        }
        self.tried.retain(|_, at| uptime < *at + Duration::from_hours(24 * 30));
    }
}

impl Job for LdapSync {
    const SPEC: Spec = Spec::new(
        "ldap-sync",
        Scope::WritingLeader,
        "Until a run succeeds, people who have left the directory keep their access. Run \
         `conclave user ldap-sync history PROFILE` to see the reason.",
    )
    .every(Duration::from_secs(1))
    .problem("ldap-sync-stopped");

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        self.collect_finished();
        if !due_ldap_syncs(&self.node.app).is_empty() && control.barrier().await {
            self.start_due(control.uptime());
        }
        let applied = control.raft().applied_index();
        if applied != self.stopped.1 {
            self.stopped = (stopped_ldap_syncs(&self.node.app), applied);
        }
        Ok(match self.stopped {
            (0, _) => Next::Idle,
            _ => Next::Degraded(
                "At least one scheduled LDAP Sync profile has stopped or is failing.".to_owned(),
            ),
        })
    }
}
