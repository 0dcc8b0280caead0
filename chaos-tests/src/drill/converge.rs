//! Random network faults, kills and membership changes, up to three at a time, in a cluster of five
//! voters and three followers behind HAProxy, under a light load. After the last fault all members
//! must have the same state hash within [`MAX_CONVERGENCE_TIME`]. Then restarts of a standby and a
//! follower must not cause an election.
//!
//! Faults are chosen by the seed and the current members.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::Exit;
use conclave_operations::{RemoveMember, TransferLeader};
use conclave_server::admin::client::send;
use conclave_server::membership::seed::SeedRole;
use rustix::io::Errno;
use rustix::process::{Pid, setpriority_process};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use super::probe::TermMonitor;
use super::report::DrillReport;
use super::results::Percentiles;
use super::steps::{DrillOptions, finish, highest_term, secret_names, verify_on};
use crate::checker::{Violation, convergence};
use crate::node_client::NodeClient;
use crate::process::cluster::{Cluster, ClusterConfig, Environment, join_cluster};
use crate::process::command::HarnessError;
use crate::process::network::Impairment;
use crate::process::node::{NodeProcess, Program};
use crate::retrying_load::{RetryingLoad, RetryingLoadConfig};
use crate::rng::Rng;
use crate::workload::{RunClock, secrets_needed};

/// How long faults are injected.
const FAULT_DURATION: Duration = Duration::from_secs(15);
/// Maximum number of concurrent faults.
const MAX_CONCURRENT_FAULTS: usize = 3;
/// How often faults are started and ended.
const TICK: Duration = Duration::from_millis(20);
/// All members must have the same state within this time after the last fault.
const MAX_CONVERGENCE_TIME: Duration = Duration::from_secs(15);
/// How long to wait in order to measure a late convergence.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_mins(1);
/// Timeout of one try of a join or a removal.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(20);
/// Limits for the number of voters and followers.
const VOTERS_MIN: usize = 3;
const VOTERS_MAX: usize = 7;
const FOLLOWERS_MIN: usize = 1;
const FOLLOWERS_MAX: usize = 5;
/// Network numbers of voters, which the load balancer knows, and of followers.
const VOTER_NUMBERS: Range<u8> = 1..6;
const MORE_VOTER_NUMBERS: Range<u8> = 11..15;
const MORE_FOLLOWER_NUMBERS: Range<u8> = 21..27;
/// See [`prioritize_raft`].
const RAFT_NICENESS: i32 = -15;
/// Parts of the log lines that can explain an election, and how many such lines are reported for each node.
const ELECTION_CLUES: [&str; 5] = ["leader.", "raft.timings", "membership.", "WARN", "ERROR"];
const CLUES_PER_NODE: usize = 6;

/// A join or a removal in progress.
type ChangeTask = JoinHandle<Result<(), HarnessError>>;

/// A requested join or removal.
struct MembershipChange {
    name: String,
    is_join: bool,
    /// None when it failed; it is retried after the faults.
    task: Option<ChangeTask>,
}

/// How a fault ends.
enum FaultEnd {
    Remove(Vec<Impairment>),
    /// Unplug and replug the link this many more times.
    Flap(u8, u32),
    /// Remove the impairments one by one in random order.
    Swizzle(Vec<Impairment>),
    Restart(String),
    /// Nothing to end, as after a join or removal.
    Nothing,
}

/// One of the concurrent faults, if any, and when it starts or ends.
struct FaultSlot {
    next: Instant,
    end: Option<FaultEnd>,
}

struct FaultRun<'a> {
    cluster: &'a mut Cluster,
    monitor: &'a TermMonitor,
    rng: Rng,
    changes: Vec<MembershipChange>,
    /// Active impairments.
    impairments: Vec<Impairment>,
    next_name: u32,
    counts: BTreeMap<&'static str, u64>,
}

/// Runs the drill.
pub(super) async fn run(
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let config = ClusterConfig {
        voters: 5,
        followers: 3,
        environment: Environment::Namespaces,
        ..ClusterConfig::default()
    };
    let mut cluster = Cluster::create(options.adapt(config)).await?;
    let numbers: Vec<u8> = VOTER_NUMBERS.chain(MORE_VOTER_NUMBERS).collect();
    let balancer = cluster.start_balancer_for(&numbers).await?;
    let watch = TermMonitor::start(&mut cluster).await?;
    let client = cluster.client(0)?.with_address(0, balancer.address());
    let clock = RunClock::start();
    let mut times = Vec::new();
    for number in 0..options.trials {
        match run_trial(&mut cluster, &watch, &client, clock, number, options, report).await {
            Ok(time) => {
                let ms = time.as_millis();
                eprintln!("converge {}/{}: converged after {ms} ms", number + 1, options.trials);
                times.push(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX));
            }
            Err(error) => {
                report.add_inconclusive(format!("storm {number}: {error}"));
                break;
            }
        }
        report.trials += 1;
    }
    watch.stop(report).await;
    report.converged_ms = Percentiles::from_nanos(times);
    drop(balancer);
    finish(cluster, options, report);
    Ok(())
}

async fn run_trial(
    cluster: &mut Cluster,
    watch: &TermMonitor,
    client: &NodeClient,
    clock: RunClock,
    number: u32,
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<Duration, HarnessError> {
    let mut rng = Rng::new(options.seed).fork(&format!("storm {number}"));
    cluster.wait_healthy().await?;
    prioritize_raft(cluster)?;
    let pace = RetryingLoadConfig {
        writes: 20,
        reads: 20,
        connections: 16,
        deadline: Duration::from_secs(4),
        retry_for: Duration::from_secs(4),
    };
    let secrets = secret_names(&format!("s{number}"), secrets_needed(pace.writes, 90));
    cluster.declare_secrets(&secrets).await?;
    let login = Arc::clone(&cluster.admin);
    let clients = RetryingLoad::start(client, login, secrets, pace, clock, rng.fork("load"));

    let mut storm = FaultRun {
        monitor: watch,
        rng: rng.fork("storm"),
        changes: Vec::new(),
        impairments: Vec::new(),
        next_name: number * 100,
        counts: BTreeMap::new(),
        cluster,
    };
    storm.inject_faults().await?;
    eprintln!("storm {number}: {:?}", storm.counts);
    for (kind, count) in &storm.counts {
        *report.troubles.entry((*kind).to_owned()).or_default() += count;
    }
    storm.heal()?;
    let healed = (Instant::now(), clock.now());
    storm.finish_changes(healed.0).await?;
    prioritize_raft(cluster)?;
    let is_back = clients.wait_write_after(healed.1, CONVERGENCE_TIMEOUT).await;
    let (history, _) = clients.stop().await;
    let time = wait_converged(cluster, healed.0).await?;
    if !is_back || (time > MAX_CONVERGENCE_TIME && !options.shared_machine) {
        let detail = format!(
            "trial {number}: converged {time:?} after the last fault (limit {MAX_CONVERGENCE_TIME:?}), \
             writes {}",
            if is_back { "succeed" } else { "fail" }
        );
        report.add_violations([Violation { invariant: "I10 convergence in time", detail }]);
    }
    verify_on(cluster, &history, report, 0..1).await?;
    report.add_violations(convergence::check(&cluster.node_states().await?));
    check_restarts(cluster, number, &mut rng, report).await?;
    Ok(time)
}

/// Waits until all members have the same state hash. Returns the time since `from`.
async fn wait_converged(cluster: &mut Cluster, from: Instant) -> Result<Duration, HarnessError> {
    cluster.wait_healthy().await?;
    match convergence::check(&cluster.node_states().await?).first() {
        Some(broken) => Err(HarnessError(broken.to_string())),
        None => Ok(from.elapsed()),
    }
}

/// Restarts a standby and a follower, each by SIGKILL and by SIGTERM: the term must not change.
async fn check_restarts(
    cluster: &mut Cluster,
    number: u32,
    rng: &mut Rng,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let turns =
        [SeedRole::Voter, SeedRole::Follower].into_iter().flat_map(|r| [(r, true), (r, false)]);
    for (role, kill) in turns {
        let before = highest_term(&cluster.wait_healthy().await?);
        prioritize_raft(cluster)?;
        let leader = cluster.wait_leader(None).await?;
        let others: Vec<usize> = (0..cluster.nodes.len())
            .filter(|at| *at != leader && cluster.nodes[*at].spec.role == role)
            .collect();
        let Some(at) = rng.pick(&others).copied() else { continue };
        let node = &mut cluster.nodes[at];
        if kill {
            node.kill().await?;
        } else {
            node.stop().await?;
        }
        sleep(Duration::from_millis(rng.between(0, 1_000))).await;
        cluster.nodes[at].start()?;
        let after = highest_term(&cluster.wait_healthy().await?);
        report.restarts += 1;
        if after != before {
            let name = &cluster.nodes[at].spec.name;
            let clues = election_clues(cluster)?.join("\n");
            let detail = format!(
                "trial {number}: the restart of {name} ({role:?}) changed the term from {before} to {after}\n{clues}"
            );
            report.add_violations([Violation { invariant: "no false election", detail }]);
        }
    }
    Ok(())
}

/// Lets the Raft threads of the running nodes run ahead of other threads. On its own machine, such a thread rarely
/// waits for a processor. Here it would wait behind the requests and the startup of all other nodes, and a leader whose
/// heartbeats are acknowledged too late gives way to an election.
fn prioritize_raft(cluster: &Cluster) -> std::io::Result<()> {
    for pid in cluster.nodes.iter().filter_map(NodeProcess::pid) {
        // A thread may end at any point.
        for thread in std::fs::read_dir(format!("/proc/{pid}/task"))?.flatten() {
            let name = std::fs::read(thread.path().join("comm")).unwrap_or_default();
            let id = thread.file_name().to_string_lossy().parse().ok().and_then(Pid::from_raw);
            if name.starts_with(b"raft") && id.is_some() {
                match setpriority_process(id, RAFT_NICENESS) {
                    Ok(()) | Err(Errno::SRCH) => {}
                    Err(error) => return Err(error.into()),
                }
            }
        }
    }
    Ok(())
}

/// The last lines of each node's log that can explain an election, in order of time.
fn election_clues(cluster: &Cluster) -> std::io::Result<Vec<String>> {
    let is_clue = |line: &&str| ELECTION_CLUES.iter().any(|clue| line.contains(clue));
    let mut clues = Vec::new();
    for node in &cluster.nodes {
        let log = std::fs::read(node.spec.log())?;
        let log = String::from_utf8_lossy(&log);
        let last = log.lines().rev().filter(is_clue).take(CLUES_PER_NODE);
        clues.extend(last.map(|line| format!("{line} ({})", node.spec.name)));
    }
    clues.sort();
    Ok(clues)
}

impl FaultRun<'_> {
    /// Starts and ends faults for the given time.
    async fn inject_faults(&mut self) -> Result<(), HarnessError> {
        let start = Instant::now();
        let mut fronts: Vec<FaultSlot> = (0..MAX_CONCURRENT_FAULTS)
            .map(|_| FaultSlot { next: start + self.pause(0, 800), end: None })
            .collect();
        while start.elapsed() < FAULT_DURATION {
            for front in &mut fronts {
                if Instant::now() < front.next {
                    continue;
                }
                *front = match front.end.take() {
                    Some(end) => self.end_fault(end)?,
                    None => self.start_fault().await?,
                };
            }
            self.collect_changes().await?;
            sleep(TICK).await;
        }
        Ok(())
    }

    fn pause(&mut self, from_ms: u64, to_ms: u64) -> Duration {
        Duration::from_millis(self.rng.between(from_ms, to_ms))
    }

    /// Starts a random fault.
    async fn start_fault(&mut self) -> Result<FaultSlot, HarnessError> {
        let numbers: Vec<u8> = self.cluster.numbers();
        let mut mixed = numbers.clone();
        self.rng.shuffle(&mut mixed);
        let (one, other) = (mixed[0], mixed[1]);
        let (kind, end) = match self.rng.below(12) {
            0 => ("isolated", FaultEnd::Remove(partition(&[one], &mixed[1..]))),
            1 => {
                let (left, right) = mixed.split_at(mixed.len() / 2);
                ("split in halves", FaultEnd::Remove(partition(left, right)))
            }
            2 => {
                // Two halves, and one node that reaches both.
                let (left, right) = mixed[1..].split_at((mixed.len() - 1) / 2);
                ("split around a bridge", FaultEnd::Remove(partition(left, right)))
            }
            3 => (
                "deaf to one",
                FaultEnd::Remove(vec![Impairment::DropFrom { node: one, to: other }]),
            ),
            4 => {
                let all = mixed[1..].iter().map(|to| Impairment::DropFrom { node: one, to: *to });
                ("deaf to all", FaultEnd::Remove(all.collect()))
            }
            5 => (
                "flapping",
                FaultEnd::Flap(one, u32::try_from(self.rng.between(1, 3)).unwrap_or(1)),
            ),
            6 => {
                let per_cent = u8::try_from(self.rng.between(5, 40)).unwrap_or(5);
                ("lossy", FaultEnd::Remove(vec![Impairment::PacketLoss { node: one, per_cent }]))
            }
            7 if !self.impairments.contains(&Impairment::LowBandwidth { node: one }) => {
                ("narrow", FaultEnd::Remove(vec![Impairment::LowBandwidth { node: one }]))
            }
            8 => {
                let cut = &mixed[..=self.rng.index(mixed.len() / 2)];
                let cut = cut.iter().flat_map(|node| partition(&[*node], &mixed)).collect();
                ("swizzled", FaultEnd::Swizzle(cut))
            }
            9 => (if self.join()? { "joined" } else { "" }, FaultEnd::Nothing),
            10 => (if self.remove() { "removed" } else { "" }, FaultEnd::Nothing),
            _ => match self.kill().await? {
                Some(name) => ("killed", FaultEnd::Restart(name)),
                None => ("", FaultEnd::Nothing),
            },
        };
        match &end {
            FaultEnd::Remove(hurdles) | FaultEnd::Swizzle(hurdles) => {
                self.add_impairments(hurdles)?;
            }
            FaultEnd::Flap(node, _) => {
                self.add_impairments(&[Impairment::LinkDown { node: *node }])?;
            }
            FaultEnd::Restart(_) | FaultEnd::Nothing => {}
        }
        if !kind.is_empty() {
            *self.counts.entry(kind).or_default() += 1;
        }
        let time = match end {
            FaultEnd::Flap(..) => self.pause(300, 1_500),
            FaultEnd::Restart(_) => self.pause(0, 3_000),
            FaultEnd::Nothing => self.pause(100, 500),
            FaultEnd::Remove(_) | FaultEnd::Swizzle(_) => self.pause(300, 4_000),
        };
        Ok(FaultSlot { next: Instant::now() + time, end: Some(end) })
    }

    /// Ends a fault, or takes the next step to end it.
    fn end_fault(&mut self, end: FaultEnd) -> Result<FaultSlot, HarnessError> {
        let mut again = None;
        match end {
            FaultEnd::Remove(hurdles) => self.remove_impairments(&hurdles)?,
            FaultEnd::Swizzle(mut hurdles) => {
                self.rng.shuffle(&mut hurdles);
                if let Some(impairment) = hurdles.pop() {
                    self.remove_impairments(&[impairment])?;
                }
                again = (!hurdles.is_empty()).then_some(FaultEnd::Swizzle(hurdles));
            }
            FaultEnd::Flap(node, left) => {
                let impairment = Impairment::LinkDown { node };
                if self.impairments.contains(&impairment) {
                    self.remove_impairments(&[impairment])?;
                    again = (left > 0).then_some(FaultEnd::Flap(node, left.saturating_sub(1)));
                } else {
                    self.add_impairments(&[impairment])?;
                    again = Some(FaultEnd::Flap(node, left));
                }
            }
            FaultEnd::Restart(name) => self.start(&name)?,
            FaultEnd::Nothing => {}
        }
        let time = match again {
            Some(FaultEnd::Swizzle(_)) => self.pause(50, 300),
            Some(_) => self.pause(300, 1_500),
            None => self.pause(100, 1_000),
        };
        Ok(FaultSlot { next: Instant::now() + time, end: again })
    }

    fn add_impairments(&mut self, impairments: &[Impairment]) -> Result<(), HarnessError> {
        for impairment in impairments {
            self.cluster.network()?.add_impairment(*impairment)?;
            self.impairments.push(*impairment);
        }
        Ok(())
    }

    fn remove_impairments(&mut self, impairments: &[Impairment]) -> Result<(), HarnessError> {
        for impairment in impairments {
            let Some(at) = self.impairments.iter().position(|there| there == impairment) else {
                continue;
            };
            self.cluster.network()?.remove_impairment(*impairment)?;
            self.impairments.swap_remove(at);
        }
        Ok(())
    }

    async fn kill(&mut self) -> Result<Option<String>, HarnessError> {
        let at = self.rng.index(self.cluster.nodes.len());
        let node = &mut self.cluster.nodes[at];
        if node.pid().is_none() {
            return Ok(None);
        }
        let name = node.spec.name.clone();
        node.kill().await?;
        Ok(Some(name))
    }

    fn start(&mut self, name: &str) -> Result<(), HarnessError> {
        let node = self.cluster.nodes.iter_mut().find(|node| node.spec.name == name);
        // It may have been removed meanwhile.
        node.filter(|node| node.pid().is_none()).map_or(Ok(()), NodeProcess::start)
    }

    /// Members with that role, including joining ones.
    fn count(&self, role: SeedRole) -> usize {
        self.cluster.nodes.iter().filter(|node| node.spec.role == role).count()
    }

    /// Data directory of a random running voter, for admin requests.
    fn running_voter(&mut self) -> Option<PathBuf> {
        let voters = self.cluster.nodes.iter().filter(|node| node.spec.role == SeedRole::Voter);
        let running = voters.filter(|node| node.pid().is_some());
        let folders: Vec<PathBuf> = running.map(|node| node.spec.data()).collect();
        self.rng.pick(&folders).cloned()
    }

    /// Starts a join, if the limits allow it and a voter is running.
    fn join(&mut self) -> Result<bool, HarnessError> {
        let role = if self.rng.chance(500) { SeedRole::Voter } else { SeedRole::Follower };
        let (most, numbers) = match role {
            SeedRole::Voter => (VOTERS_MAX, MORE_VOTER_NUMBERS),
            SeedRole::Follower => (FOLLOWERS_MAX, MORE_FOLLOWER_NUMBERS),
        };
        let taken = self.cluster.numbers();
        let number = numbers.into_iter().find(|number| !taken.contains(number));
        let (Some(number), Some(voter_data)) = (number, self.running_voter()) else {
            return Ok(false);
        };
        if self.count(role) >= most {
            return Ok(false);
        }
        self.next_name += 1;
        let name = format!("j{}", self.next_name);
        self.cluster.add_node(number, &name, role)?;
        let task = Some(self.start_join(&name, voter_data)?);
        self.changes.push(MembershipChange { name, is_join: true, task });
        Ok(true)
    }

    fn start_join(&self, name: &str, voter_data: PathBuf) -> Result<ChangeTask, HarnessError> {
        let at = self.position(name).ok_or_else(|| HarnessError(format!("no node {name}")))?;
        let (spec, program) = (self.cluster.nodes[at].spec.clone(), Program::this()?);
        Ok(tokio::spawn(async move {
            timeout(CHANGE_TIMEOUT, join_cluster(&spec, &program, &voter_data))
                .await
                .map_err(|_| HarnessError::new("the join timed out"))?
        }))
    }

    /// Starts the removal of a member, if the limits allow it and a voter is running.
    fn remove(&mut self) -> bool {
        let at = self.rng.index(self.cluster.nodes.len());
        let spec = &self.cluster.nodes[at].spec;
        let (name, role) = (spec.name.clone(), spec.role);
        let least = match role {
            SeedRole::Voter => VOTERS_MIN,
            SeedRole::Follower => FOLLOWERS_MIN,
        };
        // All pending changes may concern this role.
        if self.is_changing(&name) || self.count(role) <= least + self.changes.len() {
            return false;
        }
        let Some(voter_data) = self.running_voter() else { return false };
        let task = Some(start_removal(&name, voter_data));
        self.changes.push(MembershipChange { name, is_join: false, task });
        true
    }

    fn is_changing(&self, name: &str) -> bool {
        self.changes.iter().any(|change| change.name == name)
    }

    /// Handles completed joins and removals.
    async fn collect_changes(&mut self) -> Result<(), HarnessError> {
        for mut change in std::mem::take(&mut self.changes) {
            let Some(task) = change.task.take_if(|task| task.is_finished()) else {
                self.changes.push(change);
                continue;
            };
            let done = task.await.map_err(|error| HarnessError(error.to_string()))?;
            let Some(at) = self.position(&change.name) else { continue };
            match done {
                Ok(()) if change.is_join => {
                    self.cluster.nodes[at].start()?;
                    self.monitor.add_node(self.cluster.nodes[at].spec.data());
                }
                Ok(()) => self.cluster.remove_node(at),
                Err(error) => {
                    let what = if change.is_join { "join" } else { "removal" };
                    eprintln!("storm: {what} of {}: {error}", change.name);
                    self.changes.push(change);
                }
            }
        }
        Ok(())
    }

    /// Removes all impairments, and starts all members that are down.
    fn heal(&mut self) -> Result<(), HarnessError> {
        let impairments = self.impairments.clone();
        self.remove_impairments(&impairments)?;
        for at in 0..self.cluster.nodes.len() {
            let joins = |change: &MembershipChange| {
                change.is_join && change.name == self.cluster.nodes[at].spec.name
            };
            if !self.changes.iter().any(joins) && self.cluster.nodes[at].pid().is_none() {
                self.cluster.nodes[at].start()?;
            }
        }
        Ok(())
    }

    /// Retries failed joins and removals until they succeed.
    async fn finish_changes(&mut self, healed: Instant) -> Result<(), HarnessError> {
        loop {
            self.collect_changes().await?;
            if self.changes.is_empty() {
                return Ok(());
            }
            if healed.elapsed() > CONVERGENCE_TIMEOUT {
                let names: Vec<&str> = self.changes.iter().map(|change| &*change.name).collect();
                return Err(HarnessError(format!("joins or removals of {names:?} timed out")));
            }
            let leader = self.cluster.wait_leader(None).await?;
            let node = &self.cluster.nodes[leader];
            let (name, data) = (node.spec.name.clone(), node.spec.data());
            for at in 0..self.changes.len() {
                let MembershipChange { name: changing, is_join, task } = &self.changes[at];
                if task.is_some() {
                    continue;
                }
                let task = if *is_join {
                    self.start_join(changing, data.clone())?
                } else {
                    if *changing == name {
                        // A leader must transfer leadership before it is removed.
                        send(&data, &TransferLeader { to: None }).await.ok();
                        continue;
                    }
                    start_removal(changing, data.clone())
                };
                self.changes[at].task = Some(task);
            }
            sleep(TICK).await;
        }
    }

    fn position(&self, name: &str) -> Option<usize> {
        self.cluster.nodes.iter().position(|node| node.spec.name == name)
    }
}

fn start_removal(name: &str, voter_data: PathBuf) -> ChangeTask {
    let member = name.to_owned();
    tokio::spawn(async move {
        let request = RemoveMember { member, lose_audit_records: false, confirm: None };
        let removed = timeout(CHANGE_TIMEOUT, send(&voter_data, &request))
            .await
            .map_err(|_| HarnessError::new("the removal timed out"))?;
        match removed {
            // An earlier try succeeded but its response was lost.
            Err(failure) if failure.exit == Exit::NotFound => Ok(()),
            removed => removed.map(drop).map_err(HarnessError::from),
        }
    })
}

/// Impairments that cut all links between two groups of nodes.
fn partition(left: &[u8], right: &[u8]) -> Vec<Impairment> {
    let pairs = left.iter().flat_map(|one| right.iter().map(move |other| (*one, *other)));
    pairs
        .filter(|(one, other)| one != other)
        .flat_map(|(one, other)| {
            [
                Impairment::DropFrom { node: one, to: other },
                Impairment::DropFrom { node: other, to: one },
            ]
        })
        .collect()
}
