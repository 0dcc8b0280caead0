//! Loads a branch that is large enough to be staged, deletes it, and undoes that. No member may ever have a part of it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use conclave_api_types::undo::UndoEntry;
use http::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::checker::Violation;
use crate::drill::report::DrillReport;
use crate::node_client::{Asked, Identity, NodeClient};
use crate::process::cluster::{ACCOUNT, Cluster};
use crate::process::command::HarnessError;
use crate::rng::Rng;

/// Each has two permits. No other workload has webservices, so they are easy to count.
const WEBSERVICES: usize = 800;
const DEADLINE: Duration = Duration::from_secs(20);
const INVARIANT: &str = "E11 staged changes";

#[derive(Deserialize)]
struct Count {
    count: usize,
}

#[derive(Deserialize)]
struct Changes {
    entries: Vec<UndoEntry>,
}

pub(super) struct LargeChanges {
    stop: Arc<AtomicBool>,
    task: JoinHandle<Editor>,
}

struct Editor {
    admin: Arc<Identity>,
    voters: Vec<Arc<NodeClient>>,
    members: Vec<Arc<NodeClient>>,
    rng: Rng,
    acknowledged: u64,
    interrupted: u64,
    violations: Vec<Violation>,
}

impl LargeChanges {
    pub(super) fn start(cluster: &Cluster, rng: Rng) -> Result<Self, HarnessError> {
        let members: Vec<_> = cluster.targets()?.into_iter().map(|target| target.client).collect();
        let mut editor = Editor {
            admin: Arc::clone(&cluster.admin),
            voters: cluster.voters().into_iter().map(|at| Arc::clone(&members[at])).collect(),
            members,
            rng,
            acknowledged: 0,
            interrupted: 0,
            violations: Vec::new(),
        };
        let stop = Arc::new(AtomicBool::new(false));
        let is_stopped = Arc::clone(&stop);
        let task = tokio::spawn(async move {
            while !is_stopped.load(Ordering::Relaxed) {
                editor.step().await;
                sleep(Duration::from_millis(editor.rng.below(8_000))).await;
            }
            // The faults may have interrupted every earlier change.
            editor.step().await;
            editor
        });
        Ok(Self { stop, task })
    }

    pub(super) async fn finish(self, report: &mut DrillReport) -> Result<(), HarnessError> {
        self.stop.store(true, Ordering::Relaxed);
        let editor = self.task.await.map_err(|error| HarnessError(error.to_string()))?;
        *report.work.entry("large changes").or_default() += editor.acknowledged;
        *report.work.entry("interrupted large changes").or_default() += editor.interrupted;
        report.add_violations(editor.violations);
        Ok(())
    }
}

impl Editor {
    async fn step(&mut self) {
        let voter = Arc::clone(&self.voters[self.rng.index(self.voters.len())]);
        let Some(before) = self.count(&voter, false).await else { return };
        let root = format!("/policies/{ACCOUNT}/policy/root");
        let request = if before > 0 {
            Asked::new(Method::PATCH, root, "- !delete {record: !policy large}")
        } else if self.rng.chance(500)
            && let Some(deletion) = self.last_deletion(&voter).await
        {
            Asked::new(Method::POST, format!("/undo/{ACCOUNT}/{deletion}"), "")
        } else {
            Asked::new(Method::POST, root, policy())
        };
        let (request, members) = (self.admin.authorize(request), self.members.clone());
        let sample = async {
            for member in members.iter().cycle() {
                self.count(member, true).await;
                sleep(Duration::from_millis(20)).await;
            }
        };
        let response = tokio::select! {
            response = voter.send(request, DEADLINE, || {}) => response.ok(),
            () = sample => None,
        };
        if response.is_some_and(|response| response.status.is_success()) {
            self.acknowledged += 1;
            let voter = Arc::clone(&self.voters[self.rng.index(self.voters.len())]);
            // An interrupted change can still take effect at any time.
            if self.count(&voter, false).await == Some(before) && self.interrupted == 0 {
                let detail = format!("node {} lacks an acknowledged change", voter.node);
                self.violations.push(Violation { invariant: INVARIANT, detail });
            }
        } else {
            self.interrupted += 1;
        }
    }

    /// The number of webservices that a member has, which must be all or none.
    async fn count(&mut self, member: &NodeClient, is_local: bool) -> Option<usize> {
        let path = format!("/resources/{ACCOUNT}?kind=webservice&count=true");
        let request = Asked::new(Method::GET, path, "");
        let request = if is_local { request.with_local_reads() } else { request };
        let Count { count } = self.get(member, request).await?;
        if ![0, WEBSERVICES].contains(&count) {
            let detail = format!("node {} has {count} of {WEBSERVICES} records", member.node);
            self.violations.push(Violation { invariant: INVARIANT, detail });
        }
        Some(count)
    }

    async fn last_deletion(&self, voter: &NodeClient) -> Option<u64> {
        let request = Asked::new(Method::GET, format!("/undo/{ACCOUNT}?limit=100"), "");
        let Changes { entries } = self.get(voter, request).await?;
        entries.iter().find(|entry| entry.removed > WEBSERVICES).map(|entry| entry.index)
    }

    async fn get<T: DeserializeOwned>(&self, member: &NodeClient, request: Asked) -> Option<T> {
        serde_json::from_slice(&member.request(self.admin.authorize(request)).await.ok()?.body).ok()
    }
}

fn policy() -> String {
    let mut text = String::from("- !policy\n  id: large\n  body:\n  - !group users\n  - &all\n");
    text.extend((0..WEBSERVICES).map(|at| format!("    - !webservice w{at}\n")));
    text + "  - !permit {role: !group users, privileges: [read, execute], resources: *all}\n"
}
