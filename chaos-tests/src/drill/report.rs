//! The report of a drill, as text and as JSON.

#![expect(clippy::format_push_string, reason = "a report is written once, for people")]

use std::collections::BTreeMap;

use serde::Serialize;

use super::policy_changes::PolicyChangeResult;
use super::results::{
    AuditResult, BackgroundResult, FailoverResult, FollowerOnlyResult, Growth, JobResult,
    LoginStats, Measurement, Percentiles, RoutesResult, UpgradeResult, WorkResult,
};
use super::site_results::SiteResults;
use crate::checker::{CheckResult, Violation};

/// The verdict on a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    /// All guarantees held, and the faults had an effect.
    Valid,
    /// A guarantee was violated.
    Invalid,
    /// Inconclusive: the harness failed, a fault had no effect, or too little was observed.
    Unknown,
}

impl Verdict {
    /// The exit code that scripts may rely on.
    pub fn exit_code(self) -> u8 {
        match self {
            Self::Valid => 0,
            Self::Invalid => 1,
            Self::Unknown => 2,
        }
    }
}

/// The report of one drill.
#[derive(Debug, Serialize)]
pub struct DrillReport {
    /// Which drill.
    pub drill: String,
    /// Random seed: the same seed plans the same faults.
    pub seed: u64,
    /// Trials that were run.
    pub trials: u32,
    /// Acknowledged writes.
    pub acknowledged: u64,
    /// Writes with an unknown outcome.
    pub unknown: u64,
    /// Acknowledged writes that are lost, except those that a promotion may lose and has listed.
    pub lost: u64,
    /// Secrets whose history is not linearizable.
    pub nonlinearizable: u64,
    /// Secrets whose history was too complex to check.
    pub undecided: u64,
    /// From the fault to the first acknowledged write sent after it.
    pub recovery_ms: Option<Percentiles>,
    /// Logins and reads on the follower during faults.
    pub follower_probes: u64,
    /// Those of them that failed.
    pub follower_read_failures: u64,
    /// Reads sent directly to a former leader.
    pub old_leader_probes: u64,
    /// Policies loaded during the load.
    pub policy_loads: u64,
    /// Revocations among them; all voters must reject later requests of the role.
    pub revocations: u64,
    /// API keys replaced; the old ones must be rejected.
    pub rotations: u64,
    /// Logins between them that were repeated because a voter had refused the new token, as after a wrong clock.
    #[serde(skip_serializing_if = "is_zero")]
    pub refused_tokens: u64,
    /// Rounds of these changes that could not be completed, by their last error.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub failed_rounds: BTreeMap<String, u64>,
    /// From the acknowledgement of a revocation until the follower applies it; drill `revocation`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revocation_on_follower_ms: Option<Percentiles>,
    /// New client connections to running nodes; drill `certificates`.
    #[serde(skip_serializing_if = "is_zero")]
    pub connections: u64,
    /// Those that failed.
    #[serde(skip_serializing_if = "is_zero")]
    pub connections_refused: u64,
    /// Duration of a certificate rotation, with a leader that is killed meanwhile.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rotation_ms: Option<Percentiles>,
    /// Results of each fault, as seen by clients of a load balancer; drill `failover`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failovers: Vec<FailoverResult>,
    /// How long the follower served without voters; drill `failover`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub all_voters_down: Option<FollowerOnlyResult>,
    /// Results of the drill `upgrade`, as seen by clients of a load balancer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub upgraded: Option<UpgradeResult>,
    /// From the last fault until all members had the same state; drill `converge`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub converged_ms: Option<Percentiles>,
    /// For how long faults were injected; drills `mixed` and `edge`.
    #[serde(skip_serializing_if = "is_zero")]
    pub fault_seconds: u64,
    /// Large changes and backups in the drill `mixed`; reads and checks in the drill `edge`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub work: BTreeMap<&'static str, u64>,
    /// Number of faults by kind; drills `converge` and `mixed`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub troubles: BTreeMap<String, u64>,
    /// Restarts of standbys and followers after the faults, which must not cause an election; drill
    /// `converge`.
    #[serde(skip_serializing_if = "is_zero")]
    pub restarts: u64,
    /// Results for each durability mode; drills `audit` and `edge`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub audited: Vec<AuditResult>,
    /// Results of each operator job; drill `jobs`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub jobs: Vec<JobResult>,
    /// Results of the drill `all-routes`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub routes: Option<RoutesResult>,
    /// Counts of logins by method; with mixed logins.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub logins: Vec<LoginStats>,
    /// Further writes; with `--load`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub background: Option<BackgroundResult>,
    /// Faults and operations, by kind; drill `leases`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub leases: BTreeMap<&'static str, u64>,
    /// Refused uses of the copy, by kind; drill `theft`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub refused_after_theft: BTreeMap<&'static str, u64>,
    /// Results of the drills `sites`, `passive-site` and `witness`.
    #[serde(skip_serializing_if = "SiteResults::is_empty")]
    pub sites: SiteResults,
    /// Number of new terms.
    pub elections: u64,
    /// Those that followed a stall of the machine; drill `calm` on a shared machine.
    #[serde(skip_serializing_if = "is_zero")]
    pub elections_after_stalls: u64,
    /// Samples in which the machine stalled; drill `calm` on a shared machine.
    #[serde(skip_serializing_if = "is_zero")]
    pub stalls: u64,
    /// Operations skipped because too many were in flight.
    pub skipped: u64,
    /// Share of time in which the processors were busy, 0 to 1; drills `calm` and `company`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub processors_busy: Option<f64>,
    /// The results of the drill `company`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub company: Vec<WorkResult>,
    /// The results of the drill `growth`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub growth: Vec<Growth>,
    /// The results of the drill `distance`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub distance: Vec<Measurement>,
    /// What the status has reported for each fault of the drill `diagnosis`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub diagnoses: Vec<String>,
    /// Duration in seconds.
    pub seconds: u64,
    /// The tested commit.
    pub commit: String,
    /// The verdict.
    pub verdict: Verdict,
    /// Why the verdict is not valid: violations first, then inconclusive results.
    pub reasons: Vec<String>,
    /// The command that repeats the run.
    pub replay: String,
}

impl DrillReport {
    /// A report without findings yet.
    pub fn new(drill: &str, seed: u64, replay: String) -> Self {
        Self {
            drill: drill.to_owned(),
            seed,
            trials: 0,
            acknowledged: 0,
            unknown: 0,
            lost: 0,
            nonlinearizable: 0,
            undecided: 0,
            recovery_ms: None,
            follower_probes: 0,
            follower_read_failures: 0,
            old_leader_probes: 0,
            policy_loads: 0,
            revocations: 0,
            rotations: 0,
            refused_tokens: 0,
            failed_rounds: BTreeMap::new(),
            revocation_on_follower_ms: None,
            connections: 0,
            connections_refused: 0,
            rotation_ms: None,
            failovers: Vec::new(),
            all_voters_down: None,
            upgraded: None,
            converged_ms: None,
            fault_seconds: 0,
            work: BTreeMap::new(),
            troubles: BTreeMap::new(),
            restarts: 0,
            audited: Vec::new(),
            jobs: Vec::new(),
            routes: None,
            logins: Vec::new(),
            background: None,
            leases: BTreeMap::new(),
            refused_after_theft: BTreeMap::new(),
            sites: SiteResults::default(),
            elections: 0,
            elections_after_stalls: 0,
            stalls: 0,
            skipped: 0,
            processors_busy: None,
            company: Vec::new(),
            growth: Vec::new(),
            distance: Vec::new(),
            diagnoses: Vec::new(),
            seconds: 0,
            commit: commit(),
            verdict: Verdict::Valid,
            reasons: Vec::new(),
            replay,
        }
    }

    /// Adds the result of the checkers.
    pub fn add_check_result(&mut self, judgement: CheckResult) {
        self.acknowledged += judgement.acknowledged;
        self.unknown += judgement.unknown;
        self.lost += judgement.lost;
        self.nonlinearizable += judgement.nonlinearizable;
        self.undecided += judgement.undecided;
        if judgement.undecided > 0 {
            self.add_inconclusive(format!(
                "{} histories were too complex to check",
                judgement.undecided
            ));
        }
        self.add_violations(judgement.violations);
    }

    /// Adds the results of policy changes. Returns the follower's lags in nanoseconds.
    pub fn add_policy_changes(&mut self, turned: PolicyChangeResult) -> Vec<u64> {
        self.policy_loads += turned.loads;
        self.revocations += turned.revocations;
        self.rotations += turned.rotations;
        self.refused_tokens += turned.refused_tokens;
        for (error, rounds) in turned.failed_rounds {
            *self.failed_rounds.entry(error).or_default() += rounds;
        }
        self.add_violations(turned.violations);
        turned.follower_lags_ns
    }

    /// Adds violations, which make the verdict invalid.
    pub fn add_violations(&mut self, violations: impl IntoIterator<Item = Violation>) {
        for violation in violations {
            self.verdict = Verdict::Invalid;
            self.reasons.insert(0, violation.to_string());
        }
    }

    /// Adds an inconclusive result, which makes a valid verdict unknown.
    pub fn add_inconclusive(&mut self, reason: String) {
        if self.verdict == Verdict::Valid {
            self.verdict = Verdict::Unknown;
        }
        self.reasons.push(reason);
    }

    /// The report as text.
    pub fn to_text(&self) -> String {
        let mut text = format!(
            "{}: {:?} after {} trials in {} s (seed {}, commit {})\n\
             writes      {} acknowledged, {} unknown, {} lost; {} histories not linearizable\n",
            self.drill,
            self.verdict,
            self.trials,
            self.seconds,
            self.seed,
            self.commit,
            self.acknowledged,
            self.unknown,
            self.lost,
            self.nonlinearizable,
        );
        text.extend(self.diagnoses.iter().map(|one| format!("{one}\n")));
        text.extend(self.company.iter().map(|one| format!("{one}\n")));
        text.extend(self.growth.iter().map(|one| format!("{one}\n")));
        text.extend(self.distance.iter().map(|one| format!("{one}\n")));
        if let Some(recovery) = self.recovery_ms {
            text += &format!(
                "recovery    p50 {:.0} ms, p99 {:.0} ms, max {:.0} ms\n",
                recovery.p50, recovery.p99, recovery.max
            );
        }
        text += &format!(
            "follower    {} of {} logins and reads failed\nelections   {}; {} probes of old leaders\n",
            self.follower_read_failures,
            self.follower_probes,
            self.elections,
            self.old_leader_probes
        );
        text += &format!(
            "changes     {} policies loaded, {} revocations, {} API keys replaced\n",
            self.policy_loads, self.revocations, self.rotations
        );
        text.extend(
            self.failed_rounds
                .iter()
                .map(|(why, count)| format!("gave up     {count} times: {why}\n")),
        );
        if self.stalls > 0 {
            text += &format!(
                "stalls      {}, which explain {} elections\n",
                self.stalls, self.elections_after_stalls
            );
        }
        if let Some(load) = &self.background {
            text += &format!(
                "background  {} writes/s of {} planned; peak {}\n",
                load.acknowledged * 1000 / load.ms.max(1),
                load.planned_per_s,
                load.peak_per_s
            );
        }
        if let Some(lag) = self.revocation_on_follower_ms {
            text += &format!(
                "revoked     on the follower p50 {:.0} ms, p99 {:.0} ms, max {:.0} ms later\n",
                lag.p50, lag.p99, lag.max
            );
        }
        if let Some(time) = self.rotation_ms {
            text += &format!(
                "rotations   p50 {:.0} ms, p99 {:.0} ms, max {:.0} ms; {} of {} connections failed\n",
                time.p50, time.p99, time.max, self.connections_refused, self.connections
            );
        }
        for (what, count) in &self.refused_after_theft {
            text += &format!("refused     {what}: {count}\n");
        }
        for (what, count) in &self.leases {
            text += &format!("leases      {what}: {count}\n");
        }
        text += &self.sites.to_string();
        for found in &self.failovers {
            text += &failover_lines(found);
        }
        if let Some(alone) = &self.all_voters_down {
            text += &format!(
                "no voters   {} of {} logins and reads on the follower failed; after {} ms (limit {} ms): {}\n",
                alone.failed,
                alone.asked,
                alone.refused_after_ms,
                alone.max_staleness_ms,
                alone.answer.trim()
            );
        }
        if let Some(upgraded) = &self.upgraded {
            let gap = upgraded.gap_ms.unwrap_or_default();
            text += &format!(
                "upgraded    {} nodes from {} to {}, level {} to {}; no acknowledgement for {:.0} ms at most\n            \
                 {} of {} requests failed at the first try, {} for good\n",
                upgraded.nodes,
                upgraded.version_before,
                upgraded.version_after,
                upgraded.level_before,
                upgraded.level_after,
                gap.max,
                upgraded.failed_without_retry,
                upgraded.requests,
                upgraded.failed_after_retry
            );
            if !upgraded.versions_after_rollback.is_empty() {
                let versions = upgraded.versions_after_rollback.join(", ");
                text += &format!("rolled back to {versions}\n");
            }
            for round in &upgraded.mixed_rounds {
                let writers = round.written_through.join(", ");
                text += &format!("mixed       {} led; writes through {writers}\n", round.leader);
            }
        }
        if let Some(time) = self.converged_ms {
            text += &format!(
                "converged   p50 {:.0} ms, p99 {:.0} ms, max {:.0} ms; {} restarts without an election\n",
                time.p50, time.p99, time.max, self.restarts
            );
            let troubles = self.troubles.iter().map(|(kind, count)| format!("{count} {kind}"));
            text += &format!("faults      {}\n", troubles.collect::<Vec<_>>().join(", "));
        }
        if !self.work.is_empty() {
            let work = self.work.iter().map(|(kind, count)| format!("{count} {kind}"));
            let work = work.collect::<Vec<_>>().join(", ");
            text += &format!("work        {work}, during {} s of faults\n", self.fault_seconds);
        }
        for found in &self.audited {
            text += &format!(
                "{:11} {} answers after {} kills and {} power cuts: {} not in the chain, {} more than \
                 once; {} records\n",
                found.durability,
                found.answers,
                found.kills,
                found.power_cuts,
                found.missing,
                found.repeated,
                found.records
            );
        }
        for done in &self.jobs {
            text += &format!(
                "{:34}{:6.0} ms; {} of {} requests failed at the first try, {} for good\n",
                done.job,
                done.took_ms.unwrap_or_default().p50,
                done.failed_without_retry,
                done.requests,
                done.failed_after_retry
            );
        }
        if let Some(found) = &self.routes {
            text += &format!(
                "routes      {} requests to {} routes, of which {} only refused; statuses {:?}\n\
                 slowest     {} ms: {}\n\
                 nodes       no acknowledgement for {} ms at most; peak memory {:?} MiB\n",
                found.requests,
                found.routes,
                found.only_refused.len(),
                found.statuses,
                found.slowest_ms,
                found.slowest,
                found.write_gap_max_ms,
                found.peak_resident_mib
            );
        }
        for found in &self.logins {
            text += &format!(
                "logins {:5}{} of {} succeeded, {} without a response, {} retried; {} invalid\n",
                found.way,
                found.let_in,
                found.tried,
                found.unanswered,
                found.tried_again,
                found.bad_proofs
            );
        }
        for reason in self.reasons.iter().take(20) {
            text += &format!("  - {reason}\n");
        }
        if self.reasons.len() > 20 {
            text += &format!("  … and {} more\n", self.reasons.len() - 20);
        }
        if self.verdict != Verdict::Valid {
            text += &format!("repeat with: {}\n", self.replay);
        }
        text
    }
}

fn failover_lines(found: &FailoverResult) -> String {
    let times = |times: Option<Percentiles>| {
        let times = times.unwrap_or_default();
        format!("p50 {:.0} ms, p99 {:.0} ms, max {:.0} ms", times.p50, times.p99, times.max)
    };
    let mut text = format!(
        "{:11} {} trials; writes again {}\n            no acknowledgement for {}; slowest request {}\n            \
         {} of {} requests failed at the first try, {} for good\n",
        found.fault,
        found.trials,
        times(found.writes_again_ms),
        times(found.gap_ms),
        times(found.slowest_ms),
        found.failed_without_retry,
        found.requests,
        found.failed_after_retry
    );
    for failure in &found.failures {
        text += &format!("            {failure}\n");
    }
    text
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde asks for a reference")]
fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// The commit of the source tree that this program was built from, if known.
pub fn commit() -> String {
    let source = env!("CARGO_MANIFEST_DIR");
    crate::process::command::run_command(&[
        "git",
        "-C",
        source,
        "describe",
        "--always",
        "--abbrev=12",
        "--dirty",
    ])
    .map_or_else(|_| "unknown".to_owned(), |text| text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::{DrillReport, Verdict};
    use crate::checker::Violation;

    #[test]
    fn inconclusive_does_not_override_a_violation() {
        let mut report = DrillReport::new("x", 1, String::new());
        report.add_inconclusive("too little".to_owned());
        assert_eq!(report.verdict, Verdict::Unknown);
        report.add_violations([Violation { invariant: "I2", detail: "gone".to_owned() }]);
        report.add_inconclusive("too little".to_owned());
        assert_eq!(report.verdict, Verdict::Invalid);
    }
}
