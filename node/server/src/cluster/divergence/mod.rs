//! Notices members whose state differs from that of the others.
//!
//! Each member's status contains its recent digests. The leader compares them, and sends its findings to every member
//! that has other ones. A member that is outvoted stops through the damage alarm.
//!
//! The findings do not go through the log, because the state machine is what they put in doubt. Instead, each member
//! keeps them in a file, and a new leader collects them from the voters.

mod compare;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use arc_swap::ArcSwap;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::Control;
use conclave_raft::ServiceError;
use conclave_storage::state::DigestSamples;
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use self::compare::{Finding, Findings, add, compare};
use crate::admin::health::Problem;

/// Tells a member the leader's findings. Body: JSON. The response is empty.
pub const SERVICE_DIVERGENCE: u8 = 21;

/// The code of the problem of a member that is outvoted.
pub(crate) const MEMBER_DIVERGED: &str = "member-diverged";

const FILE: &str = "divergence.json";
const FILE_BYTES_MAX: usize = 1 << 20;
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// What a member contributes to the comparison.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DigestReport {
    samples: DigestSamples,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    findings: Findings,
}

/// What one node knows about diverged members.
pub struct Divergence {
    control: Control,
    findings: ArcSwap<Findings>,
    file_lock: Mutex<()>,
}

impl Divergence {
    /// Reads the saved findings. If that fails, the leader sends them again.
    pub fn open(control: Control) -> Self {
        let findings = load(&control).unwrap_or_else(|error| {
            tracing::warn!(%error, "divergence.load");
            Findings::new()
        });
        Self { control, findings: ArcSwap::from_pointee(findings), file_lock: Mutex::new(()) }
    }

    /// `None` below the feature level.
    pub fn report(&self) -> Option<DigestReport> {
        let samples = self.control.state().digests()?;
        Some(DigestReport { samples, findings: Findings::clone(&self.findings.load()) })
    }

    /// One problem for each affected member.
    pub fn problems(&self) -> Vec<Problem> {
        let (list, findings) = (self.control.raft().members(), self.findings.load());
        let name = |id: &u64| list.members.get(id).map(|member| &member.info.name);
        findings.iter().filter_map(|(id, finding)| Some(problem(name(id)?, *finding))).collect()
    }

    /// Compares the members' reports, including that of this node, which leads.
    pub(crate) async fn review(&self, reports: BTreeMap<u64, DigestReport>) -> Result<(), Failure> {
        let findings = self.judge(&reports);
        self.record(&findings).await;
        let (raft, me) = (self.control.raft(), self.control.node_id());
        let body = serde_json::to_vec(&findings).context(Exit::Fault, "divergence")?;
        let calls: Vec<_> = reports
            .iter()
            .filter(|(id, report)| **id != me && report.findings != findings)
            .map(|(id, _)| raft.call(*id, SERVICE_DIVERGENCE, body.clone(), CALL_TIMEOUT))
            .collect();
        // The next round repeats a call that fails. The others are told first, so that they can report this node.
        join_all(calls).await;
        self.stop_if_outvoted(&findings).await
    }

    /// Responds to [`SERVICE_DIVERGENCE`].
    ///
    /// # Errors
    /// If the caller is not the leader, or the body is invalid.
    pub async fn receive(&self, caller: u64, body: &[u8]) -> Result<Vec<u8>, ServiceError> {
        if self.control.raft().leader() != Some(caller) {
            return Err(ServiceError(format!("node {caller} is not the leader")));
        }
        let findings: Findings =
            serde_json::from_slice(body).map_err(|error| ServiceError(error.to_string()))?;
        // First, because the leader no longer repeats findings that this node reports.
        self.stop_if_outvoted(&findings).await.map_err(|error| ServiceError(error.message))?;
        self.record(&findings).await;
        Ok(Vec::new())
    }

    fn judge(&self, reports: &BTreeMap<u64, DigestReport>) -> Findings {
        let list = self.control.raft().members();
        let voters: BTreeSet<u64> =
            list.members.values().filter(|one| one.voter).map(|one| one.id).collect();
        // A member that waits for the snapshot of a promoted site may have applied other entries before this index.
        let first_index = self.control.raft().timeline_report().timeline.first_index;
        let (mut findings, mut samples) = (Findings::clone(&self.findings.load()), BTreeMap::new());
        for (id, report) in reports {
            // A follower must not be able to stop another member.
            if voters.contains(id) {
                for (member, finding) in &report.findings {
                    add(&mut findings, *member, *finding);
                }
            }
            let mut current = report.samples.clone();
            current.by_index.retain(|index, _| *index >= first_index);
            samples.insert(*id, current);
        }
        findings.retain(|id, _| list.members.contains_key(id));
        compare(&mut findings, &voters, &samples);
        findings
    }

    async fn record(&self, findings: &Findings) {
        let _one_at_a_time = self.file_lock.lock().await;
        let mut findings = findings.clone();
        // The damage alarm keeps this one.
        if self.outvoted_at(&findings).is_some() {
            findings.remove(&self.control.node_id());
        }
        if **self.findings.load() == findings {
            return;
        }
        let (control, saved) = (self.control.clone(), findings.clone());
        if let Err(error) = self.control.blocking(move || save(&control, &saved)).await {
            tracing::warn!(%error, "divergence.save");
        }
        self.findings.store(findings.into());
        for Problem { code, message, .. } in self.problems() {
            tracing::error!(code, problem = message, "divergence.found");
        }
    }

    fn outvoted_at(&self, findings: &Findings) -> Option<u64> {
        let Finding::Outvoted(index) = findings.get(&self.control.node_id())? else { return None };
        Some(*index)
    }

    async fn stop_if_outvoted(&self, findings: &Findings) -> Result<(), Failure> {
        let Some(index) = self.outvoted_at(findings) else { return Ok(()) };
        let state = self.control.state().clone();
        let stop = move || {
            state.stop_as_diverged(index);
            Ok(())
        };
        self.control.blocking(stop).await
    }
}

fn problem(name: &str, finding: Finding) -> Problem {
    let problem = match finding {
        Finding::Outvoted(index) => Problem::critical(
            MEMBER_DIVERGED,
            format!(
                "The state of member {name} differs from that of a majority of the voters at log \
                 index {index}, so the member has been taken out of service."
            ),
            &format!(
                "Check its hardware, and move its data directory aside for a bug report. Then run \
                 `conclave cluster remove {name}`, and join the node again with a new seed."
            ),
        ),
        Finding::Disputed(index) => Problem::critical(
            "members-disagree",
            format!(
                "The state of member {name} differs from that of another member at log index \
                 {index}, and no majority of the voters confirms either state."
            ),
            "Start any members that are down. If the problem persists, transfer leadership to the \
             voter whose data you want to keep, run `conclave cluster remove` for each other \
             affected member, move their data directories aside, and join them again.",
        ),
    };
    problem.on_member(name)
}

fn path(control: &Control) -> PathBuf {
    control.state().datadir().root().join(FILE)
}

fn load(control: &Control) -> Result<Findings, Failure> {
    let bytes = control.state().datadir().disk().read_file(&path(control), FILE_BYTES_MAX);
    let Some(bytes) = bytes.context(Exit::Failed, FILE)? else { return Ok(Findings::new()) };
    serde_json::from_slice(&bytes).context(Exit::Failed, FILE)
}

fn save(control: &Control, findings: &Findings) -> Result<(), Failure> {
    let bytes = serde_json::to_vec(findings).context(Exit::Failed, FILE)?;
    let disk = control.state().datadir().disk();
    disk.replace_file(&path(control), &bytes).context(Exit::Failed, FILE)
}
