//! Seeded simulation: whole clusters in one thread, with the real state machine and consensus, over a
//! simulated network, disks and time.
//!
//! - [`network`]: delay, loss, duplication, partitions; [`machine`]: a disk and its node process;
//!   [`host`]: its clocks
//! - [`client`]: the recorded load; [`faults`]: injected faults
//! - [`workload`]: selects the load; `journal`: policy changes, undo, destroy and watchers; `sites`: switches and
//!   promotions; `jobs`: deletions and renewals with wrong `clocks`
//! - `tenant`: sends generated commands of all features; `staging`: proposes a change in parts
//! - `recording`: keeps the log and the replies; `replay`: compares them with a sequential execution
//! - `levels`: selects and observes the feature level; `upgrade`: raises it during the faults
//! - `process`: runs the server's own jobs on a machine
//! - `setup`: creates the cluster; `final_state`: checks it at the end; `findings`: collects violations
//! - [`bug`]: known bugs to enable; [`trace`]: a digest to check that runs are deterministic
//!
//! The seed chooses everything: cluster size, network conditions, faults, load. First faults are
//! injected under load; then they end, and the cluster must converge, serve, and have all
//! acknowledged writes.

#![expect(clippy::format_push_string, reason = "a report is written once, for people")]

pub mod bug;
pub mod client;
mod clocks;
mod digests;
pub mod faults;
mod final_state;
mod findings;
pub mod host;
mod jobs;
mod journal;
mod levels;
mod load;
pub mod machine;
pub mod network;
mod process;
mod recording;
mod replay;
mod setup;
mod sites;
mod staging;
mod staleness;
mod tenant;
mod terms;
pub mod trace;
mod upgrade;
pub mod workload;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use conclave_raft::testing::sim as raft_sim;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::checker::Violation;
use crate::checker::terms::TermChecker;
use crate::drill::report::{Verdict, commit};
use crate::rng::Rng;
use bug::Bug;
use client::{Finished, SimulationState};
use final_state::{HEAL_TIMEOUT, check_final_state, wait_converged};
use findings::HARNESS;
use journal::Journal;
use network::{NetworkConditions, SimNetwork};
use terms::sample_terms;
use trace::Trace;
use workload::Workload;

/// With fewer acknowledged writes a seed is inconclusive.
const MIN_ACKNOWLEDGED_WRITES: usize = 20;
/// How often all terms are sampled.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

/// The report of a run with many seeds.
#[derive(Debug, Serialize)]
pub struct SimulationReport {
    /// What the clients did.
    pub workload: Workload,
    /// Number of seeds.
    pub seeds: u64,
    /// The first seed.
    pub from: u64,
    /// The number of seeds by the feature level that their cluster had when its faults began.
    pub levels: BTreeMap<u32, u64>,
    /// The number of seeds whose cluster rose to the newest level between two faults.
    pub upgrades: u64,
    /// Operations of all clients.
    pub operations: u64,
    /// Acknowledged writes among them.
    pub acknowledged: u64,
    /// Faults injected.
    pub faults: u64,
    /// Damaged disks that were repaired.
    pub repairs: u64,
    /// The acknowledged writes by the kind of their command.
    pub commands: BTreeMap<String, u64>,
    /// How often each situation of the workload was checked.
    pub coverage: BTreeMap<&'static str, u64>,
    /// Number of violations.
    pub violations: u64,
    /// Digest of all events of all seeds, in hex.
    pub trace_hash: String,
    /// The enabled bug, if any.
    pub bug: Option<String>,
    /// The seeds with violations.
    pub failures: Vec<FailedSeed>,
    /// The tested commit.
    pub commit: String,
    /// Duration in seconds.
    pub seconds: u64,
    /// With an enabled bug, `valid` means that it was found.
    pub verdict: Verdict,
}

/// A seed with violations.
#[derive(Debug, Clone, Serialize)]
pub struct FailedSeed {
    /// The seed.
    pub seed: u64,
    /// The violations.
    pub violations: Vec<String>,
    /// The command that repeats it.
    pub replay: String,
}

impl SimulationReport {
    fn add(&mut self, seed: &SeedResult) {
        *self.levels.entry(seed.level).or_default() += 1;
        self.upgrades += u64::from(seed.is_upgraded);
        self.operations += seed.operations;
        self.acknowledged += seed.acknowledged;
        self.faults += seed.faults;
        self.repairs += seed.repairs;
        for (kind, count) in &seed.commands {
            *self.commands.entry(kind.clone()).or_default() += count;
        }
        for (situation, count) in &seed.coverage {
            *self.coverage.entry(situation).or_default() += count;
        }
        self.violations += seed.violations.len() as u64;
    }

    /// The report as text.
    pub fn to_text(&self) -> String {
        let mut text = format!(
            "sim: {:?}: {} seeds from {}, {} operations, {} acknowledged writes, {} faults, \
             {} violations in {} s\ntrace hash {} (commit {})\n",
            self.verdict,
            self.seeds,
            self.from,
            self.operations,
            self.acknowledged,
            self.faults,
            self.violations,
            self.seconds,
            self.trace_hash,
            self.commit
        );
        for (level, count) in &self.levels {
            text += &format!("{count:>9}  seeds at feature level {level}\n");
        }
        text += &format!("{:>9}  upgrades during faults\n", self.upgrades);
        text += &format!("{:>9}  repairs of damaged disks\n", self.repairs);
        for (kind, count) in &self.commands {
            text += &format!("{count:>9}  accepted {kind}\n");
        }
        for (situation, count) in &self.coverage {
            text += &format!("{count:>9}  {situation}\n");
        }
        if let Some(bug) = &self.bug {
            text.push_str(&match self.failures.first() {
                Some(failure) => format!("bug {bug} was found by seed {}\n", failure.seed),
                None => format!("bug {bug} was NOT found\n"),
            });
        }
        for failure in self.failures.iter().take(5) {
            text += &format!("seed {}:\n", failure.seed);
            for violation in failure.violations.iter().take(4) {
                text += &format!("  - {violation}\n");
            }
            text += &format!("  repeat with: {}\n", failure.replay);
        }
        text
    }
}

/// The result of one seed.
#[derive(Debug, Default)]
pub struct SeedResult {
    /// The feature level of the cluster when its faults began; 0 if it could not be created.
    pub level: u32,
    /// Whether the cluster rose to the newest level between two faults.
    pub is_upgraded: bool,
    /// Operations of all clients.
    pub operations: u64,
    /// Acknowledged writes among them.
    pub acknowledged: u64,
    /// Faults injected.
    pub faults: u64,
    /// Damaged disks that were repaired.
    pub repairs: u64,
    /// The acknowledged writes by the kind of their command.
    pub commands: BTreeMap<String, u64>,
    /// How often each situation of the workload was checked.
    pub coverage: BTreeMap<&'static str, u64>,
    /// The violations.
    pub violations: Vec<Violation>,
    /// Digest of all events.
    pub trace_hash: u64,
}

impl SeedResult {
    /// Whether the system under test violated a guarantee. Failures of the simulation do not count.
    pub fn has_violation(&self) -> bool {
        self.violations.iter().any(|violation| violation.invariant != HARNESS)
    }
}

/// Runs `seeds` seeds, starting at `from`. A bug selects its own workload, and the run stops at the
/// first seed that finds it.
///
/// # Errors
/// When there is no bug with that name.
pub fn run(
    workload: Workload,
    from: u64,
    seeds: u64,
    bug: Option<&str>,
) -> Result<SimulationReport, String> {
    let name = bug;
    let bug = match name {
        Some(name) => Some(Bug::parse(name).ok_or_else(|| format!("unknown bug {name:?}"))?),
        None => None,
    };
    let workload = bug.map_or(workload, Bug::workload);
    let stopwatch = crate::stopwatch::Stopwatch::start();
    let next = AtomicU64::new(0);
    let done: Mutex<BTreeMap<u64, SeedResult>> = Mutex::default();
    let threads = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                loop {
                    let number = next.fetch_add(1, Ordering::SeqCst);
                    if number >= seeds {
                        return;
                    }
                    let simulated = simulate(workload, from + number, bug);
                    let found = simulated.has_violation();
                    let mut done = done.lock().unwrap_or_else(PoisonError::into_inner);
                    done.insert(from + number, simulated);
                    drop(done);
                    if bug.is_some() && found {
                        next.store(seeds, Ordering::SeqCst);
                    }
                }
            });
        }
    });
    let mut done = done.into_inner().unwrap_or_else(PoisonError::into_inner);
    if bug.is_some() {
        // Drop later seeds of other threads, so that the result does not depend on timing.
        let first = done.iter().find(|(_, simulated)| simulated.has_violation());
        if let Some(first) = first.map(|(seed, _)| *seed) {
            done.retain(|seed, _| *seed <= first);
        }
    }

    let is_broken = done.values().any(SeedResult::has_violation);
    let trace = Trace::default();
    let mut report = SimulationReport {
        workload,
        seeds: done.len() as u64,
        from,
        levels: BTreeMap::new(),
        upgrades: 0,
        operations: 0,
        acknowledged: 0,
        faults: 0,
        repairs: 0,
        commands: BTreeMap::new(),
        coverage: BTreeMap::new(),
        violations: 0,
        trace_hash: String::new(),
        bug: name.map(str::to_owned),
        failures: Vec::new(),
        commit: commit(),
        seconds: stopwatch.seconds(),
        verdict: Verdict::Valid,
    };
    for (seed, simulated) in done {
        trace.event(seed, "seed", &[simulated.trace_hash], b"");
        report.add(&simulated);
        if !simulated.violations.is_empty() {
            let option = name.map_or_else(
                || format!(" --workload {}", workload.name()),
                |name| format!(" --bug {name}"),
            );
            report.failures.push(FailedSeed {
                seed,
                violations: simulated.violations.iter().map(ToString::to_string).collect(),
                replay: format!(
                    "cargo run --release -p conclave-chaos -- sim --seeds 1 --from {seed}{option}"
                ),
            });
        }
    }
    report.trace_hash = format!("{:016x}", trace.hash());
    if is_broken != bug.is_some() {
        report.verdict = Verdict::Invalid;
    } else if bug.is_none() && !report.failures.is_empty() {
        report.verdict = Verdict::Unknown;
    }
    Ok(report)
}

/// Runs one seed in this thread.
pub fn simulate(workload: Workload, seed: u64, bug: Option<Bug>) -> SeedResult {
    raft_sim::seed(Some(seed));
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let simulated = match runtime {
        Ok(runtime) => {
            let local = tokio::task::LocalSet::new();
            local.block_on(&runtime, simulate_in_runtime(workload, seed, bug))
        }
        Err(error) => harness_failure(&error.to_string()),
    };
    raft_sim::seed(None);
    simulated
}

fn harness_failure(detail: &str) -> SeedResult {
    let violation = Violation { invariant: HARNESS, detail: detail.to_owned() };
    SeedResult { violations: vec![violation], ..SeedResult::default() }
}

async fn simulate_in_runtime(workload: Workload, seed: u64, bug: Option<Bug>) -> SeedResult {
    let rng = Rng::new(seed);
    let trace = if workload == Workload::Jobs { Trace::without_bytes() } else { Trace::default() };
    let network = SimNetwork::new(rng.fork("network"), trace.clone());
    let level = levels::initial(workload, seed);
    let finished = match workload {
        Workload::Sites => Box::pin(sites::run(level, rng, bug, network, trace)).await,
        Workload::Jobs => Box::pin(jobs::run(level, rng, bug, network, trace)).await,
        Workload::Secrets | Workload::Journal | Workload::Staged => {
            match Box::pin(setup::create_cluster(workload, level, &rng, bug, &network, trace)).await
            {
                Ok(simulation) => Box::pin(run_phases(simulation, rng, network)).await,
                Err(error) => Err(error),
            }
        }
    };
    finished.map_or_else(|error| harness_failure(&error), result_of)
}

fn result_of(Finished { simulation, faults, repairs }: Finished) -> SeedResult {
    let (history, mut commands) = (simulation.history.take(), BTreeMap::new());
    for kind in simulation.accepted.take().into_values() {
        *commands.entry(kind).or_default() += 1;
    }
    let acknowledged: u64 = commands.values().sum();
    SeedResult {
        level: simulation.fault_levels.first().unwrap_or_else(|| simulation.level()),
        is_upgraded: simulation.fault_levels.has_risen(),
        operations: history.operations().len() as u64 - history.acknowledged() + acknowledged,
        acknowledged,
        faults,
        repairs,
        commands,
        coverage: simulation.findings.coverage.take(),
        violations: simulation.findings.violations.take(),
        trace_hash: simulation.trace.hash(),
    }
}

/// Runs the load with faults, then without, and checks the result.
async fn run_phases(
    simulation: Rc<SimulationState>,
    rng: Rng,
    network: SimNetwork,
) -> Result<Finished, String> {
    let tenant = tenant::start(&simulation, &rng).await?;
    let initial = simulation.accepted.borrow().len();
    let acknowledged = || simulation.accepted.borrow().len() - initial;
    let stop = Rc::new(RefCell::new(false));
    let terms = Rc::new(RefCell::new(TermChecker::default()));
    let mut tasks = Vec::new();
    let (clients, mut journal) = match simulation.workload {
        Workload::Secrets | Workload::Sites | Workload::Jobs => {
            (rng.fork("shape of load").between(2, 5), None)
        }
        // A member prepares one change at a time, so two clients that stage would mostly cancel each other's preparations.
        Workload::Staged if tenant.is_some() => (1, None),
        Workload::Journal | Workload::Staged => {
            let journal = Journal::start(Rc::clone(&simulation), rng.fork("journal")).await;
            (1, Some(journal.map_err(|error| error.to_string())?))
        }
    };
    for number in 0..clients {
        let rng = rng.fork(&format!("client {number}"));
        let client = client::run(Rc::clone(&simulation), rng, number, Rc::clone(&stop));
        tasks.push(tokio::task::spawn_local(client));
    }
    let (watched, seen, over) = (Rc::clone(&simulation), Rc::clone(&terms), Rc::clone(&stop));
    let line = network.clone();
    tasks.push(tokio::task::spawn_local(async move {
        let mut staleness = staleness::StalenessChecker::default();
        while !*over.borrow() {
            staleness.sample(&watched);
            sample_terms(&watched, &line, &seen);
            sleep(SAMPLE_INTERVAL).await;
        }
    }));

    let mut faults =
        faults::Faults::new(Rc::clone(&simulation), network.clone(), rng.fork("faults"));
    let mut violations = faults.run(&terms).await;
    network.heal();
    network.set_conditions(NetworkConditions::GOOD);
    network.set_narrow_link(None);
    faults.disarm();
    violations.extend(faults.restart_all().await);
    // Keep the load running for a while, so that recovery happens under load.
    sleep(simulation.workload.scaled(2_000)).await;
    let deadline = Instant::now() + HEAL_TIMEOUT;
    while acknowledged().min(journal.as_ref().map_or(usize::MAX, Journal::accepted))
        < MIN_ACKNOWLEDGED_WRITES
        && Instant::now() < deadline
    {
        sleep(SAMPLE_INTERVAL).await;
    }
    tenant::stop(&simulation, tenant);
    tasks.extend(journal.iter_mut().flat_map(Journal::stop));
    stop.replace(true);
    for task in tasks {
        if let Err(error) = task.await {
            violations.push(Violation { invariant: "I13 no panic", detail: error.to_string() });
        }
    }
    violations.extend(faults.restart_all().await);
    violations.extend(wait_converged(&simulation).await);
    // I11: after the faults a write must succeed and reach all nodes.
    if !client::final_write_succeeds(&simulation, rng.fork("proof")).await {
        let detail = "writes still fail after the faults".to_owned();
        violations.push(Violation { invariant: "I11 service", detail });
    }
    violations.extend(wait_converged(&simulation).await);
    sample_terms(&simulation, &network, &terms);
    violations.extend(terms.take().into_violations());
    violations.extend(check_final_state(&simulation, &simulation.history.borrow()));
    if acknowledged() < MIN_ACKNOWLEDGED_WRITES {
        let detail = format!("only {} writes were acknowledged", acknowledged());
        violations.push(Violation { invariant: HARNESS, detail });
    }
    simulation.findings.violations.borrow_mut().extend(violations);
    replay::check(&simulation);
    if let Some(journal) = journal {
        journal.finish().await;
    }
    Ok(Finished { simulation, faults: faults.injected(), repairs: faults.repairs() })
}
