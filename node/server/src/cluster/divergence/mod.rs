//! Notices members whose state differs from that of the others.
//!
//! Each member's status contains its recent digests. The leader compares them, and sends its verdict to every member
//! that has another one. A member that is outvoted stops through the damage alarm.
//!
//! The verdict does not go through the log, because the state machine is what it puts in doubt. Instead, each member
//! keeps it in a file, and a new leader collects it from the voters.

mod compare;

use std::collections::BTreeMap;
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

use self::compare::{Finding, Roster, Verdict};
use crate::admin::health::Problem;

/// Tells a member the leader's verdict. Body: JSON. The response is empty.
pub const SERVICE_DIVERGENCE: u8 = 21;

/// The code of the problem of a member that is outvoted.
pub(crate) const MEMBER_DIVERGED: &str = "member-diverged";
/// The code of the problem of a member that has changes that the others lack.
pub(crate) const LOG_CONFLICT: &str = "log-conflict";

const FILE: &str = "divergence.json";
const FILE_BYTES_MAX: usize = 1 << 20;
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// What a member contributes to the comparison.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DigestReport {
    samples: DigestSamples,
    /// The term of an entry that the member had applied before it took the samples.
    #[serde(default)]
    term: u64,
    verdict: Verdict,
}

/// What one node knows about diverged members.
pub struct Divergence {
    control: Control,
    verdict: ArcSwap<Verdict>,
    file_lock: Mutex<()>,
}

impl Divergence {
    /// Reads the saved verdict. If that fails, the leader sends it again.
    pub fn open(control: Control) -> Self {
        let verdict = load(&control).unwrap_or_else(|error| {
            tracing::warn!(%error, "divergence.load");
            Verdict::default()
        });
        Self { control, verdict: ArcSwap::from_pointee(verdict), file_lock: Mutex::new(()) }
    }

    /// `None` below the feature level.
    pub fn report(&self) -> Option<DigestReport> {
        let term = self.control.raft().applied_term();
        let samples = self.control.state().digests()?;
        Some(DigestReport { samples, term, verdict: Verdict::clone(&self.verdict.load()) })
    }

    /// One problem for each affected member.
    pub fn problems(&self) -> Vec<Problem> {
        let (list, verdict) = (self.control.raft().members(), self.verdict.load());
        let name = |id: &u64| list.members.get(id).map(|member| &member.info.name);
        verdict
            .findings
            .iter()
            .filter_map(|(id, finding)| Some(problem(name(id)?, *finding)))
            .collect()
    }

    /// Remembers that a member has stopped with changes that the majority lacks, until it is removed.
    pub(crate) async fn record_fork(&self, member: u64) {
        let mut verdict = Verdict::clone(&self.verdict.load());
        verdict.findings.insert(member, Finding::Forked);
        self.record(&verdict).await;
    }

    pub(crate) fn has_forked(&self, member: u64) -> bool {
        self.verdict.load().findings.get(&member) == Some(&Finding::Forked)
    }

    /// Compares the members' reports, including that of this node, which leads.
    pub(crate) async fn review(&self, reports: BTreeMap<u64, DigestReport>) -> Result<(), Failure> {
        let verdict = self.judge(&reports);
        self.record(&verdict).await;
        let (raft, me) = (self.control.raft(), self.control.node_id());
        let body = serde_json::to_vec(&verdict).context(Exit::Fault, "divergence")?;
        let calls: Vec<_> = reports
            .iter()
            .filter(|(id, report)| **id != me && report.verdict != verdict)
            .map(|(id, _)| raft.call(*id, SERVICE_DIVERGENCE, body.clone(), CALL_TIMEOUT))
            .collect();
        // The next round repeats a call that fails. The others are told first, so that they can report this node.
        join_all(calls).await;
        self.stop_if_outvoted(&verdict).await
    }

    /// Responds to [`SERVICE_DIVERGENCE`].
    ///
    /// # Errors
    /// If the caller is not the leader, or the body is invalid.
    pub async fn receive(&self, caller: u64, body: &[u8]) -> Result<Vec<u8>, ServiceError> {
        if self.control.raft().leader() != Some(caller) {
            return Err(ServiceError(format!("node {caller} is not the leader")));
        }
        let verdict: Verdict =
            serde_json::from_slice(body).map_err(|error| ServiceError(error.to_string()))?;
        // First, because the leader no longer repeats a verdict that this node reports.
        self.stop_if_outvoted(&verdict).await.map_err(|error| ServiceError(error.message))?;
        self.record(&verdict).await;
        Ok(Vec::new())
    }

    fn judge(&self, reports: &BTreeMap<u64, DigestReport>) -> Verdict {
        let list = self.control.raft().members();
        let roster = Roster {
            members: list.members.keys().copied().collect(),
            voters: list.members.values().filter(|one| one.voter).map(|one| one.id).collect(),
        };
        // A member that waits for the snapshot of a promoted site may have applied other entries before this index.
        let first_index = self.control.raft().timeline_report().timeline.first_index;
        let (mut verdict, mut samples) = (Verdict::clone(&self.verdict.load()), BTreeMap::new());
        for (id, report) in reports {
            // A follower must not be able to stop another member.
            if roster.voters.contains(id) {
                verdict.merge(&report.verdict);
            }
            // Until it has applied an entry of this leader, it may be on another branch of a forked log.
            if report.term != self.control.raft().applied_term() {
                continue;
            }
            let mut current = report.samples.clone();
            current.by_index.retain(|index, _| *index >= first_index);
            samples.insert(*id, current);
        }
        verdict.compare(&roster, &samples);
        verdict
    }

    async fn record(&self, verdict: &Verdict) {
        let _one_at_a_time = self.file_lock.lock().await;
        let mut verdict = verdict.clone();
        // A notice may have arrived since this verdict was reached.
        let members = self.control.raft().members();
        let forked = members.members.keys().filter(|id| self.has_forked(**id));
        verdict.findings.extend(forked.map(|id| (*id, Finding::Forked)));
        // The damage alarm keeps this one.
        if verdict.outvoted_at(self.control.node_id()).is_some() {
            verdict.findings.remove(&self.control.node_id());
        }
        if **self.verdict.load() == verdict {
            return;
        }
        let (control, saved) = (self.control.clone(), verdict.clone());
        if let Err(error) = self.control.blocking(move || save(&control, &saved)).await {
            tracing::warn!(%error, "divergence.save");
        }
        self.verdict.store(verdict.into());
        for Problem { code, message, .. } in self.problems() {
            tracing::error!(code, problem = message, "divergence.found");
        }
    }

    async fn stop_if_outvoted(&self, verdict: &Verdict) -> Result<(), Failure> {
        let Some(index) = verdict.outvoted_at(self.control.node_id()) else { return Ok(()) };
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
        Finding::Forked => Problem::critical(
            LOG_CONFLICT,
            format!(
                "Member {name} has stopped because it has acknowledged changes that the cluster \
                 lacks. Another voter was probably started from an old copy of its disk."
            ),
            "Keep the member's data directory. Run `conclave cluster recover --rehearsal` on a copy \
             of it, and repeat the missing changes in this cluster, revocations first. If its data \
             is damaged, use the records of your audit collector instead. Then replace the member.",
        ),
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

fn load(control: &Control) -> Result<Verdict, Failure> {
    let bytes = control.state().datadir().disk().read_file(&path(control), FILE_BYTES_MAX);
    let Some(bytes) = bytes.context(Exit::Failed, FILE)? else { return Ok(Verdict::default()) };
    serde_json::from_slice(&bytes).context(Exit::Failed, FILE)
}

fn save(control: &Control, verdict: &Verdict) -> Result<(), Failure> {
    let bytes = serde_json::to_vec(verdict).context(Exit::Failed, FILE)?;
    let disk = control.state().datadir().disk();
    disk.replace_file(&path(control), &bytes).context(Exit::Failed, FILE)
}
