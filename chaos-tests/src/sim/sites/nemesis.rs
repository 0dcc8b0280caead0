//! Injects faults into single machines and whole sites.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use conclave_raft::timeline::Phase;

use super::cluster::{Cluster, Site};
use super::{lost, observer};
use crate::rng::Rng;
use crate::sim::faults::Faults;
use crate::sim::network::NetworkConditions;
use crate::sim::terms::sample_terms;

pub(super) struct Nemesis {
    cluster: Rc<Cluster>,
    faults: Faults,
    rng: Rng,
    /// The nodes that are located at site B, and their distance from the others.
    far: (BTreeSet<u64>, Duration),
}

impl Nemesis {
    pub(super) fn new(cluster: Rc<Cluster>, seed: &Rng) -> Self {
        let mut rng = seed.fork("nemesis");
        let faults = Faults::new(
            Rc::clone(&cluster.simulation),
            cluster.network.clone(),
            seed.fork("faults"),
        );
        let mut far = cluster.voters(Site::B);
        if rng.chance(500) {
            far.end = cluster.all().end;
        }
        let far = (far.map(|at| cluster.id(at)).collect(), Duration::from_millis(rng.below(16)));
        let nemesis = Self { cluster, faults, rng, far };
        nemesis.link_sites(true);
        nemesis
    }

    pub(super) fn injected(&self) -> u64 {
        self.faults.injected()
    }

    pub(super) fn link_sites(&self, is_up: bool) {
        self.cluster.network.set_site_link(self.far.0.clone(), is_up.then_some(self.far.1));
    }

    /// Places a new node at site B. It takes effect with the next call of [`Self::link_sites`].
    pub(super) fn place_far(&mut self, id: u64) {
        self.far.0.insert(id);
    }

    pub(super) fn is_far(&self, at: usize) -> bool {
        self.far.0.contains(&self.cluster.id(at))
    }

    /// Makes the nodes of each site refuse the certificates of the other, as after a rotation of the CA.
    pub(super) fn rotate_certificates(&mut self) {
        self.faults.note("certificates rotated", &[]);
        let (far, network) = (self.far.0.clone(), &self.cluster.network);
        network.check_certificates(Arc::new(move |one, other| {
            far.contains(&one) == far.contains(&other)
        }));
        network.forget_handshakes();
    }

    pub(super) fn degrade_network(&mut self) {
        self.faults.note("packet loss", &[]);
        self.cluster.network.set_conditions(NetworkConditions {
            loss: self.rng.below(80),
            duplicates: self.rng.below(300),
            delay_min_us: 100,
            delay_max_us: self.rng.between(1_000, 15_000),
        });
    }

    /// Cuts a site off, crashes it, or does one after the other, so that it has writes that the other site lacks.
    pub(super) async fn lose_site(&mut self, site: Site) {
        self.cluster.write_to_leaders().await;
        let kind = self.rng.below(4);
        self.faults.note("site lost", &[kind]);
        if kind > 0 {
            self.link_sites(false);
            self.cluster.write_to_leaders().await;
        }
        if kind < 3 {
            self.crash_site(site);
            self.link_sites(true);
        }
    }

    pub(super) fn crash_site(&mut self, site: Site) {
        for at in self.cluster.voters(site) {
            self.crash(at);
        }
    }

    /// Kills a process, or cuts its power.
    pub(super) fn crash(&mut self, at: usize) {
        let cluster = &self.cluster;
        observer::sample(cluster);
        if let Some(node) = cluster.node(at) {
            let situation = match node.handle.timeline_phase() {
                Phase::Promised => "crashes after an agreement",
                Phase::Founding => "crashes of a founder",
                Phase::Replaced => "crashes before lost writes are saved",
                Phase::Rejoining => "crashes before the new snapshot",
                Phase::Current if node.handle.is_switching_sites() => "crashes during a switch",
                Phase::Current | Phase::Retired => "other crashes",
            };
            cluster.findings.count(situation, true);
        }
        let seed = self.rng.next_u64();
        self.faults.crash(at, self.rng.chance(600).then_some(seed));
    }

    pub(super) fn isolate(&mut self, at: usize) {
        let (cluster, id) = (&self.cluster, self.cluster.id(at));
        self.faults.note("isolate", &[id]);
        for other in cluster.all().map(|at| cluster.id(at)) {
            cluster.network.cut(id, other);
            cluster.network.cut(other, id);
        }
    }

    /// A disk error stops the process in the middle of a step, where no kill can reach it in simulated time.
    pub(super) fn strike(&mut self, at: usize) {
        match self.rng.below(4) {
            0 => self.isolate(at),
            1 => {
                self.cluster.bad_disks.borrow_mut().insert(at);
                self.faults.fail_disk(at);
            }
            _ => self.crash(at),
        }
    }

    /// Injects a few random faults in quick succession.
    pub(super) async fn storm(&mut self) {
        let cluster = Rc::clone(&self.cluster);
        for _ in 0..self.rng.between(1, 5) {
            sample_terms(&cluster.simulation, &cluster.network, &cluster.terms);
            let any = self.faults.any_machine();
            match self.rng.below(8) {
                0..=2 => self.strike(cluster.leader().map_or(any, |(at, _)| at)),
                3 => self.strike(any),
                4 => self.faults.crash_some(),
                5 | 6 => self.faults.partition(),
                _ => self.restart(cluster.all()).await,
            }
            cluster.write_to_leaders().await;
            cluster.pause(300).await;
        }
    }

    /// Continues the faults if the scenario has ended before the upgrade.
    pub(super) async fn outlast_upgrade(&mut self) {
        while self.faults.prolong_for_upgrade() {
            self.end_faults().await;
            if !observer::settle(&self.cluster).await {
                return;
            }
            self.cluster.pause(300).await;
            self.storm().await;
        }
    }

    /// Starts those of the machines that are down or have failed.
    pub(super) async fn restart(&mut self, machines: impl Iterator<Item = usize>) {
        let cluster = &self.cluster;
        observer::sample(cluster);
        self.faults.crash_nodes_with_storage_errors();
        for at in machines.filter(|at| cluster.simulation.running(*at).is_none()) {
            if let Some(violation) = self.faults.restart(at).await {
                cluster.findings.report(violation.invariant, violation.detail);
            }
            lost::save_on_promotion(cluster, at);
        }
        observer::sample(cluster);
    }

    pub(super) async fn end_faults(&mut self) {
        self.link_sites(true);
        self.cluster.network.heal();
        self.cluster.network.set_conditions(NetworkConditions::GOOD);
        self.faults.disarm();
        self.restart(self.cluster.all()).await;
        self.cluster.bad_disks.take();
    }
}
