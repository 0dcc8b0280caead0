//! Seeded simulation: whole clusters in one thread, with the real state machine and consensus, over a
//! simulated network, disks and time.
//!
//! - [`network`]: delay, loss, duplication, partitions; [`machine`]: a disk and its node process;
//!   [`host`]: its clocks
//! - [`client`]: the recorded load; [`faults`]: injected faults
//! - [`bug`]: known bugs to enable; [`trace`]: a digest to check that runs are deterministic
//!
//! The seed chooses everything: cluster size, network conditions, faults, load. First faults are
//! injected under load; then they end, and the cluster must converge, serve, and have all
//! acknowledged writes.

#![expect(clippy::format_push_string, reason = "a report is written once, for people")]

pub mod bug;
pub mod client;
pub mod faults;
pub mod host;
pub mod machine;
pub mod network;
mod terms;
pub mod trace;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use conclave_domain::command::{Actor, Command, Envelope, LoadMode, codec as command_codec};
use conclave_domain::id::{AccountName, Id, ResourceKind, RoleId};
use conclave_domain::outcome;
use conclave_domain::records::{Digest, NewApiKey, RequestId, Sealed, SigningKey};
use conclave_domain::time::Timestamp;
use conclave_policy::{LoadRequest, PolicyRules, plan};
use conclave_raft::{ChangeError, NodeRole, sim as raft_sim};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::checker::convergence::{self, NodeState};
use crate::checker::terms::TermChecker;
use crate::checker::{self, Violation, versions};
use crate::drill::report::{Verdict, commit};
use crate::history::{FinalVersions, History};
use crate::rng::Rng;
use bug::Bug;
use client::SimulationState;
use machine::Machine;
use network::{NetworkConditions, SimNetwork};
use terms::sample_terms;
use trace::Trace;

/// Number of secrets: enough for all writes of a simulation.
const SECRETS: usize = 120;
/// Simulated time for a cluster to converge after the faults. Far longer than it needs.
const HEAL_TIMEOUT: Duration = Duration::from_mins(1);
/// With fewer acknowledged writes a seed is inconclusive.
const MIN_ACKNOWLEDGED_WRITES: u64 = 20;
/// Marks failures of the simulation itself.
const HARNESS: &str = "harness";
/// Pause between two tries of a membership change.
const CHANGE_RETRY_DELAY: Duration = Duration::from_millis(20);
/// How often all terms are sampled.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

/// The report of a run with many seeds.
#[derive(Debug, Serialize)]
pub struct SimulationReport {
    /// Number of seeds.
    pub seeds: u64,
    /// The first seed.
    pub from: u64,
    /// Operations of all clients.
    pub operations: u64,
    /// Acknowledged writes among them.
    pub acknowledged: u64,
    /// Faults injected.
    pub faults: u64,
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
    /// Operations of all clients.
    pub operations: u64,
    /// Acknowledged writes among them.
    pub acknowledged: u64,
    /// Faults injected.
    pub faults: u64,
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

/// Runs `seeds` seeds, starting at `from`. With a bug it stops at the first seed that finds it.
///
/// # Errors
/// When there is no bug with that name.
pub fn run(from: u64, seeds: u64, bug: Option<&str>) -> Result<SimulationReport, String> {
    let name = bug;
    let bug = match name {
        Some(name) => Some(Bug::parse(name).ok_or_else(|| format!("unknown bug {name:?}"))?),
        None => None,
    };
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
                    let simulated = simulate(from + number, bug);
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
        seeds: done.len() as u64,
        from,
        operations: 0,
        acknowledged: 0,
        faults: 0,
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
        report.operations += simulated.operations;
        report.acknowledged += simulated.acknowledged;
        report.faults += simulated.faults;
        report.violations += simulated.violations.len() as u64;
        if !simulated.violations.is_empty() {
            let option = name.map_or_else(String::new, |name| format!(" --bug {name}"));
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
pub fn simulate(seed: u64, bug: Option<Bug>) -> SeedResult {
    raft_sim::seed(Some(seed));
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let simulated = match runtime {
        Ok(runtime) => {
            let local = tokio::task::LocalSet::new();
            local.block_on(&runtime, simulate_in_runtime(seed, bug))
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

async fn simulate_in_runtime(seed: u64, bug: Option<Bug>) -> SeedResult {
    let rng = Rng::new(seed);
    let trace = Trace::default();
    let network = SimNetwork::new(rng.fork("network"), trace.clone());
    match Box::pin(create_cluster(&rng, bug, &network, trace)).await {
        Ok(simulation) => Box::pin(run_phases(simulation, rng, network)).await,
        Err(error) => harness_failure(&error),
    }
}

/// Creates the cluster without faults: members, an account, secrets.
async fn create_cluster(
    rng: &Rng,
    bug: Option<Bug>,
    network: &SimNetwork,
    trace: Trace,
) -> Result<Rc<SimulationState>, String> {
    let mut shape = rng.fork("shape");
    let voters: u64 = if shape.chance(300) { 5 } else { 3 };
    let followers = u64::from(shape.chance(400));
    let mut machines: Vec<Machine> = (1..=voters + followers)
        .map(|id| {
            let role = if id <= voters { NodeRole::Voter } else { NodeRole::Follower };
            Machine::new(id, role, shape.next_u64(), voters, bug)
        })
        .collect();
    if let Some((founder, others)) = machines.split_first_mut() {
        for machine in others {
            machine.set_founder(founder);
        }
    }
    for machine in &mut machines {
        machine.skew_ms = i64::try_from(shape.below(10_000_000)).unwrap_or(0) - 5_000_000;
        machine.start(network).await?;
    }
    let process = |at: usize| machines[at].running.clone().ok_or("a machine is down".to_owned());
    let first = process(0)?.handle;
    first.initialize(machines[0].info()).await.map_err(|error| error.to_string())?;
    let leads = |leader| leader == Some(1);
    first.wait_leader(HEAL_TIMEOUT, leads).await.map_err(|error| error.to_string())?;
    for machine in &machines[1..] {
        retry_change(async || first.add_follower(machine.id, machine.info()).await)
            .await
            .map_err(|error| format!("adding {}: {error}", machine.id))?;
        if machine.role == NodeRole::Voter {
            retry_change(async || first.promote(machine.id, HEAL_TIMEOUT).await)
                .await
                .map_err(|error| format!("promoting {}: {error}", machine.id))?;
        }
    }

    let admin = admin().ok_or("invalid id of the administrator")?;
    let mut keys = rng.fork("keys");
    let secrets: Vec<(Arc<str>, usize)> =
        (0..SECRETS).map(|number| (format!("s{number}").as_str().into(), 0)).collect();
    let mut propose = async |body| {
        let envelope = Envelope {
            request_id: RequestId(keys.bytes()),
            actor: Actor::Node,
            at: Timestamp(1),
            client_ip: String::new(),
            body,
        };
        let reply = first.propose(command_codec::encode(&envelope)).await;
        let reply = reply.map_err(|error| error.to_string())?.reply;
        match outcome::codec::decode(&reply) {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(rejection)) => Err(rejection.to_string()),
            Err(error) => Err(error.to_string()),
        }
    };
    let signing_key = SigningKey { id: "k".to_owned(), public: vec![1], private: Sealed(vec![2]) };
    let admin_key = || NewApiKey { sealed: Sealed(vec![3]), digest: Digest([4; 32]) };
    let account = admin.account().clone();
    propose(Command::CreateAccount { account, signing_key, admin_key: admin_key() }).await?;
    let load = load_policy(&process(0)?.state, &admin, &secrets, admin_key)?;
    let load = Envelope {
        request_id: RequestId([7; 16]),
        actor: Actor::Role(admin.clone()),
        at: Timestamp(2),
        client_ip: String::new(),
        body: load,
    };
    let loaded = first.propose(command_codec::encode(&load)).await;
    let loaded = loaded.map_err(|error| error.to_string())?.reply;
    if let Ok(Err(rejection)) = outcome::codec::decode(&loaded) {
        return Err(rejection.to_string());
    }
    Ok(Rc::new(SimulationState {
        machines: RefCell::new(machines),
        history: RefCell::new(History::default()),
        secrets: RefCell::new(secrets),
        admin,
        start: Instant::now(),
        trace,
    }))
}

/// Changes the membership, with retries while an earlier change is in progress.
async fn retry_change(
    change: impl AsyncFn() -> Result<u64, ChangeError>,
) -> Result<(), ChangeError> {
    let deadline = Instant::now() + HEAL_TIMEOUT;
    loop {
        match change().await {
            Ok(_) | Err(ChangeError::AlreadyAMember(_)) => return Ok(()),
            Err(ChangeError::InProgress | ChangeError::NotCaughtUp { .. })
                if Instant::now() < deadline =>
            {
                sleep(CHANGE_RETRY_DELAY).await;
            }
            Err(error) => return Err(error),
        }
    }
}

fn admin() -> Option<RoleId> {
    Id::new(AccountName::new("sim").ok()?, ResourceKind::User, "admin").ok()
}

/// The command that declares the secrets, planned as in the HTTP API.
fn load_policy(
    state: &conclave_storage::state::StateStore,
    admin: &RoleId,
    secrets: &[(Arc<str>, usize)],
    key: impl Fn() -> NewApiKey,
) -> Result<Command, String> {
    let root = Id::new(admin.account().clone(), ResourceKind::Policy, "root")
        .map_err(|e| e.to_string())?;
    let lines: Vec<String> =
        secrets.iter().map(|(name, _)| format!("- !variable {name}\n")).collect();
    let text = lines.concat();
    let rules = PolicyRules::default();
    let mode = LoadMode::Append;
    let request = LoadRequest { policy: &root, mode, text: &text, actor: admin.into(), rules };
    let plan = state.read(|view| plan(view.state, &request)).map_err(|error| error.to_string())?;
    let based_on = plan.based_on;
    Ok(Command::LoadPolicy {
        policy: root,
        mode: LoadMode::Append,
        text_sha256: "0".repeat(64),
        changes: plan.into_changes(|_| key()),
        text,
        based_on,
    })
}

/// Runs the load with faults, then without, and checks the result.
async fn run_phases(simulation: Rc<SimulationState>, rng: Rng, network: SimNetwork) -> SeedResult {
    let stop = Rc::new(RefCell::new(false));
    let terms = Rc::new(RefCell::new(TermChecker::default()));
    let mut tasks = Vec::new();
    let clients = rng.fork("shape of load").between(3, 8);
    for number in 0..clients {
        let rng = rng.fork(&format!("client {number}"));
        let client = client::run(Rc::clone(&simulation), rng, number, Rc::clone(&stop));
        tasks.push(tokio::task::spawn_local(client));
    }
    let (watched, seen, over) = (Rc::clone(&simulation), Rc::clone(&terms), Rc::clone(&stop));
    let line = network.clone();
    tasks.push(tokio::task::spawn_local(async move {
        while !*over.borrow() {
            sample_terms(&watched, &line, &seen);
            sleep(SAMPLE_INTERVAL).await;
        }
    }));

    let mut faults =
        faults::Faults::new(Rc::clone(&simulation), network.clone(), rng.fork("faults"));
    let mut violations = faults.run(&terms).await;
    network.heal();
    network.set_conditions(NetworkConditions::GOOD);
    faults.disarm();
    violations.extend(faults.restart_all().await);
    // Keep the load running for a while, so that recovery happens under load.
    sleep(Duration::from_secs(2)).await;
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
    let history = simulation.history.take();
    violations.extend(check_final_state(&simulation, &history));
    let acknowledged = history.acknowledged();
    if acknowledged < MIN_ACKNOWLEDGED_WRITES {
        let detail = format!("only {acknowledged} writes were acknowledged");
        violations.push(Violation { invariant: HARNESS, detail });
    }
    SeedResult {
        operations: history.operations().len() as u64,
        acknowledged,
        faults: faults.injected(),
        violations,
        trace_hash: simulation.trace.hash(),
    }
}

/// Waits until all nodes follow one leader, have applied its whole log, and serve reads.
async fn wait_converged(simulation: &SimulationState) -> Option<Violation> {
    let deadline = Instant::now() + HEAL_TIMEOUT;
    let mut proof = 0;
    loop {
        let handles: Vec<_> = {
            let machines = simulation.machines.borrow();
            machines
                .iter()
                .filter_map(|machine| Some(machine.running.as_ref()?.handle.clone()))
                .collect()
        };
        let statuses: Vec<_> = handles.iter().map(conclave_raft::RaftHandle::status).collect();
        let everybody = statuses.len() == simulation.machines.borrow().len();
        let leader = statuses.iter().find(|status| status.leader == Some(status.node_id));
        let is_level = leader.is_some_and(|leader| {
            everybody
                && statuses.iter().all(|status| {
                    status.leader == Some(leader.node_id) && status.applied == leader.last_log
                })
        });
        if is_level && proof > 0 {
            return None;
        }
        if is_level {
            // A successful read barrier shows that a node serves reads.
            let mut served = true;
            for handle in &handles {
                served &= handle.read_barrier().await.is_ok();
            }
            proof += u64::from(served);
        }
        if Instant::now() > deadline {
            let detail = statuses
                .iter()
                .map(|status| {
                    let (id, state, term) = (status.node_id, status.state.as_str(), status.term);
                    let failure = status.failure.clone().unwrap_or_default();
                    format!(
                        "node {id} {state} term {term} log {:?} applied {:?} {failure}",
                        status.last_log, status.applied
                    )
                })
                .collect::<Vec<_>>()
                .join("; ");
            let detail =
                format!("not converged within {HEAL_TIMEOUT:?} after the faults: {detail}");
            return Some(Violation { invariant: "I10 convergence", detail });
        }
        sleep(Duration::from_millis(50)).await;
    }
}

/// Reads the final state of all nodes and runs all checkers.
fn check_final_state(simulation: &SimulationState, history: &History) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut states = Vec::new();
    let mut finals: Option<(u64, BTreeMap<Arc<str>, FinalVersions>)> = None;
    for machine in simulation.machines.borrow().iter() {
        let Some(running) = &machine.running else { continue };
        if let Some(fault) = running.storage_error() {
            let detail = format!("node {}: {fault}", machine.id);
            violations.push(Violation { invariant: "no fault without cause", detail });
        }
        match running.state.state_hash() {
            Ok(hash) => states.push(NodeState {
                node: machine.id,
                applied: hash.index,
                state_hash: hash.hash,
            }),
            Err(error) => {
                let detail = format!("node {}: {error}", machine.id);
                violations.push(Violation { invariant: "I10 convergence", detail });
            }
        }
        let mut lists = BTreeMap::new();
        for (secret, _) in simulation.secrets.borrow().iter() {
            let id = client::variable_id(&simulation.admin, secret);
            let shown: Vec<_> = running.state.read(|view| {
                let versions = view.state.secret(&id).into_iter().flat_map(|s| s.versions.keys());
                versions
                    .map(|version| {
                        let value = view.secret_value(&id, *version).ok().flatten();
                        let value = value
                            .map_or("version without value".into(), |v| client::sealed_text(&v));
                        (version.0, value)
                    })
                    .collect()
            });
            match versions::build_list(secret, machine.id, shown) {
                Ok(list) => drop(lists.insert(Arc::clone(secret), list)),
                Err(gap) => violations.push(gap),
            }
        }
        match &finals {
            None => finals = Some((machine.id, lists)),
            Some((first, first_lists)) => {
                violations.extend(first_lists.iter().filter_map(|(secret, expected)| {
                    let actual = lists.get(secret).cloned().unwrap_or_default();
                    versions::check_same(secret, (*first, expected), (machine.id, &actual))
                }));
            }
        }
    }
    violations.extend(convergence::check(&states));
    let judgement =
        checker::check_history(history, &finals.map(|(_, lists)| lists).unwrap_or_default());
    if judgement.undecided > 0 {
        let detail = format!("{} histories were too complex to check", judgement.undecided);
        violations.push(Violation { invariant: HARNESS, detail });
    }
    violations.extend(judgement.violations);
    violations
}
