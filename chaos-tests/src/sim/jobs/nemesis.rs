//! Lets clocks jump, drift and return, on one voter or on all, while machines restart and links fail.

use std::rc::Rc;
use std::time::Duration;

use tokio::time::sleep;

use super::cluster::Cluster;
use super::observer::Observer;
use super::segments;
use crate::rng::Rng;
use crate::sim::faults::Faults;

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;
/// Within the tolerance, beyond the retention, beyond the life of a node's certificate, and beyond that of the CA.
const JUMPS_MS: [i64; 6] =
    [5 * HOUR_MS, 3 * DAY_MS, 25 * DAY_MS, 90 * DAY_MS, 1200 * DAY_MS, 2800 * DAY_MS];
/// Until a renewal is due, until a node's certificate has expired, and until the CA has.
const DOWNTIMES_MS: [i64; 3] = [22 * DAY_MS, 45 * DAY_MS, 1200 * DAY_MS];

pub(super) struct Nemesis {
    cluster: Rc<Cluster>,
    observer: Rc<Observer>,
    faults: Faults,
    rng: Rng,
    damage: Rng,
    /// The machines whose clocks go wrong, all in the same way.
    victims: Vec<usize>,
    has_had_downtime: bool,
}

impl Nemesis {
    pub(super) fn new(cluster: Rc<Cluster>, observer: Rc<Observer>, mut rng: Rng) -> Self {
        let all = 0..cluster.installations.len();
        let victims: Vec<_> = if cluster.voters == 1 || rng.chance(400) {
            observer.expect_wrong_majority();
            all.collect()
        } else {
            // A follower's clock has no vote.
            all.skip(cluster.voters).chain([rng.index(cluster.voters)]).collect()
        };
        let faults = Faults::new(
            Rc::clone(&cluster.simulation),
            cluster.network.clone(),
            rng.fork("machines"),
        );
        let damage = rng.fork("damage");
        Self { cluster, observer, faults, rng, damage, victims, has_had_downtime: false }
    }

    pub(super) fn injected(&self) -> u64 {
        self.faults.injected()
    }

    /// Injects faults, and then ends all of them.
    pub(super) async fn run(&mut self) {
        let mut planned = 0..self.rng.between(6, 12);
        while planned.next().is_some() || self.faults.prolong_for_upgrade() {
            sleep(Duration::from_millis(self.rng.between(200, 3_000))).await;
            self.observer.sample();
            self.observer.records.check(&self.cluster);
            segments::damage(&self.cluster, &self.observer.records, &mut self.damage);
            match self.rng.below(12) {
                0..=3 => self.jump(),
                4 => self.drift(),
                5 => self.set_clocks(0, 0),
                6 => self.faults.partition(),
                7 => self.heal(),
                8 => {
                    let at = self.faults.any_machine();
                    self.crash(at);
                }
                9 => self.restart_everything().await,
                _ => self.start_machines().await,
            }
        }
        sleep(Duration::from_millis(self.rng.between(200, 3_000))).await;
        self.set_clocks(0, 0);
        self.heal();
        if self.rng.chance(400) {
            self.restart_everything().await;
        }
        self.start_machines().await;
    }

    fn crash(&mut self, at: usize) {
        let power_cut = self.damage.chance(500).then(|| self.damage.next_u64());
        self.faults.crash(at, power_cut);
    }

    fn jump(&mut self) {
        let sign = if self.rng.chance(700) { 1 } else { -1 };
        let offset_ms = sign * JUMPS_MS[self.rng.index(JUMPS_MS.len())];
        self.cluster
            .findings
            .count("jumps of all clocks", self.victims.len() >= self.cluster.voters);
        self.cluster
            .findings
            .count("jumps of one voter's clock", self.victims.len() < self.cluster.voters);
        self.set_clocks(offset_ms, 0);
    }

    fn drift(&mut self) {
        self.cluster.findings.count("drifts", true);
        let drift = [-500, 500, 4_000][self.rng.index(3)];
        self.set_clocks(0, drift);
    }

    fn set_clocks(&mut self, offset_ms: i64, drift: i64) {
        self.faults.note("clock", &[offset_ms.cast_unsigned(), drift.cast_unsigned()]);
        for at in &self.victims {
            self.cluster.installations[*at].clock.set(offset_ms, drift);
        }
    }

    fn heal(&self) {
        self.cluster.network.heal();
        self.cluster.network.forget_handshakes();
    }

    /// There is one long downtime at most, because nothing can replace a root that has expired.
    async fn restart_everything(&mut self) {
        self.observer.sample();
        self.observer.records.check(&self.cluster);
        for at in 0..self.cluster.installations.len() {
            self.crash(at);
        }
        if self.rng.chance(600) && !std::mem::replace(&mut self.has_had_downtime, true) {
            self.cluster.findings.count("downtimes", true);
            self.cluster.true_time.skip(DOWNTIMES_MS[self.rng.index(DOWNTIMES_MS.len())]);
        }
        self.start_machines().await;
    }

    async fn start_machines(&mut self) {
        for violation in self.faults.restart_all().await {
            self.cluster.findings.report(violation.invariant, violation.detail);
        }
        self.observer.records.check(&self.cluster);
    }
}
