//! A cluster with two sites, and what has been observed of it. Machines are identified by their position.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use conclave_domain::model::command::Command;
use conclave_domain::model::records::{FIRST_NODE_ID, MemberRole};
use conclave_domain::model::site::SiteCommand;
use conclave_domain::types::id::ResourceId;
use conclave_raft::timeline::{Timeline, TimelineId};
use conclave_raft::{NodeRole, RaftHandle};
use conclave_storage::StateStore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::checker::terms::TermChecker;
use crate::history::Value;
use crate::rng::Rng;
use crate::sim::bug::Bug;
use crate::sim::client::{SimulationState, sealed_text, variable_id};
use crate::sim::clocks::{TrueTime, WallClock};
use crate::sim::findings::Findings;
use crate::sim::machine::{Machine, RunningNode};
use crate::sim::network::SimNetwork;
use crate::sim::process::Installation;
use crate::sim::setup::{add_member, admit, commit, create_secrets, initialize, member};
use crate::sim::trace::Trace;
use crate::sim::upgrade;
use crate::sim::workload::Workload;

/// Shorter than an election, so that promotions also race with elections.
pub(super) const PROMOTE_AFTER: Duration = Duration::from_millis(400);
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(40);
/// The numbers of voters at the two sites.
const LAYOUTS: [(usize, usize); 6] = [(3, 3), (3, 3), (1, 3), (1, 3), (3, 1), (2, 2)];

/// `A` is active at first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Site {
    A,
    B,
}

impl Site {
    pub(super) fn name(self) -> String {
        match self {
            Self::A => "a",
            Self::B => "b",
        }
        .to_owned()
    }
}

/// A timeline that a promotion has started.
pub(super) struct Founded {
    pub(super) timeline: Timeline,
    pub(super) site: Site,
    /// The values in the first state that was seen of it.
    pub(super) inherited: Option<BTreeSet<Value>>,
}

/// What a member has saved before it left its timeline.
pub(super) struct LostList {
    /// Only later entries are listed.
    pub(super) common: u64,
    pub(super) values: BTreeSet<Value>,
}

pub(super) struct Cluster {
    pub(super) simulation: Rc<SimulationState>,
    pub(super) network: SimNetwork,
    pub(super) findings: Rc<Findings>,
    pub(super) variables: Arc<[ResourceId]>,
    pub(super) timelines: RefCell<BTreeMap<TimelineId, Founded>>,
    /// By machine and timeline number: when it was first seen to know of that timeline.
    pub(super) fenced_at: RefCell<BTreeMap<(usize, u64), Instant>>,
    /// By new timeline: the index up to which the operator was told that all writes are kept.
    pub(super) printed: RefCell<BTreeMap<TimelineId, u64>>,
    /// The timelines in which a switch was requested.
    pub(super) switched: RefCell<BTreeSet<TimelineId>>,
    pub(super) lost: Arc<Mutex<Vec<LostList>>>,
    pub(super) terms: RefCell<TermChecker>,
    /// The machines that have a reason to fail.
    pub(super) bad_disks: RefCell<BTreeSet<usize>>,
    /// Whether a site was promoted without necessarily knowing of the other's promotion.
    pub(super) may_conflict: Cell<bool>,
    pub(super) requests: RefCell<JoinSet<()>>,
    true_time: Arc<TrueTime>,
    layout: (usize, usize),
    initial_level: u32,
    bug: Option<Bug>,
    rng: RefCell<Rng>,
}

impl Cluster {
    pub(super) async fn create(
        level: u32,
        seed: &Rng,
        bug: Option<Bug>,
        network: SimNetwork,
        trace: Trace,
    ) -> Result<Self, String> {
        let mut rng = seed.fork("shape");
        let layout = LAYOUTS[rng.index(LAYOUTS.len())];
        let mut places = [vec![Some(Site::A); layout.0], vec![Some(Site::B); layout.1]].concat();
        places.extend(rng.chance(300).then_some(None));

        let mut machines = vec![machine(FIRST_NODE_ID, NodeRole::Voter, bug, &mut rng)];
        machines[0].start(&network).await?;
        let first = initialize(&machines[0], level, &mut rng).await?;
        for command in [
            Command::AdmitMember { token: None, member: member(MemberRole::Voter, &mut rng) },
            Command::Sites(SiteCommand::Name(Site::A.name())),
        ] {
            commit(&first, command, &mut rng).await?;
        }
        for &site in &places[1..] {
            let role = site.map_or(NodeRole::Follower, |_| NodeRole::Voter);
            let mut machine = machine(
                admit(&first, role, site.map(Site::name), &mut rng).await?,
                role,
                bug,
                &mut rng,
            );
            machine.set_founder(&machines[0]);
            machines.push(machine);
        }
        let simulation = create_secrets(Workload::Sites, machines, seed, trace).await?;
        let mut machines = simulation.machines.take();
        for (machine, site) in machines.iter_mut().zip(places).skip(1) {
            machine.start(&network).await?;
            add_member(&first, machine, site == Some(Site::A)).await?;
        }
        simulation.machines.replace(machines);
        let variables = simulation
            .secrets
            .borrow()
            .iter()
            .map(|(name, _)| variable_id(&simulation.admin, name))
            .collect();
        Ok(Self {
            findings: Rc::clone(&simulation.findings),
            simulation,
            network,
            variables,
            timelines: RefCell::default(),
            fenced_at: RefCell::default(),
            printed: RefCell::default(),
            switched: RefCell::default(),
            lost: Arc::default(),
            terms: RefCell::default(),
            bad_disks: RefCell::default(),
            may_conflict: Cell::new(false),
            requests: RefCell::default(),
            true_time: TrueTime::new(1),
            layout,
            initial_level: level,
            bug,
            rng: RefCell::new(rng),
        })
    }

    /// Lets a machine run the jobs that change the membership, from now on.
    pub(super) fn install_jobs(&self, at: usize) -> Result<(), String> {
        let settings = upgrade::settings(self.initial_level);
        let clock = WallClock::new(&self.true_time);
        let installation =
            Installation::new(&["membership", "autopilot"], &settings, clock, self.rng())?;
        self.simulation.machines.borrow_mut()[at].install(Arc::new(installation));
        Ok(())
    }

    /// Adds a voter of a site, or a follower, without a vote. `locate` gets its node ID before it starts.
    pub(super) async fn add_machine(
        &self,
        leader: &RaftHandle,
        site: Option<Site>,
        locate: impl FnOnce(u64),
    ) -> Result<usize, String> {
        let (role, mut rng) = (site.map_or(NodeRole::Follower, |_| NodeRole::Voter), self.rng());
        let id = admit(leader, role, site.map(Site::name), &mut rng).await?;
        let mut machine = machine(id, role, self.bug, &mut rng);
        locate(id);
        machine.record_into(&self.simulation.recording);
        machine.config.known_members = leader.members().members.values().cloned().collect();
        add_member(leader, &machine, false).await?;
        machine.start(&self.network).await?;
        self.simulation.machines.borrow_mut().push(machine);
        let at = self.all().end - 1;
        self.install_jobs(at).map(|()| at)
    }

    /// Sends a write to each node that considers itself a leader, and waits briefly for the responses.
    pub(super) async fn write_to_leaders(&self) {
        for (at, _) in self.nodes().filter(|(_, node)| node.handle.is_leader()) {
            let (simulation, mut rng) = (Rc::clone(&self.simulation), self.rng());
            self.requests.borrow_mut().spawn_local(async move {
                simulation.write(&mut rng, 0, at..at + 1).await;
            });
        }
        self.pause(40).await;
    }

    /// A new, independent generator.
    pub(super) fn rng(&self) -> Rng {
        Rng::new(self.rng.borrow_mut().next_u64())
    }

    pub(super) fn all(&self) -> Range<usize> {
        0..self.simulation.machines.borrow().len()
    }

    pub(super) fn voters(&self, site: Site) -> Range<usize> {
        let (a, b) = self.layout;
        match site {
            Site::A => 0..a,
            Site::B => a..a + b,
        }
    }

    pub(super) fn any_voter(&self, site: Site) -> usize {
        let voters = self.voters(site);
        voters.start + self.rng().index(voters.len())
    }

    pub(super) fn id(&self, at: usize) -> u64 {
        self.simulation.machines.borrow()[at].id
    }

    /// The process of a machine, if it runs and has not failed.
    pub(super) fn node(&self, at: usize) -> Option<RunningNode> {
        self.simulation.machines.borrow()[at]
            .running
            .clone()
            .filter(|node| node.storage_error().is_none())
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = (usize, RunningNode)> {
        self.all().filter_map(|at| Some((at, self.node(at)?)))
    }

    /// The leader with the highest term.
    pub(super) fn leader(&self) -> Option<(usize, RunningNode)> {
        self.nodes()
            .filter(|(_, node)| node.handle.is_leader())
            .max_by_key(|(_, node)| node.handle.leadership().term)
    }

    /// Waits until one of these machines meets a condition, and returns it.
    pub(super) async fn wait_for(
        &self,
        among: Range<usize>,
        within_ms: u64,
        condition: impl Fn(&RaftHandle) -> bool,
    ) -> Option<usize> {
        let deadline = Instant::now() + Duration::from_millis(within_ms);
        loop {
            let found =
                among.clone().find(|at| self.node(*at).is_some_and(|node| condition(&node.handle)));
            if found.is_some() || Instant::now() >= deadline {
                return found;
            }
            sleep(POLL_INTERVAL / 2).await;
        }
    }

    /// Waits for a random time.
    pub(super) async fn pause(&self, max_ms: u64) {
        sleep(Duration::from_millis(self.rng().below(max_ms))).await;
    }

    pub(super) fn describe(&self) -> String {
        let nodes = self.nodes().map(|(at, node)| {
            let (report, leadership) = (node.handle.timeline_report(), node.handle.leadership());
            let (id, number) = (self.id(at), report.timeline.id.number);
            format!(
                "node {id}: {:?} in timeline {number} at {}, {leadership:?}",
                report.phase, report.applied
            )
        });
        nodes.collect::<Vec<_>>().join("; ")
    }
}

/// The values of all versions of these variables.
pub(super) fn values(state: &StateStore, variables: &[ResourceId]) -> BTreeSet<Value> {
    state.read(|view| {
        let mut values = BTreeSet::new();
        for id in variables {
            for version in
                view.state.secret(id).into_iter().flat_map(|secret| secret.versions.keys())
            {
                values.extend(
                    view.secret_value(id, *version).ok().flatten().map(|value| sealed_text(&value)),
                );
            }
        }
        values
    })
}

fn machine(id: u64, role: NodeRole, bug: Option<Bug>, rng: &mut Rng) -> Machine {
    let mut machine = Machine::with_short_timers(id, role, bug, rng);
    machine.config.promote_after = PROMOTE_AFTER;
    machine
}
