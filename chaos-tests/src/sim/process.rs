//! Runs the server's own jobs in a simulated process. It replaces only what they need from a machine: clocks, randomness,
//! the files of certificates, and the responses to other members.

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use conclave_api_core::audit::Record;
use conclave_common::exit::{Exit, Failure};
use conclave_control::{Control, Host, SERVICE_TIME, Supervisor};
use conclave_domain::types::time::Timestamp;
use conclave_raft::{NodeRole, PeerIdentity, PeerKind, RaftHandle, Service, ServiceError};
use conclave_server::cluster::audit_segments::{self, SERVICE_AUDIT_SEGMENTS};
use conclave_server::cluster::certificates::{SERVICE_CERTIFICATES, receive_report};
use conclave_server::cluster::divergence::{Divergence, SERVICE_DIVERGENCE};
use conclave_server::cluster::member_monitor::MemberMonitor;
use conclave_server::cluster::peer_service::{PeerStatus, SERVICE_STATUS};
use conclave_server::cluster::scrubber::Scrubber;
use conclave_server::cluster_ca::inventory::{CertificateReports, LoadedCertificates};
use conclave_server::cluster_ca::template::Validity;
use conclave_server::config::environment::ServerEnvironment;
use conclave_server::config::{Config, LoadPurpose};
use conclave_server::data_dir::NodeFile;
use conclave_server::data_dir::disk_space::ClusterDiskSpace;
use conclave_server::jobs::member_jobs;
use conclave_server::keys::KeySet;
use conclave_server::membership::seed::SeedRole;
use conclave_server::running_node::member::{Member, Presented};
use conclave_storage::seal::Cipher;
use conclave_storage::{StateStore, StorageError};
use futures::future::BoxFuture;
use tokio::time::Instant;

use super::bug::JobBug;
use super::clocks::WallClock;
use crate::rng::Rng;

pub(super) const CLUSTER_ID: &str = "00112233445566778899aabbccddeeff";

/// What a machine keeps for its jobs across restarts.
pub(super) struct Installation {
    /// The jobs to run; all of them if this is empty.
    pub(super) jobs: &'static [&'static str],
    pub(super) config: Arc<Config>,
    pub(super) clock: Arc<WallClock>,
    pub(super) cipher: Option<Arc<Cipher>>,
    pub(super) certificates: Mutex<Option<SavedCertificates>>,
    pub(super) bug: Option<JobBug>,
    pub(super) rng: Mutex<Rng>,
}

/// The certificates in a node's data directory, which are the ones that it presents.
#[derive(Clone)]
pub(super) struct SavedCertificates {
    pub(super) roots_pem: String,
    pub(super) chain_pem: String,
    /// While the node's certificate and its CA are both valid.
    pub(super) validity: Validity,
}

impl SavedCertificates {
    pub(super) fn new(roots_pem: &str, chain_pem: &str) -> Option<Self> {
        let chain = conclave_x509::file::certificates(chain_pem.as_bytes()).ok()?;
        let [own, ca] = chain.first_chunk()?;
        let validity = Validity {
            not_before: own.not_before.max(ca.not_before),
            not_after: own.not_after.min(ca.not_after),
        };
        Some(Self { roots_pem: roots_pem.to_owned(), chain_pem: chain_pem.to_owned(), validity })
    }
}

impl Installation {
    /// `settings` are sections of a configuration file.
    pub(super) fn new(
        jobs: &'static [&'static str],
        settings: &str,
        clock: Arc<WallClock>,
        rng: Rng,
    ) -> Result<Self, String> {
        let text = format!(
            "[node]\nname = 'n'\ndata = 'data'\nmaster_key_file = 'key'\n\
             [peer]\nlisten = '127.0.0.1:1'\n[api]\nlisten = '127.0.0.1:2'\n{settings}"
        );
        let (path, environment) = (Path::new("/conclave.toml"), ServerEnvironment::default());
        let config = Config::parse(&text, path, environment, LoadPurpose::Command);
        let (config, rng) = (Arc::new(config.map_err(|error| error.to_string())?), rng.into());
        Ok(Self {
            jobs,
            config,
            clock,
            cipher: None,
            certificates: Mutex::default(),
            bug: None,
            rng,
        })
    }

    pub(super) fn certificates(&self) -> MutexGuard<'_, Option<SavedCertificates>> {
        self.certificates.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A power cut inside the storage invalidates the disk's handles before the process is killed.
pub(super) fn has_power(state: &StateStore) -> bool {
    !matches!(state.history(u64::MAX, 1), Err(StorageError::Stopped { .. }))
}

/// A process with jobs. They stop when the supervisor is dropped.
pub(super) struct Process {
    pub(super) control: Control,
    installation: Arc<Installation>,
    identity: NodeFile,
    member_monitor: MemberMonitor,
    scrubber: Scrubber,
    divergence: Divergence,
    reports: CertificateReports,
    loaded: ArcSwapOption<LoadedCertificates>,
}

impl Process {
    pub(super) fn start(
        installation: &Arc<Installation>,
        role: NodeRole,
        raft: &RaftHandle,
        state: &StateStore,
    ) -> (Arc<Self>, Supervisor) {
        let (started, wall_at_start) = (Instant::now(), installation.clock.now());
        let host = SimulatedHost { installation: installation.clone(), started, wall_at_start };
        let control = Control::new(raft.clone(), state.clone(), Arc::new(host));
        let role = if role == NodeRole::Voter { SeedRole::Voter } else { SeedRole::Follower };
        let id = control.node_id();
        let process = Arc::new(Self {
            installation: installation.clone(),
            identity: NodeFile::new(CLUSTER_ID.to_owned(), id, format!("n{id}"), role, Vec::new()),
            member_monitor: MemberMonitor::default(),
            scrubber: Scrubber::new(control.clone()),
            divergence: Divergence::open(control.clone()),
            reports: CertificateReports::default(),
            loaded: ArcSwapOption::empty(),
            control,
        });
        raft.set_service(Arc::new(Responder(Arc::downgrade(&process))));
        let names = installation.jobs;
        let rows = member_jobs(&(process.clone() as Arc<dyn Member>)).into_iter();
        let rows = rows.filter(|row| names.is_empty() || names.contains(&row.name())).map(|row| {
            // Only these change the disk without going through its handles.
            let state = state.clone();
            if ["scrub", "audit-compaction", "audit-repair"].contains(&row.name()) {
                row.only_while(move || has_power(&state))
            } else {
                row
            }
        });
        let supervisor = Supervisor::start(&process.control, rows);
        (process, supervisor)
    }

    /// Whether it presents a certificate that it has issued for itself.
    pub(super) fn has_stopgap(&self) -> bool {
        self.loaded.load().as_ref().is_some_and(|loaded| loaded.stopgap)
    }

    fn is_in_state(&self, chain_pem: &str) -> bool {
        self.control.state().read(|view| {
            view.state.certificates().any(|(_, record)| record.certificate.chain_pem == chain_pem)
        })
    }
}

impl Member for Process {
    fn identity(&self) -> &NodeFile {
        &self.identity
    }

    fn config(&self) -> Arc<Config> {
        self.installation.config.clone()
    }

    fn cipher(&self) -> Option<Arc<Cipher>> {
        self.installation.cipher.clone()
    }

    fn keys(&self) -> Result<KeySet, Failure> {
        Err(Failure::new(Exit::Failed, "a simulated node has no store for archives"))
    }

    fn member_monitor(&self) -> &MemberMonitor {
        &self.member_monitor
    }

    fn divergence(&self) -> &Divergence {
        &self.divergence
    }

    fn scrubber(&self) -> &Scrubber {
        &self.scrubber
    }

    fn is_draining(&self) -> bool {
        false
    }

    fn cluster_disk_space(&self) -> ClusterDiskSpace {
        ClusterDiskSpace::default()
    }

    fn certificate_reports(&self) -> &CertificateReports {
        &self.reports
    }

    fn loaded_certificates(&self) -> &ArcSwapOption<LoadedCertificates> {
        &self.loaded
    }

    fn present(&self, Presented { roots_pem, own, .. }: &Presented) -> Result<(), Failure> {
        let new = SavedCertificates::new(roots_pem, &own.certificate_pem);
        let mut saved = self.installation.certificates();
        let start =
            |one: &Option<SavedCertificates>| one.as_ref().map(|one| one.validity.not_before);
        match self.installation.bug {
            Some(JobBug::StopgapNotUsed) if !self.is_in_state(&own.certificate_pem) => {}
            Some(JobBug::PostdatedCertificateKept) if start(&new) < start(&saved) => {}
            _ => *saved = new,
        }
        Ok(())
    }

    fn set_invalid_certificate(&self, _: bool) {}

    fn set_wrong_clock(&self, _: bool) {}
}

struct SimulatedHost {
    installation: Arc<Installation>,
    started: Instant,
    wall_at_start: Timestamp,
}

impl Host for SimulatedHost {
    fn wall_clock(&self) -> Timestamp {
        self.installation.clock.now()
    }

    fn uptime(&self) -> Duration {
        if self.installation.bug == Some(JobBug::UptimeFromWallClock) {
            return self.wall_clock().since(self.wall_at_start);
        }
        self.installation.clock.since(self.started)
    }

    fn speed(&self) -> u32 {
        self.installation.clock.true_time.speed
    }

    fn random(&self) -> Result<[u8; 16], Failure> {
        Ok(self.installation.rng.lock().unwrap_or_else(PoisonError::into_inner).bytes())
    }

    fn process_id(&self) -> u32 {
        1
    }

    /// A simulated node has no spool, so only the records that are committed with a command reach the chain.
    fn spool<'a>(&'a self, _: &'a [Record]) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async { Ok(()) })
    }
}

/// Weak, because the process holds Raft, which holds this.
struct Responder(Weak<Process>);

impl Service for Responder {
    fn call(
        &self,
        from: PeerIdentity,
        kind: u8,
        body: Vec<u8>,
    ) -> BoxFuture<'_, Result<Vec<u8>, ServiceError>> {
        Box::pin(async move {
            let process = self.0.upgrade().ok_or_else(|| ServiceError("stopped".to_owned()))?;
            let Process { control, installation, reports, divergence, .. } = &*process;
            match (kind, from.who) {
                (SERVICE_TIME, _) if installation.bug != Some(JobBug::OwnClockConfirms) => {
                    control.clock().respond(&body).await
                }
                (SERVICE_CERTIFICATES, PeerKind::Member(id)) => {
                    receive_report(control, reports, id, &body)
                }
                (SERVICE_DIVERGENCE, PeerKind::Member(id)) => divergence.receive(id, &body).await,
                (SERVICE_AUDIT_SEGMENTS, _) => audit_segments::respond(control, &body).await,
                (SERVICE_STATUS, _) => {
                    let level = installation.config.cluster.level_max;
                    let settings = Some(installation.config.file_values());
                    let status = serde_json::to_vec(&PeerStatus {
                        level,
                        settings,
                        digests: divergence.report(),
                        ..PeerStatus::default()
                    });
                    status.map_err(|error| ServiceError(error.to_string()))
                }
                _ => Err(ServiceError(format!("no service {kind} for this caller"))),
            }
        })
    }
}
