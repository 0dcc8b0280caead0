//! Failover as seen by clients of a load balancer: HAProxy in front of three voters, an open-loop
//! load, and in each trial a leader that is killed, paused or isolated, or transfers leadership.
//!
//! Latency counts from the planned time of a request. Meanwhile no login or read at the follower may
//! fail. At the end all voters are killed, and the follower must serve until `max_staleness`, and
//! then refuse logins with the reason.
//!
//! After some rounds of all faults a new cluster is created, to limit the disk space of long runs.

use std::sync::Arc;
use std::time::Duration;

use conclave_operations::TransferLeader;
use conclave_server::admin::client::send;
use conclave_server::admin::protocol::AdminStatus;
use http::StatusCode;
use rustix::process::Signal;
use tokio::time::{Instant, sleep};

use super::logins::{self, MixedLogins};
use super::probe::{FollowerProbe, TermMonitor};
use super::report::DrillReport;
use super::results::{FailoverResult, FollowerOnlyResult, Percentiles};
use super::steps::{DrillOptions, RECOVERY_TIMEOUT, finish, secret_names, verify_on, write_secret};
use crate::checker::Violation;
use crate::history::History;
use crate::node_client::{IdentityPool, NodeClient};
use crate::process::balancer::Balancer;
use crate::process::cluster::{Cluster, ClusterConfig, Environment, HEALTH_TIMEOUT};
use crate::process::command::HarnessError;
use crate::retrying_load::{
    RequestRecord, RequestStats, RetryingLoad, RetryingLoadConfig, longest_gap,
};
use crate::rng::Rng;
use crate::workload::{RunClock, secrets_needed};

/// Rounds of all faults on one cluster.
const ROUNDS_PER_CLUSTER: u32 = 25;
/// A trial has enough secrets for this many seconds of load.
const TRIAL_SECONDS_MAX: u64 = 12;
/// Client connections to the load balancer.
const CONNECTIONS: usize = 64;
/// With fewer trials the time targets are not checked.
const MIN_TRIALS_FOR_TARGETS: usize = 20;
/// The follower's limit in this drill, as `settings` has it.
const MAX_STALENESS: Duration = Duration::from_secs(8);
/// The follower's last contact with a leader may be this long before the voters are killed.
const HEARTBEAT_MARGIN: Duration = Duration::from_millis(500);
/// The follower must refuse logins within this time after `max_staleness`.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(3);
/// Pause between two requests to the follower without voters.
const POLL_INTERVAL: Duration = Duration::from_millis(40);
/// Response timeout of the follower.
const FOLLOWER_DEADLINE: Duration = Duration::from_secs(1);

/// A fault of the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LeaderFault {
    /// SIGKILL; it is started again.
    Kill,
    /// SIGSTOP, SIGCONT later.
    Pause,
    /// It is isolated, in turn from its peers only or from everything.
    Isolate,
    /// `cluster transfer-leader`.
    TransferLeader,
}

/// The fault that is a planned leader transfer.
pub const HAND_OVER: &str = "hand-over";
/// The names of all faults.
pub const LEADER_FAULTS: [&str; 4] = ["kill", "pause", "isolate", HAND_OVER];

impl LeaderFault {
    fn all() -> [Self; 4] {
        [Self::Kill, Self::Pause, Self::Isolate, Self::TransferLeader]
    }

    fn name(self) -> &'static str {
        match self {
            Self::Kill => LEADER_FAULTS[0],
            Self::Pause => LEADER_FAULTS[1],
            Self::Isolate => LEADER_FAULTS[2],
            Self::TransferLeader => HAND_OVER,
        }
    }
}

/// The measurements of one fault over all trials.
struct FaultStats {
    fault: LeaderFault,
    recovery_times: Vec<u64>,
    gaps: Vec<u64>,
    slowest: Vec<u64>,
    request_stats: RequestStats,
    early_elections: usize,
}

/// The cluster, load balancer and load of the trials.
struct FailoverSetup {
    mixed_logins: Option<MixedLogins>,
    cluster: Cluster,
    balancer: Balancer,
    client: NodeClient,
    clock: RunClock,
    load: RetryingLoadConfig,
    /// Declared, and without versions.
    secrets: Vec<Arc<str>>,
    declared: usize,
}

/// Runs the drill.
pub(super) async fn run(
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let mut tallies: Vec<FaultStats> = LeaderFault::all()
        .into_iter()
        .filter(|blow| options.faults.is_empty() || options.faults.iter().any(|f| f == blow.name()))
        .map(FaultStats::new)
        .collect();
    let mut round = 0;
    while round < options.trials && report.reasons.len() < 100 {
        let rounds = ROUNDS_PER_CLUSTER.min(options.trials - round);
        let done = run_rounds(options, round..round + rounds, &mut tallies, report).await;
        round += rounds;
        if let Err(error) = done {
            report.add_inconclusive(format!("rounds until {round}: {error}"));
            break;
        }
    }
    for tally in tallies {
        report.add_violations(tally.missed_targets(!options.shared_machine));
        report.failovers.push(tally.into_result());
    }
    Ok(())
}

/// Creates a cluster and runs the given rounds on it.
async fn run_rounds(
    options: &DrillOptions,
    rounds: std::ops::Range<u32>,
    tallies: &mut [FaultStats],
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let config = ClusterConfig {
        environment: Environment::Namespaces,
        snapshot_every: 5_000,
        settings: "\n[reads]\nmax_staleness_s = 8\n",
        ..logins::cluster_config(options)
    };
    let mut cluster = Cluster::create(options.adapt(config)).await?;
    let mixed = logins::set_up(options, &mut cluster).await?;
    let balancer = cluster.start_balancer().await?;
    let watch = TermMonitor::start(&mut cluster).await?;
    let pace = RetryingLoadConfig {
        writes: options.rate,
        reads: options.rate / 10,
        connections: CONNECTIONS,
        deadline: Duration::from_secs(5),
        retry_for: RECOVERY_TIMEOUT,
    };
    let client = cluster.client(0)?.with_address(0, balancer.address());
    let clock = RunClock::start();
    let mut stage = FailoverSetup {
        mixed_logins: mixed,
        cluster,
        balancer,
        client,
        clock,
        load: pace,
        secrets: Vec::new(),
        declared: 0,
    };
    for round in rounds {
        for tally in &mut *tallies {
            let rng = Rng::new(options.seed).fork(&format!("round {round} {}", tally.fault.name()));
            stage.trial(tally, round, rng, report).await.map_err(|error| {
                HarnessError(format!("round {round}, {}: {error}", tally.fault.name()))
            })?;
            report.trials += 1;
            eprintln!(
                "failover {}/{} {}: first write after {} ms, longest gap {} ms",
                round + 1,
                options.trials,
                tally.fault.name(),
                tally.recovery_times.last().map_or(0, |time| time / 1_000_000),
                tally.gaps.last().map_or(0, |time| time / 1_000_000),
            );
        }
    }
    watch.stop(report).await;
    if report.all_voters_down.is_none() {
        report.all_voters_down = Some(test_follower_alone(&mut stage.cluster, report).await?);
    }
    drop((stage.balancer, stage.mixed_logins));
    finish(stage.cluster, options, report);
    Ok(())
}

impl FailoverSetup {
    /// One fault and the recovery from it.
    async fn trial(
        &mut self,
        tally: &mut FaultStats,
        round: u32,
        mut rng: Rng,
        report: &mut DrillReport,
    ) -> Result<(), HarnessError> {
        self.cluster.wait_healthy().await?;
        let voters = self.cluster.voters().len();
        self.balancer.wait_up(voters, HEALTH_TIMEOUT).await?;
        let (watched, identities) = self.prepare().await?;
        let secrets = self.secrets.clone();
        let clients = RetryingLoad::start(
            &self.client,
            identities,
            secrets,
            self.load,
            self.clock,
            rng.fork("load"),
        );
        let follower = self.cluster.follower().ok_or_else(|| HarnessError::new("no follower"))?;
        let follower = self.cluster.client(follower)?;
        let node_clients = [(&self.client, RECOVERY_TIMEOUT), (&*follower, Duration::ZERO)];
        let mixed = self.mixed_logins.as_ref();
        let logins = mixed.map(|mixed| mixed.start(&node_clients, self.clock, rng.fork("logins")));
        let warm = usize::try_from(self.load.writes / 3).unwrap_or(usize::MAX);
        let is_warm = clients.wait_completed(warm, RECOVERY_TIMEOUT).await;
        sleep(Duration::from_millis(rng.between(100, 400))).await;
        if !is_warm {
            report.add_inconclusive(format!(
                "round {round}: hardly any request succeeded before the fault"
            ));
        }
        let probe = FollowerProbe::start(&self.cluster, watched)?;

        let leader = self.cluster.wait_leader(None).await?;
        let term = self.term_of(leader).await;
        let cut_from_all = round % 2 == 1;
        let noticed_before = self.closed_ports_noticed()?;
        let began = self.clock.now();
        self.inject(tally.fault, leader, cut_from_all).await?;
        let at = self.clock.now();
        let is_back = clients.wait_write_after(at, RECOVERY_TIMEOUT).await;
        // Wait for requests that are stuck at the faulty node: ending the fault would release them.
        clients.wait_completed_before(self.clock.now(), RECOVERY_TIMEOUT).await;
        sleep(Duration::from_millis(rng.between(100, 400))).await;
        let moved = self.wait_new_leader(leader, term).await;
        let noticed = self.closed_ports_noticed()?.saturating_sub(noticed_before);
        tally.early_elections += usize::from(noticed > voters / 2);
        self.heal(tally.fault, leader)?;
        sleep(Duration::from_millis(rng.between(100, 400))).await;

        probe.report(&format!("round {round}, {}: ", tally.fault.name()), report).await;
        if let Some(logins) = logins {
            let shown = logins.stop().await;
            // The follower must always respond, the load balancer at least after retries.
            let when = format!("round {round}, {}", tally.fault.name());
            shown.report(&when, |_, _| true, report);
            if tally.fault == LeaderFault::TransferLeader && shown.retried_count() > 0 {
                let detail = format!("{when}: {} logins had to be retried", shown.retried_count());
                report.add_violations([Violation { invariant: "failover in time", detail }]);
            }
        }
        let (history, records) = clients.stop().await;
        if !is_back {
            let detail = format!(
                "round {round}, {}: no write within {RECOVERY_TIMEOUT:?}",
                tally.fault.name()
            );
            report.add_violations([Violation { invariant: "I11 liveness", detail }]);
        }
        if !moved {
            report
                .add_inconclusive(format!("round {round}, {}: no new leader", tally.fault.name()));
        }
        tally.add_trial(&records, began, at);
        self.forget_used(&history);
        verify_on(&mut self.cluster, &history, report, 0..1).await
    }

    /// Gets new tokens and declares enough secrets for a trial. Returns one secret that has a value, and
    /// the identities that may use the others.
    async fn prepare(&mut self) -> Result<(Arc<str>, IdentityPool), HarnessError> {
        let needed = secrets_needed(self.load.writes, TRIAL_SECONDS_MAX);
        let missing = needed.saturating_sub(self.secrets.len());
        let mut fresh = secret_names(&format!("f{}", self.declared), missing + 1);
        self.cluster.declare_secrets(&fresh).await?;
        self.declared += fresh.len();
        let watched = fresh.pop().ok_or_else(|| HarnessError::new("no secret was declared"))?;
        let identities =
            logins::identities(self.mixed_logins.as_ref(), &self.cluster, &fresh).await?;
        self.secrets.extend(fresh);
        write_secret(&self.cluster, &watched, "always there").await?;
        Ok((watched, identities))
    }

    fn closed_ports_noticed(&self) -> std::io::Result<usize> {
        let logs = self.cluster.nodes.iter().map(|node| std::fs::read_to_string(node.spec.log()));
        logs.map(|log| Ok(log?.matches("leader.port_closed").count())).sum()
    }

    fn forget_used(&mut self, history: &History) {
        let used = history.by_secret();
        self.secrets.retain(|secret| !used.contains_key(secret));
    }

    async fn inject(
        &mut self,
        blow: LeaderFault,
        leader: usize,
        cut_from_all: bool,
    ) -> Result<(), HarnessError> {
        match blow {
            LeaderFault::Kill => self.cluster.nodes[leader].kill().await,
            LeaderFault::Pause => self.cluster.nodes[leader].signal(Signal::STOP),
            LeaderFault::Isolate if cut_from_all => {
                self.cluster.network()?.isolate_completely(self.cluster.nodes[leader].spec.number())
            }
            LeaderFault::Isolate => {
                self.cluster.network()?.isolate_from_peers(self.cluster.nodes[leader].spec.number())
            }
            LeaderFault::TransferLeader => {
                let data = self.cluster.nodes[leader].spec.data();
                send(&data, &TransferLeader { to: None }).await?;
                Ok(())
            }
        }
    }

    fn heal(&mut self, blow: LeaderFault, leader: usize) -> Result<(), HarnessError> {
        match blow {
            LeaderFault::Kill => self.cluster.nodes[leader].start(),
            LeaderFault::Pause => self.cluster.nodes[leader].signal(Signal::CONT),
            LeaderFault::Isolate => {
                self.cluster.network()?.heal(self.cluster.nodes[leader].spec.number())
            }
            LeaderFault::TransferLeader => Ok(()),
        }
    }

    async fn term_of(&self, position: usize) -> u64 {
        let statuses = self.cluster.statuses().await;
        statuses.into_iter().nth(position).flatten().map_or(0, |status| status.term)
    }

    /// Whether another node leads a later term, which shows that the fault had an effect.
    async fn wait_new_leader(&self, leader: usize, term: u64) -> bool {
        let leads = |(position, status): (usize, &Option<AdminStatus>)| {
            position != leader
                && status
                    .as_ref()
                    .is_some_and(|status| status.part == "leader" && status.term > term)
        };
        self.cluster
            .wait_for("another leader", |statuses| statuses.iter().enumerate().any(leads))
            .await
            .is_ok()
    }
}

impl FaultStats {
    fn new(blow: LeaderFault) -> Self {
        let (again, gaps, slowest) = (Vec::new(), Vec::new(), Vec::new());
        Self {
            fault: blow,
            recovery_times: again,
            gaps,
            slowest,
            request_stats: RequestStats::default(),
            early_elections: 0,
        }
    }

    /// Adds a trial whose fault started at `began` and was fully active at `at`.
    fn add_trial(&mut self, records: &[RequestRecord], began: u64, at: u64) {
        let writes = || records.iter().filter(|record| record.is_write);
        let again = writes()
            .filter(|record| record.planned_at >= at)
            .filter_map(|record| record.succeeded_at);
        self.recovery_times.extend(again.min().map(|done| done.saturating_sub(began)));
        self.gaps.extend(longest_gap(
            writes().filter_map(|record| record.succeeded_at).collect(),
            began,
        ));
        let after = || records.iter().filter(|record| record.planned_at >= began);
        let latencies = after()
            .filter_map(|record| Some(record.succeeded_at?.saturating_sub(record.planned_at)));
        self.slowest.extend(latencies.max());
        // Requests in flight at the start of the fault count, too.
        let touched =
            records.iter().filter(|record| record.succeeded_at.is_none_or(|done| done >= began));
        touched.for_each(|record| self.request_stats.add(record));
    }

    fn into_result(self) -> FailoverResult {
        FailoverResult {
            fault: self.fault.name(),
            trials: self.gaps.len(),
            early_elections: self.early_elections,
            writes_again_ms: Percentiles::from_nanos(self.recovery_times),
            gap_ms: Percentiles::from_nanos(self.gaps),
            slowest_ms: Percentiles::from_nanos(self.slowest),
            requests: self.request_stats.requests,
            failed_without_retry: self.request_stats.failed_first_try,
            failed_after_retry: self.request_stats.failed,
            failures: self.request_stats.common_failures(),
        }
    }

    /// The targets for this fault that were missed.
    fn missed_targets(&self, checks_times: bool) -> Vec<Violation> {
        let mut missed = Vec::new();
        let mut check_limit = |what: &str, found: f64, most: f64| {
            if found > most {
                let blow = self.fault.name();
                let detail = format!("{blow}: {what} is {found:.0}, the limit is {most:.0}");
                missed.push(Violation { invariant: "failover in time", detail });
            }
        };
        let count = |number: u64| u32::try_from(number).map_or(f64::MAX, f64::from);
        check_limit("requests that failed after retries", count(self.request_stats.failed), 0.0);
        if self.fault == LeaderFault::TransferLeader {
            check_limit(
                "requests that failed at the first try",
                count(self.request_stats.failed_first_try),
                0.0,
            );
        }
        if !checks_times || self.gaps.len() < MIN_TRIALS_FOR_TARGETS {
            return missed;
        }
        let again = Percentiles::from_nanos(self.recovery_times.clone()).unwrap_or_default();
        let gap = Percentiles::from_nanos(self.gaps.clone()).unwrap_or_default();
        match self.fault {
            LeaderFault::Kill => {
                check_limit("p50 of writes_again_ms", again.p50, 150.0);
                check_limit("p99 of writes_again_ms", again.p99, 1_200.0);
                check_limit("max of writes_again_ms", again.max, 2_500.0);
            }
            LeaderFault::Pause | LeaderFault::Isolate => {
                check_limit("p99 of writes_again_ms", again.p99, 1_500.0);
            }
            LeaderFault::TransferLeader => check_limit("p99 of gap_ms", gap.p99, 100.0),
        }
        missed
    }
}

/// Kills all voters and sends requests to the follower until it refuses a login.
async fn test_follower_alone(
    cluster: &mut Cluster,
    report: &mut DrillReport,
) -> Result<FollowerOnlyResult, HarnessError> {
    cluster.wait_healthy().await?;
    let watched = secret_names("alone", 1).remove(0);
    cluster.declare_secrets(&[Arc::clone(&watched)]).await?;
    write_secret(cluster, &watched, "always there").await?;
    let follower = cluster.follower().ok_or_else(|| HarnessError::new("no follower"))?;
    let client = cluster.client(follower)?;
    let login = Arc::clone(&cluster.admin);
    let voters = cluster.voters();
    for position in &voters {
        cluster.nodes[*position].signal(Signal::KILL)?;
    }
    let dead = Instant::now();
    for position in &voters {
        cluster.nodes[*position].reap().await?;
    }
    let mut found = FollowerOnlyResult {
        max_staleness_ms: u64::try_from(MAX_STALENESS.as_millis()).unwrap_or(u64::MAX),
        asked: 0,
        failed: 0,
        refused_after_ms: 0,
        answer: String::new(),
    };
    let mut failures = Vec::new();
    let (deadline, margin) =
        (cluster.timeout(FOLLOWER_DEADLINE), cluster.timeout(HEARTBEAT_MARGIN));
    let mut is_overdue = false;
    while !is_overdue {
        is_overdue = dead.elapsed() >= MAX_STALENESS + REFUSAL_TIMEOUT;
        let read = client.send(login.read_request(&watched, None), deadline, || {}).await;
        let token = client.send(login.login_request(), deadline, || {}).await;
        let elapsed = dead.elapsed();
        let refused = token.as_ref().ok().filter(|answer| answer.status != StatusCode::OK);
        if let Some(refused) = refused
            && elapsed + margin >= MAX_STALENESS
        {
            found.refused_after_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
            found.answer = refused.summary();
            break;
        }
        for (what, answer) in [("read", read), ("login", token)] {
            found.asked += 1;
            match answer {
                Ok(answer) if answer.status == StatusCode::OK => {}
                other => {
                    let other = other.map(|answer| answer.summary());
                    failures.push(format!(
                        "{what} {elapsed:?} after the voters were killed: {other:?}"
                    ));
                }
            }
        }
        sleep(POLL_INTERVAL).await;
    }
    found.failed = failures.len() as u64;
    let broken = |detail| Violation { invariant: "G7 followers serve alone", detail };
    report.add_violations(failures.into_iter().take(3).map(broken));
    if found.answer.is_empty() {
        let detail = format!("logins still succeed {:?} after the kill", dead.elapsed());
        report.add_violations([Violation { invariant: "G7 max_staleness", detail }]);
    } else if !found.answer.contains("no contact with the leader") {
        let detail = format!("the refusal does not contain the reason: {}", found.answer);
        report.add_violations([Violation { invariant: "G7 max_staleness", detail }]);
    }
    for position in voters {
        cluster.nodes[position].start()?;
    }
    cluster.wait_healthy().await?;
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::{FaultStats, LeaderFault};
    use crate::retrying_load::RequestRecord;

    const MS: u64 = 1_000_000;

    fn write(intended: u64, done: Option<u64>, first_failure: Option<&str>) -> RequestRecord {
        let (intended, done) = (intended * MS, done.map(|done| done * MS));
        RequestRecord {
            planned_at: intended,
            is_write: true,
            first_failure: first_failure.map(str::to_owned),
            succeeded_at: done,
        }
    }

    #[test]
    fn gap_includes_the_last_write_before_the_fault_and_latency_starts_at_the_planned_time() {
        let mut tally = FaultStats::new(LeaderFault::Kill);
        let records = [
            write(80, Some(90), None),
            write(95, Some(700), Some("reset")),
            write(105, Some(720), None),
            write(110, None, Some("reset")),
            write(730, Some(740), None),
        ];
        // The fault begins at 100 ms and is fully on at 104 ms.
        tally.add_trial(&records, 100 * MS, 104 * MS);
        assert_eq!(tally.recovery_times, [620 * MS]);
        assert_eq!(tally.gaps, [610 * MS]);
        assert_eq!(tally.slowest, [615 * MS]);
        let tried = &tally.request_stats;
        assert_eq!((tried.requests, tried.failed_first_try, tried.failed), (4, 2, 1));
        assert_eq!(tally.missed_targets(true).len(), 1, "one request failed for good");
        let figures = tally.into_result();
        assert_eq!(figures.failures, ["2 times: reset"]);
    }

    #[test]
    fn failed_first_try_during_a_leader_transfer_is_a_violation() {
        let mut tally = FaultStats::new(LeaderFault::TransferLeader);
        tally.add_trial(
            &[write(99, Some(100), None), write(101, Some(102), Some("503"))],
            100 * MS,
            101 * MS,
        );
        assert_eq!(tally.missed_targets(false).len(), 1);
    }
}
