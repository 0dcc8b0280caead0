//! A cluster that is formed by its own jobs, and whose members accept each other only with valid certificates.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use conclave_domain::model::command::Command;
use conclave_domain::model::records::{FIRST_NODE_ID, MemberRole};
use conclave_raft::NodeRole;
use conclave_server::cluster_ca::issuer::create_authority;
use conclave_storage::seal::{Cipher, Keyring, RootKey};
use tokio::time::{Instant, sleep};

use crate::rng::Rng;
use crate::sim::bug::Bug;
use crate::sim::client::SimulationState;
use crate::sim::clocks::{TrueTime, WallClock};
use crate::sim::findings::Findings;
use crate::sim::machine::Machine;
use crate::sim::network::SimNetwork;
use crate::sim::process::{CLUSTER_ID, Installation, Process, SavedCertificates};
use crate::sim::setup::{admit, commit, create_secrets, initialize, member};
use crate::sim::trace::Trace;
use crate::sim::upgrade;
use crate::sim::workload::Workload;

/// Six hours in a second.
const SPEED: u32 = 21_600;
const SEGMENT_RECORDS: u32 = 3;
const SETTINGS: &str =
    "[history]\nretention_days = 2\nundo_days = 1\n[audit]\nretention_days = 2\n";
pub(super) const RETENTION: Duration = Duration::from_hours(48);
pub(super) const UNDO_PERIOD: Duration = Duration::from_hours(24);

pub(super) struct Cluster {
    pub(super) simulation: Rc<SimulationState>,
    pub(super) network: SimNetwork,
    pub(super) findings: Rc<Findings>,
    pub(super) true_time: Arc<TrueTime>,
    /// In the order of the machines, of which the voters come first.
    pub(super) installations: Vec<Arc<Installation>>,
    pub(super) voters: usize,
    /// The log indexes of the acknowledged policy loads.
    pub(super) loads: RefCell<Vec<u64>>,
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
        let voters = [1, 3, 3, 3][rng.index(4)];
        let mut roles = vec![NodeRole::Voter; voters];
        roles.extend(rng.chance(400).then_some(NodeRole::Follower));
        let true_time = TrueTime::new(SPEED);
        let (cipher, certificates, saved) =
            authority(&true_time).map_err(|error| error.to_string())?;

        let mut machines =
            vec![Machine::with_short_timers(FIRST_NODE_ID, roles[0], None, &mut rng)];
        machines[0].start(&network).await?;
        let first = initialize(&machines[0], level, &mut rng).await?;
        for command in [
            Command::AdmitMember { token: None, member: member(MemberRole::Voter, &mut rng) },
            certificates,
        ] {
            commit(&first, command, &mut rng).await?;
        }
        for &role in &roles[1..] {
            let id = admit(&first, role, None, &mut rng).await?;
            let mut machine = Machine::with_short_timers(id, role, None, &mut rng);
            machine.set_founder(&machines[0]);
            machine.start(&network).await?;
            machines.push(machine);
        }
        let simulation = create_secrets(Workload::Jobs, machines, seed, trace).await?;
        let settings = upgrade::settings(level) + SETTINGS;
        let mut by_id = BTreeMap::new();
        for machine in simulation.machines.borrow_mut().iter_mut() {
            let clock = WallClock::new(&true_time);
            let installation = Arc::new(Installation {
                cipher: Some(cipher.clone()),
                certificates: saved.clone().into(),
                bug: bug.and_then(Bug::of_jobs),
                ..Installation::new(&[], &settings, clock, Rng::new(rng.next_u64()))?
            });
            machine.points.set_segment_records(SEGMENT_RECORDS);
            if let Some(Bug::Storage(bug)) = bug {
                machine.points.seed_bug(bug);
            }
            machine.install(installation.clone());
            by_id.insert(machine.id, installation);
        }
        let installations = by_id.values().cloned().collect();
        network.check_certificates(Arc::new(move |presenter, verifier| {
            let now = by_id[&verifier].clock.now();
            by_id[&presenter].certificates().as_ref().is_some_and(|own| own.validity.contains(now))
        }));
        let (findings, loads) = (Rc::clone(&simulation.findings), RefCell::default());
        let cluster =
            Self { simulation, network, findings, true_time, installations, voters, loads };
        cluster.wait_until_formed().await?;
        Ok(cluster)
    }

    async fn wait_until_formed(&self) -> Result<(), String> {
        let deadline = Instant::now() + Duration::from_secs(20);
        let is_formed = |process: Arc<Process>| {
            let members = process.control.raft().members();
            members.members.values().filter(|member| member.voter).count() == self.voters
                && process.control.state().read(|view| view.state.retention_time().is_some())
        };
        while !self.processes().all(is_formed) {
            if Instant::now() >= deadline {
                return Err("the jobs have not formed the cluster".to_owned());
            }
            sleep(Duration::from_millis(50)).await;
        }
        Ok(())
    }

    pub(super) fn process(&self, at: usize) -> Option<Arc<Process>> {
        self.simulation.machines.borrow()[at].running.as_ref()?.process.clone()
    }

    pub(super) fn processes(&self) -> impl Iterator<Item = Arc<Process>> {
        (0..self.installations.len()).filter_map(|at| self.process(at))
    }
}

/// The cluster's cipher, the command that installs its certificates, and a node's copy of them.
type Authority = (Arc<Cipher>, Command, Option<SavedCertificates>);

fn authority(time: &TrueTime) -> Result<Authority, Box<dyn std::error::Error>> {
    let cipher = Arc::new(Cipher::new(&RootKey::generate()?, &Keyring::generate()?));
    let issued =
        create_authority(CLUSTER_ID, &["conclave.example.com".to_owned()], &[], time.now())?;
    let pem = |at: usize| &issued[at].issued().certificate_pem;
    let saved = SavedCertificates::new(pem(0), pem(issued.len() - 1));
    let certificates = issued.iter().map(|one| one.seal(&cipher)).collect::<Result<_, _>>()?;
    Ok((cipher, Command::InstallCertificates { certificates }, saved))
}
