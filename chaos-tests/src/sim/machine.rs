//! A simulated machine: a persistent disk, and a node process that can be restarted on it.

use std::path::Path;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use conclave_control::Supervisor;
use conclave_raft::node::resume::MarkFile;
use conclave_raft::testing::sim::{self as raft_sim, Tweaks};
use conclave_raft::{Config, KnownMember, NodeInfo, NodeParts, NodeRole, RaftHandle};
use conclave_storage::StorageError;
use conclave_storage::datadir::Datadir;
use conclave_storage::disk::Disk;
use conclave_storage::disk::sim::SimDisk;
use conclave_storage::failpoint::{Action, FailPoints, POINTS};
use conclave_storage::log::LogStore;
use conclave_storage::state::StateStore;
use tokio::task::JoinSet;

use super::bug::Bug;
use super::host::SimHost;
use super::network::{SimNetwork, node_key};
use super::process::{Installation, Process};
use super::recording::Recording;
use crate::checker::terms::TermSample;
use crate::rng::Rng;

/// The data directory on every simulated disk.
pub const ROOT: &str = "/conclave";
/// The staleness limit of followers.
pub const STALENESS_MAX: Duration = Duration::from_mins(5);

/// A running node process.
#[derive(Clone)]
pub struct RunningNode {
    /// Consensus.
    pub handle: RaftHandle,
    /// The state for reads.
    pub state: StateStore,
    pub(super) log: LogStore,
    /// Its control plane, if it runs jobs.
    pub(super) process: Option<Arc<Process>>,
    /// The first error of its storage, if any.
    storage_error: Arc<Mutex<Option<String>>>,
    /// Set when the process was killed.
    is_stopped: Arc<AtomicBool>,
    /// Whether its disk had a vote at the start. Then the engine will soon report a term.
    had_voted: bool,
}

impl RunningNode {
    pub(super) fn level(&self) -> u32 {
        self.state.read(|view| view.state.feature_level())
    }

    /// The first storage error, unless the process was killed.
    pub fn storage_error(&self) -> Option<String> {
        self.storage_error.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// A simulated machine.
pub struct Machine {
    /// Its node id.
    pub id: u64,
    /// The role of its node.
    pub role: NodeRole,
    /// Its disk.
    pub disk: SimDisk,
    /// Its clocks.
    pub host: Arc<SimHost>,
    /// The fail points and seeded bugs of its store.
    pub points: FailPoints,
    /// The error of its wall clock in milliseconds.
    pub skew_ms: i64,
    /// Its process, if it runs.
    pub running: Option<RunningNode>,
    /// Whether it needs a [repair](Self::repair).
    pub(super) is_damaged: bool,
    installation: Option<Arc<Installation>>,
    jobs: Option<Supervisor>,
    recording: Option<Rc<Recording>>,
    recorder: JoinSet<()>,
    incarnation: u64,
    tweaks: Tweaks,
    /// The settings of its next process.
    pub(super) config: Config,
}

impl Machine {
    /// A machine that is off.
    pub fn new(id: u64, role: NodeRole, disk_seed: u64, voters: u64, bug: Option<Bug>) -> Self {
        let points = FailPoints::new();
        let mut tweaks = Tweaks {
            fsync_delay: Some(Duration::from_millis(1)),
            reserves_nothing: !disk_seed.is_multiple_of(3),
            ..Tweaks::default()
        };
        match bug {
            Some(Bug::Storage(bug)) => points.seed_bug(bug),
            Some(Bug::StaleLeaderRead) => tweaks.stale_reads = true,
            Some(Bug::AnyTwoAreAMajority) => tweaks.any_two_are_a_majority = true,
            Some(Bug::StalenessIgnoresBacklog) => tweaks.ignores_backlog = true,
            Some(Bug::AnswerBeforeCaughtUp) => tweaks.always_level = true,
            // Each node assumes the vote of the next voter.
            Some(Bug::QuorumOffByOne) => tweaks.phantom = Some(id % voters + 1),
            Some(Bug::Site(bug)) => tweaks.site_bug = Some(bug),
            Some(Bug::Job(_)) | None => {}
        }
        let disk = SimDisk::new(disk_seed);
        Self {
            id,
            role,
            disk,
            host: Arc::new(SimHost::new()),
            points,
            skew_ms: 0,
            running: None,
            is_damaged: false,
            installation: None,
            jobs: None,
            recording: None,
            recorder: JoinSet::new(),
            incarnation: 0,
            tweaks,
            config: config(id),
        }
    }

    /// As [`Self::new`], with elections that take a fraction of a second.
    pub(super) fn with_short_timers(
        id: u64,
        role: NodeRole,
        bug: Option<Bug>,
        rng: &mut Rng,
    ) -> Self {
        let mut machine = Self::new(id, role, rng.next_u64(), 1, bug);
        let config = &mut machine.config;
        config.heartbeat = Duration::from_millis(100);
        config.election_min = Duration::from_millis(300);
        config.election_max = Duration::from_millis(450);
        config.propose_timeout = Duration::from_secs(1);
        config.snapshot_stall = Duration::from_secs(1);
        machine
    }

    /// Runs jobs in the current process, and in all later ones.
    pub(super) fn install(&mut self, installation: Arc<Installation>) {
        self.installation = Some(installation);
        self.start_jobs();
    }

    fn start_jobs(&mut self) {
        if let (Some(installation), Some(running)) = (&self.installation, &mut self.running) {
            let (process, jobs) =
                Process::start(installation, self.role, &running.handle, &running.state);
            (running.process, self.jobs) = (Some(process), Some(jobs));
        }
    }

    /// Records the entries that the current process applies, and those of all later ones.
    pub(super) fn record_into(&mut self, recording: &Rc<Recording>) {
        self.recording = Some(Rc::clone(recording));
        self.start_recorder();
    }

    fn start_recorder(&mut self) {
        if let Some((recording, node)) = self.recording.clone().zip(self.running.clone()) {
            self.recorder.spawn_local(recording.follow(node.handle, node.log, node.state));
        }
    }

    /// The member information of this node in the log.
    pub fn info(&self) -> NodeInfo {
        NodeInfo {
            name: format!("n{}", self.id),
            role: self.role,
            node_key: node_key(self.id).map_or([0; 32], |key| key.public_key()),
            peer_address: format!("n{}:7443", self.id),
            api_url: format!("https://n{}:8443", self.id),
        }
    }

    /// Sets the first member of the cluster that this node will join.
    pub fn set_founder(&mut self, founder: &Self) {
        self.config.known_members =
            vec![KnownMember { id: founder.id, info: founder.info(), voter: true }];
    }

    /// Starts the process on the existing disk.
    ///
    /// # Errors
    /// Why it cannot start.
    pub async fn start(&mut self, network: &SimNetwork) -> Result<(), String> {
        self.incarnation += 1;
        self.host.start_process();
        let failure = |error: &dyn std::fmt::Display| format!("node {} failed: {error}", self.id);
        let disk = Arc::new(self.disk.clone());
        let datadir = Datadir::on_disk(disk, Path::new(ROOT), self.points.clone())
            .map_err(|error| failure(&error))?;
        let (log, _) = LogStore::open(&datadir).map_err(|error| failure(&error))?;
        // With the seeded bug, a follower serves at once although it does not sync its commit index.
        let mark_file = (self.role == NodeRole::Follower && !self.tweaks.always_level)
            .then(|| MarkFile::open(&datadir, &log, self.host.clone(), STALENESS_MAX));
        let state = StateStore::open(&datadir).map_err(|error| failure(&error))?;
        let had_voted = log.vote().is_some();
        let fault = Arc::new(Mutex::new(None));
        let is_over = Arc::new(AtomicBool::new(false));
        let (shared_fault, over) = (Arc::clone(&fault), Arc::clone(&is_over));
        let (line, id) = (network.clone(), self.id);
        let parts = NodeParts {
            config: self.config.clone(),
            log: log.clone(),
            state: state.clone(),
            mark_file,
            host: Some(self.host.clone()),
            transport: network.transport(self.id, self.incarnation),
            on_fatal_error: Arc::new(move |text: &str| {
                if !over.load(Ordering::SeqCst) {
                    // A process with a storage error exits at once.
                    line.detach(id);
                    let mut first_fault =
                        shared_fault.lock().unwrap_or_else(PoisonError::into_inner);
                    first_fault.get_or_insert_with(|| text.to_owned());
                }
            }),
            check_command: Arc::new(conclave_domain::model::command::codec::validate),
        };
        let handle =
            raft_sim::start(parts, self.tweaks.clone()).await.map_err(|error| failure(&error))?;
        self.running = Some(RunningNode {
            handle,
            state,
            log,
            storage_error: fault,
            is_stopped: is_over,
            had_voted,
            process: None,
        });
        self.start_recorder();
        self.start_jobs();
        Ok(())
    }

    /// Damages the state, the snapshot or both of a machine that is off, and records the finding as its node would have.
    pub(super) fn damage(&mut self, rng: &mut Rng) -> Result<(), StorageError> {
        let (disk, root): (&dyn Disk, _) = (&self.disk, Path::new(ROOT));
        let kind = rng.below(4);
        if kind != 0 {
            // The simulated tables have no checksums.
            disk.replace_file(&root.join("state/CURRENT"), b"damaged")?;
        }
        if kind != 1 {
            for name in disk.list_dir(&root.join("snapshots"))? {
                self.disk.corrupt(&root.join("snapshots").join(name), rng.next_u64());
            }
        }
        self.is_damaged = true;
        disk.replace_file(&root.join("damaged"), b"simulated")
    }

    /// Runs the repair that precedes a start. After a timeout, the machine must be [crashed](Self::crash).
    pub(super) async fn repair(
        &mut self,
        network: &SimNetwork,
        members: Vec<KnownMember>,
    ) -> Result<bool, StorageError> {
        self.incarnation += 1;
        let datadir =
            Datadir::on_disk(Arc::new(self.disk.clone()), Path::new(ROOT), self.points.clone())?;
        let config = Config { known_members: members, ..self.config.clone() };
        let transport = network.transport(self.id, self.incarnation);
        let is_repaired = conclave_raft::repair(&datadir, &config, &*transport).await?;
        network.detach(self.id);
        self.is_damaged = false;
        Ok(is_repaired)
    }

    /// Disarms pending failures.
    pub fn disarm(&self) {
        self.disk.fail_sync(u32::MAX);
        self.disk.fail_write(u32::MAX);
        for point in POINTS {
            self.points.arm_action(point, u32::MAX, Action::Error);
        }
    }

    /// Kills the process. With a seed it also cuts the power, so that unsynced data may be lost.
    pub fn crash(&mut self, network: &SimNetwork, power: Option<u64>) {
        network.detach(self.id);
        self.jobs = None;
        self.recorder.abort_all();
        self.host.kill_process();
        if let Some(running) = &self.running {
            running.is_stopped.store(true, Ordering::SeqCst);
            if let Some(recording) = &self.recording {
                recording.catch_up(&running.handle, &running.log, &running.state);
            }
        }
        match power {
            Some(seed) => {
                self.disk.crash(seed);
                self.host.power_off();
            }
            None => self.disk.kill(),
        }
        if let Some(running) = self.running.take() {
            // The rest of the process can no longer reach the disk or the network.
            tokio::spawn(async move { running.handle.shutdown().await });
        }
    }

    /// The term that the process reports, and the highest one it has promised to peers.
    pub fn sample(&self, network: &SimNetwork) -> Option<TermSample> {
        let running = self.running.as_ref()?;
        let status = running.handle.status();
        if running.had_voted && status.term == 0 {
            // The engine has not reported a term since the start.
            return None;
        }
        Some(TermSample {
            node: self.id,
            incarnation: self.incarnation,
            term: status.term,
            promised_term: network.promised_term(self.id),
            is_leader: status.leader == Some(self.id),
            applied: status.applied.unwrap_or(0),
        })
    }
}

/// A configuration with frequent snapshots, so that they do happen.
fn config(node: u64) -> Config {
    Config {
        snapshot_every: 60,
        entries_kept: 20,
        propose_timeout: Duration::from_secs(3),
        read_timeout: Duration::from_secs(1),
        ..Config::new(node)
    }
}
