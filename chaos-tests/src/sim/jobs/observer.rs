//! Checks the deletions and the certificates of all members against the true time.

use std::cell::{Cell, RefCell};
use std::ops::ControlFlow;
use std::rc::Rc;
use std::time::Duration;

use conclave_control::Condition;
use conclave_domain::types::time::{LogIndex, Timestamp};
use conclave_server::cluster_ca::check::verify_chain;
use conclave_storage::StateStore;
use tokio::time::{Instant, sleep};

use super::cluster::{Cluster, RETENTION, UNDO_PERIOD};
use super::segments::KnownRecords;
use crate::sim::digests;

pub(super) const DELETION: &str = "J1 nothing is deleted early";
pub(super) const CERTIFICATES: &str = "J2 valid certificates";
/// Without it, jobs that do nothing would satisfy the first invariant.
pub(super) const PROGRESS: &str = "I10 convergence";

const SAMPLE_EVERY: Duration = Duration::from_millis(100);

/// The lengths of the log and the audit chain at a true time. Whatever follows them is younger.
#[derive(Clone, Copy, Default)]
struct Sample {
    at: Timestamp,
    entry: u64,
    record: u64,
}

pub(super) struct Observer {
    cluster: Rc<Cluster>,
    samples: RefCell<Vec<Sample>>,
    /// If a majority's clocks are wrong, data must be kept for half of its period.
    is_majority_wrong: Cell<bool>,
    /// The last deleted position of each kind of data.
    deleted: Cell<[u64; 4]>,
    pub(super) records: KnownRecords,
}

impl Observer {
    pub(super) fn new(cluster: Rc<Cluster>) -> Self {
        let (samples, is_majority_wrong, deleted, records) = Default::default();
        Self { cluster, samples, is_majority_wrong, deleted, records }
    }

    pub(super) fn expect_wrong_majority(&self) {
        self.is_majority_wrong.set(true);
    }

    pub(super) fn is_majority_wrong(&self) -> bool {
        self.is_majority_wrong.get()
    }

    /// Returns at the first violation.
    pub(super) async fn watch(&self) {
        while self.cluster.findings.violations.borrow().is_empty() {
            self.sample();
            sleep(SAMPLE_EVERY).await;
        }
    }

    /// Must also be called before a machine stops.
    pub(super) fn sample(&self) {
        let mut sample = self.samples.borrow().last().copied().unwrap_or_default();
        sample.at = self.cluster.true_time.now();
        for process in self.cluster.processes() {
            let state = process.control.state();
            self.check_deletions(state, sample.at);
            sample.entry = sample.entry.max(state.applied_index());
            sample.record = sample.record.max(state.read(|view| view.state.audit_head().last));
        }
        self.samples.borrow_mut().push(sample);
        if let Some(violation) = digests::reported(&self.cluster.simulation) {
            self.cluster.findings.report(violation.invariant, violation.detail);
        }
    }

    /// The last acknowledged load that has left the history, the journal and the trash, and the last deleted audit record.
    fn last_deleted(&self, state: &StateStore) -> [u64; 4] {
        let loads = self.cluster.loads.borrow();
        state.read(|view| {
            let kept = view.state.retention().cloned().unwrap_or_default();
            let [history, journal, trash] =
                [kept.history_after, kept.deltas_after, kept.trash_after].map(|end| {
                    loads.iter().copied().filter(|index| *index <= end.0).max().unwrap_or(0)
                });
            [history, journal, trash, view.state.audit_head().first.saturating_sub(1)]
        })
    }

    fn check_deletions(&self, state: &StateStore, now: Timestamp) {
        let [entry, record]: [fn(&Sample) -> u64; 2] = [|one| one.entry, |one| one.record];
        let kinds = [
            ("deletions of history", RETENTION, entry),
            ("deletions of deltas", RETENTION, entry),
            ("deletions of trash", UNDO_PERIOD, entry),
            ("deletions of audit records", RETENTION, record),
        ];
        let (mut known, samples) = (self.deleted.get(), self.samples.borrow());
        for ((last, known), (kind, period, position)) in
            self.last_deleted(state).into_iter().zip(&mut known).zip(kinds)
        {
            if last <= *known {
                continue;
            }
            *known = last;
            self.cluster.findings.count(kind, true);
            let period = if self.is_majority_wrong.get() { period / 2 } else { period };
            let before = samples.iter().rfind(|sample| position(sample) < last);
            if let Some(age) = before.map(|sample| now.since(sample.at)).filter(|age| *age < period)
            {
                let detail =
                    format!("{kind}: number {last} was at most {} hours old", age.as_secs() / 3600);
                self.cluster.findings.report(DELETION, detail);
            }
        }
        self.deleted.set(known);
    }

    /// Waits until `problem` finds nothing, and reports a violation if that takes too long.
    pub(super) async fn eventually(
        &self,
        invariant: &'static str,
        within: Duration,
        problem: fn(&Self) -> Option<String>,
    ) -> bool {
        let deadline = Instant::now() + within;
        while let Some(detail) = problem(self) {
            if Instant::now() >= deadline {
                self.cluster.findings.report(invariant, detail);
                return false;
            }
            sleep(5 * SAMPLE_EVERY).await;
        }
        true
    }

    /// Validates each member's chain against the roots of the next one.
    pub(super) fn invalid_certificate(&self) -> Option<String> {
        let (all, now) = (&self.cluster.installations, self.cluster.true_time.now());
        self.cluster
            .findings
            .count("stopgaps", self.cluster.processes().any(|one| one.has_stopgap()));
        (0..all.len()).find_map(|at| {
            let own = all[at].certificates().clone()?;
            let next = all[(at + 1) % all.len()].certificates().clone()?;
            let error = verify_chain(&next.roots_pem, &own.chain_pem, now).err()?;
            Some(format!("machine {at}: {error}"))
        })
    }

    /// What the jobs have yet to do after the last write.
    pub(super) fn unfinished_work(&self) -> Option<String> {
        let last_load = self.cluster.loads.borrow().iter().copied().max().unwrap_or(0);
        let unfinished = self.cluster.processes().find_map(|process| {
            let (control, id) = (&process.control, process.control.node_id());
            let mut jobs = control.jobs().into_iter();
            let head = control.state().read(|view| view.state.audit_head());
            if let Some(job) =
                jobs.find(|job| job.is_retrying && job.condition != Condition::Inactive)
            {
                Some(format!("node {id}: the job {} fails: {:?}", job.spec.name, job.last_error))
            } else if control
                .state()
                .read(|view| !matches!(view.audit_chain().verify_sealed(), Ok(0)))
            {
                Some(format!("node {id} lacks an audit segment"))
            } else if process.has_stopgap() {
                Some(format!("node {id} still has a stopgap"))
            } else if self.last_deleted(control.state())[0] < last_load
                || has_journal(control.state())
            {
                Some(format!("node {id} still has the entry {last_load}"))
            } else {
                // A checkpoint has no time, so it is deleted only together with the next record.
                let has_records = head.first + 1 < head.last_checkpointed;
                has_records.then(|| format!("node {id} still has the audit record {}", head.first))
            }
        });
        unfinished.or_else(|| self.invalid_certificate())
    }
}

/// The bounds of the journal advance only to entries that have a delta, which an acknowledged index may lack.
fn has_journal(state: &StateStore) -> bool {
    let mut is_empty = true;
    let scanned = state.read(|view| {
        view.journal().summaries(LogIndex(0), LogIndex(u64::MAX), |_| {
            is_empty = false;
            Ok(ControlFlow::Break(()))
        })
    });
    scanned.is_err() || !is_empty
}
