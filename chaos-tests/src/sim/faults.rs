//! Injects faults into a simulation. The seed chooses the kinds of faults and their intensity (swarm
//! testing: some runs have no packet loss, others have 30 %).

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use conclave_raft::{KnownMember, NodeRole};
use conclave_storage::failpoint::{Action, POINTS};
use tokio::time::{Instant, sleep, timeout};

use super::client::{SimulationState, read_after_start};
use super::machine::Machine;
use super::network::{NetworkConditions, SimNetwork};
use super::terms::sample_terms;
use crate::checker::Violation;
use crate::checker::terms::TermChecker;
use crate::rng::Rng;

/// Ends the faults of a cluster that they keep from ever committing its upgrade.
const EXTRA_ROUNDS_MAX: u64 = 40;
const REPAIR_MAX: Duration = Duration::from_secs(20);
const ELECTION_PAUSE: Duration = Duration::from_millis(300);

/// The kinds and intensity of faults in one run.
#[expect(clippy::struct_excessive_bools, reason = "each kind of fault is on or off by itself")]
struct FaultProfile {
    conditions: NetworkConditions,
    crashes: bool,
    partitions: bool,
    disk_errors: bool,
    crash_points: bool,
    /// Maximum pause between two faults, in milliseconds.
    pause_max_ms: u64,
    /// How long faults are injected, in milliseconds.
    duration_ms: u64,
}

impl FaultProfile {
    fn draw(rng: &mut Rng) -> Self {
        let loss = if rng.chance(500) { 0 } else { rng.below(300) };
        let duplicates = if rng.chance(600) { 0 } else { rng.below(200) };
        let delay_max_us = if rng.chance(600) { 2_000 } else { rng.between(2_000, 60_000) };
        Self {
            conditions: NetworkConditions { loss, duplicates, delay_min_us: 100, delay_max_us },
            crashes: rng.chance(800),
            partitions: rng.chance(700),
            disk_errors: rng.chance(250),
            crash_points: rng.chance(400),
            pause_max_ms: rng.between(200, 1_500),
            duration_ms: rng.between(6_000, 14_000),
        }
    }
}

/// Injects faults into one simulation.
pub struct Faults {
    simulation: Rc<SimulationState>,
    network: SimNetwork,
    rng: Rng,
    injected: u64,
    extra_rounds: u64,
    repairs: u64,
}

impl Faults {
    /// Faults chosen by the given random numbers.
    pub fn new(simulation: Rc<SimulationState>, network: SimNetwork, rng: Rng) -> Self {
        Self { simulation, network, rng, injected: 0, extra_rounds: 0, repairs: 0 }
    }

    /// Number of injected faults.
    pub fn injected(&self) -> u64 {
        self.injected
    }

    /// The number of damaged disks that have been repaired.
    pub fn repairs(&self) -> u64 {
        self.repairs
    }

    /// Damages the disk of a machine that is off. Only one is damaged at a time, and only if the others have a majority.
    fn damage_a_disk(&mut self, rng: &mut Rng) {
        let at = {
            let mut machines = self.simulation.machines.borrow_mut();
            let voters = machines.iter().filter(|one| one.role == NodeRole::Voter).count();
            let at = rng.index(machines.len());
            if voters < 3
                || machines[at].running.is_some()
                || machines.iter().any(|one| one.is_damaged)
            {
                return;
            }
            machines[at].disarm();
            // A machine that is off has no failure pending now.
            drop(machines[at].damage(rng));
            at
        };
        self.note("damage", &[at as u64]);
    }

    /// Returns whether the machine can start. A repair that takes longer is interrupted by a power cut.
    async fn repair(&mut self, machine: &mut Machine, within: Duration) -> bool {
        let known = |one: &Machine| KnownMember {
            id: one.id,
            info: one.info(),
            voter: one.role == NodeRole::Voter,
        };
        let members = self.simulation.machines.borrow().iter().map(known).collect();
        let Ok(Ok(is_repaired)) = timeout(within, machine.repair(&self.network, members)).await
        else {
            machine.crash(&self.network, Some(self.rng.next_u64()));
            machine.disarm();
            return false;
        };
        self.repairs += u64::from(is_repaired);
        true
    }

    /// Injects faults for some simulated seconds. Returns violations.
    pub async fn run(&mut self, terms: &RefCell<TermChecker>) -> Vec<Violation> {
        let workload = self.simulation.workload;
        let mut mood = FaultProfile::draw(&mut self.rng);
        let mut violations = Vec::new();
        let mut damage = self.rng.fork("damage");
        let damages = damage.chance(400);
        // Start without faults, so that there is some data to lose.
        sleep(workload.scaled(self.rng.between(200, 1_000))).await;
        self.network.set_conditions(mood.conditions);
        self.narrow_a_link();
        self.simulation.observe_fault();
        mood.crashes |= self.simulation.fault_levels.awaits_upgrade();
        let end = Instant::now() + workload.scaled(mood.duration_ms);
        while Instant::now() < end || self.prolong_for_upgrade() {
            if Instant::now() >= end {
                // The upgrade needs a quorum, and time for an election.
                violations.extend(self.restart_all().await);
                sleep(ELECTION_PAUSE).await;
            }
            let pause = self.rng.between(20, mood.pause_max_ms);
            sleep(workload.scaled(pause)).await;
            sample_terms(&self.simulation, &self.network, terms);
            self.crash_nodes_with_storage_errors();
            match self.rng.below(10) {
                0..=2 if mood.crashes => self.crash_some(),
                3..=5 => violations.extend(self.restart_some().await),
                6..=7 if mood.partitions => self.partition(),
                8 if mood.partitions => self.network.heal(),
                9 if mood.disk_errors => {
                    let at = self.any_machine();
                    self.fail_disk(at);
                }
                _ if mood.crash_points => self.arm_a_crash_point(),
                _ => {}
            }
            if damages && damage.chance(300) {
                self.damage_a_disk(&mut damage);
            }
            sample_terms(&self.simulation, &self.network, terms);
        }
        violations
    }

    /// In some runs, one node cannot keep up with the log, although it hears the leader.
    fn narrow_a_link(&mut self) {
        let mut rng = self.rng.fork("narrow link");
        if rng.chance(300) {
            let node = rng.between(1, self.simulation.machines.borrow().len() as u64);
            let rate = rng.between(10_000, 100_000);
            self.note("narrow link", &[node, rate]);
            self.network.set_narrow_link(Some((node, rate)));
        }
    }

    /// Whether to inject another round of faults after the planned ones, because none has followed the upgrade yet.
    pub(super) fn prolong_for_upgrade(&mut self) -> bool {
        self.extra_rounds += 1;
        self.simulation.fault_levels.awaits_upgrade() && self.extra_rounds <= EXTRA_ROUNDS_MAX
    }

    pub(super) fn note(&mut self, what: &str, numbers: &[u64]) {
        self.simulation.observe_fault();
        self.injected += 1;
        self.simulation.trace.event(self.simulation.now_ms(), what, numbers, b"");
    }

    pub(super) fn any_machine(&mut self) -> usize {
        self.rng.index(self.simulation.machines.borrow().len())
    }

    /// Crashes one machine, a majority or all of them, with or without a power cut.
    pub(super) fn crash_some(&mut self) {
        let count = self.simulation.machines.borrow().len();
        let victims = match self.rng.below(10) {
            0..=5 => 1,
            6..=7 => count / 2 + 1,
            _ => count,
        };
        let mut order: Vec<usize> = (0..count).collect();
        self.rng.shuffle(&mut order);
        let power_cut = self.rng.chance(700);
        for at in order.into_iter().take(victims) {
            let seed = self.rng.next_u64();
            self.crash(at, power_cut.then_some(seed));
        }
    }

    pub(super) fn crash(&mut self, at: usize, power: Option<u64>) {
        self.note("crash", &[at as u64, u64::from(power.is_some())]);
        self.simulation.record_follower_reads(at);
        if let Some(machine) = self.simulation.machines.borrow_mut().get_mut(at) {
            machine.crash(&self.network, power);
        }
    }

    /// Crashes machines with a storage error, some with a power cut.
    pub(super) fn crash_nodes_with_storage_errors(&mut self) {
        let failed: Vec<usize> = {
            let machines = self.simulation.machines.borrow();
            let has_failed = |at: &usize| {
                machines[*at]
                    .running
                    .as_ref()
                    .is_some_and(|running| running.storage_error().is_some())
            };
            (0..machines.len()).filter(has_failed).collect()
        };
        for at in failed {
            let seed = self.rng.next_u64();
            let power = self.rng.chance(300).then_some(seed);
            self.crash(at, power);
        }
    }

    /// Disarms pending failures on all machines.
    pub fn disarm(&self) {
        self.simulation.machines.borrow().iter().for_each(Machine::disarm);
    }

    async fn restart_some(&mut self) -> Vec<Violation> {
        let down: Vec<usize> = {
            let machines = self.simulation.machines.borrow();
            (0..machines.len()).filter(|at| machines[*at].running.is_none()).collect()
        };
        let mut violations = Vec::new();
        for at in down {
            if self.rng.chance(600) {
                violations.extend(self.restart(at).await);
            }
        }
        violations
    }

    /// Starts all machines that are down or have a storage error.
    pub async fn restart_all(&mut self) -> Vec<Violation> {
        self.crash_nodes_with_storage_errors();
        let mut violations = Vec::new();
        let count = self.simulation.machines.borrow().len();
        let mut order: Vec<usize> = (0..count).collect();
        // A repair needs the others.
        order.sort_by_key(|at| self.simulation.machines.borrow()[*at].is_damaged);
        for at in order {
            if self.simulation.machines.borrow()[at].running.is_none() {
                violations.extend(self.restart_within(at, REPAIR_MAX).await);
            }
        }
        violations
    }

    /// Restarts a machine, which must always succeed.
    pub(super) async fn restart(&mut self, at: usize) -> Option<Violation> {
        let mut rng = self.rng.fork("repair");
        self.restart_within(at, Duration::from_millis(rng.between(1, 700))).await
    }

    /// A damaged machine stays off if its repair takes longer than `repair_time`.
    async fn restart_within(&mut self, at: usize, repair_time: Duration) -> Option<Violation> {
        self.simulation.trace.event(self.simulation.now_ms(), "restart", &[at as u64], b"");
        // Take the machine out of the list while it starts, because others use the list meanwhile.
        let placeholder = {
            let machines = self.simulation.machines.borrow();
            Machine::new(machines[at].id, machines[at].role, 0, 1, None)
        };
        let mut machine =
            std::mem::replace(&mut self.simulation.machines.borrow_mut()[at], placeholder);
        if machine.is_damaged && !self.repair(&mut machine, repair_time).await {
            self.simulation.machines.borrow_mut()[at] = machine;
            return None;
        }
        let mut started = machine.start(&self.network).await;
        if started.is_err() {
            // An armed failure may have hit the recovery: disarm it and try once more.
            machine.crash(&self.network, None);
            machine.disarm();
            started = machine.start(&self.network).await;
        }
        self.simulation.machines.borrow_mut()[at] = machine;
        tokio::task::spawn_local(read_after_start(Rc::clone(&self.simulation), at));
        started.err().map(|detail| Violation { invariant: "a crashed node recovers", detail })
    }

    /// Cuts the network in halves, or one node off in both directions, outgoing or incoming.
    pub(super) fn partition(&mut self) {
        let mut ids: Vec<u64> =
            self.simulation.machines.borrow().iter().map(|machine| machine.id).collect();
        let kind = self.rng.below(4);
        self.note("partition", &[kind]);
        self.network.heal();
        let leader = {
            let machines = self.simulation.machines.borrow();
            let leads = |machine: &&Machine| {
                machine.running.as_ref().is_some_and(|running| running.handle.is_leader())
            };
            machines.iter().find(leads).map(|machine| machine.id)
        };
        let random = ids[self.any_machine()];
        let one = if self.rng.chance(600) { leader.unwrap_or(random) } else { random };
        self.rng.shuffle(&mut ids);
        let half = ids.len() / 2;
        for &from in &ids {
            for to in ids.iter().copied().filter(|to| *to != from) {
                let side = |id: u64| ids.iter().position(|other| *other == id) < Some(half);
                let is_cut = match kind {
                    0 => side(from) != side(to),
                    1 => from == one || to == one,
                    2 => from == one,
                    _ => to == one,
                };
                if is_cut {
                    self.network.cut(from, to);
                }
            }
        }
    }

    /// Lets an upcoming write or sync of one machine fail, after which its process must exit.
    pub(super) fn fail_disk(&mut self, at: usize) {
        let nth = u32::try_from(self.rng.between(1, 12)).unwrap_or(1);
        let is_sync = self.rng.chance(500);
        self.note("disk error", &[at as u64, u64::from(nth), u64::from(is_sync)]);
        let machines = self.simulation.machines.borrow();
        let disk = &machines[at].disk;
        if is_sync {
            disk.fail_sync(nth);
        } else {
            disk.fail_write(nth);
        }
    }

    /// Cuts the power of one machine at a named step of the storage.
    fn arm_a_crash_point(&mut self) {
        let at = self.any_machine();
        let Some(point) = self.rng.pick(POINTS).copied() else { return };
        let nth = u32::try_from(self.rng.between(1, 20)).unwrap_or(1);
        let seed = self.rng.next_u64();
        self.note(point, &[at as u64, u64::from(nth)]);
        let machines = self.simulation.machines.borrow();
        let disk = machines[at].disk.clone();
        let strike = Action::Call(Arc::new(move || disk.crash(seed)));
        machines[at].points.arm_action(point, nth, strike);
    }
}
