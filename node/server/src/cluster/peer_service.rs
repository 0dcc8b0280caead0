//! Answers calls of other nodes besides consensus: joining, leadership transfers, audit records, certificate
//! reports and member status. Raft carries the calls and authenticates the callers;
//! [`crate::running_node::peer_client`] makes them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use conclave_api::App;
use conclave_api_core::disk_space::DiskSpace;
use conclave_api_core::ports::SERVICE_HEALTH;
use conclave_control::{Control, SERVICE_TIME};
use conclave_domain::model::cluster::SettingValues;
use conclave_domain::model::command::{Command, codec};
use conclave_raft::node::status::NodeState;
use conclave_raft::transport::service::{SERVICE_FAULT, SERVICE_RETIRE};
use conclave_raft::{
    CallError, PeerIdentity, PeerKind, RaftHandle, RefusedPeer, SERVICE_JOIN, Service, ServiceError,
};
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::Instant;

use super::audit_groups::{AuditGroups, Urgency};
use super::audit_segments::{self, SERVICE_AUDIT_SEGMENTS};
use super::backup_progress::BackupSchedule;
use super::certificates::{SERVICE_CERTIFICATES, receive_report};
use super::diagnosis::{Diagnoses, SERVICE_REACH, link_to_leader, open_conflict};
use super::divergence::{DigestReport, Divergence, SERVICE_DIVERGENCE};
use super::edge_monitor::{EdgeMonitor, SERVICE_EDGES};
use super::join::JoinService;
use super::monitor::Observations;
use super::retirement::{RetirementService, SERVICE_MAJORITY, Verdict};
use super::scrubber::Scrubber;
use super::{host_health, job_status, site_health};
use crate::admin::health::Problem;
use crate::admin::protocol::BackupStatus;
use crate::audit::refusals::{Refusal, RefusalRecorder};
use crate::cluster_ca::inventory::CertificateReports;
use crate::config::Config;
use crate::data_dir::disk_space::ClusterDiskSpace;
use crate::keys::KeyProvider;
use crate::unseal::Coverage;

/// Asks the leader to transfer leadership. Body: id of the target (u64, big-endian; 0 for any).
/// Response: id of the new leader.
pub(crate) const SERVICE_TRANSFER: u8 = 2;

/// Sends audit records of the caller to the leader. Body: an encoded [`Command::ChainAudit`] or
/// [`Command::AppendAudit`] with at most one batch. Response: number of the caller's last record in
/// the chain (u64, big-endian).
pub const SERVICE_AUDIT: u8 = 3;
/// As [`SERVICE_AUDIT`], but the batch waits for the next group.
pub const SERVICE_AUDIT_GROUPED: u8 = 13;

/// Asks a member for its status. Body: the [`ClusterDiskSpace`] that the leader knows, JSON, or
/// empty. Response: a [`PeerStatus`], JSON. Versions without feature levels do not support this
/// call.
pub const SERVICE_STATUS: u8 = 6;

/// Asks the leader what it knows about the members. No body. Response: [`Observations`], JSON. A leader
/// of a version without this call refuses it.
pub(crate) const SERVICE_MEMBERS: u8 = 7;

/// Asks a member to remove destroyed values from its files. Body: a log index (u64, big-endian). Response: one byte,
/// which is 1 if that is done.
pub(crate) const SERVICE_SCRUB: u8 = 8;

/// Asks the leader about issuers, or for a sweep. Body and response are JSON, as the lease job defines them.
pub(crate) const SERVICE_LEASES: u8 = 9;

/// Asks a member for its lists of lost changes, as [`crate::lost`] defines it.
pub(crate) const SERVICE_LOST: u8 = 12;

/// Asks a member to carry out an operation that has arrived over HTTPS, as `operations::remote` defines it.
pub(crate) const SERVICE_OPERATE: u8 = 15;

/// Tells a voter the caller's new addresses, or asks a member for its own, as `jobs::relocation` defines it.
pub(crate) const SERVICE_MOVE: u8 = 16;

/// Tells what this node knows about the members, if it leads.
type Observe = Box<dyn Fn() -> Option<Observations> + Send + Sync>;

/// How long the leader's last message about disk space is valid; it sends one every two seconds.
const DISK_SPACE_TTL: Duration = Duration::from_secs(10);
/// A member reports a problem if its state is this much older than the last message of a leader.
const STALE_AFTER: Duration = Duration::from_secs(10);
/// How long another member may take to respond when this one is asked whether it can reach it.
pub(crate) const REACH_DEADLINE: Duration = Duration::from_secs(1);

/// The status that a member reports to the leader.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerStatus {
    /// Version of its program.
    pub version: String,
    /// The newest feature level that it supports.
    pub level: u32,
    /// Why it cannot serve requests now; none if it can.
    #[serde(rename = "obstacle")]
    pub unhealthy_reason: Option<String>,
    /// Its disk space; older versions do not send it.
    #[serde(default)]
    pub disk: Option<DiskSpace>,
    /// Its scheduled backups, if it has any.
    #[serde(default)]
    pub backup: Option<BackupStatus>,
    /// Whether it has `cluster.leads = false`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_witness: bool,
    /// Those of its jobs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<Problem>,
    /// The cluster settings in its file; older versions do not send them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settings: Option<SettingValues>,
    /// The recovery shares that can unseal it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub coverage: Option<Coverage>,
    /// The digests of its state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digests: Option<DigestReport>,
    /// The median duration of its recent syncs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sync_time: Option<Duration>,
}

/// Handles calls of other nodes.
pub struct PeerService {
    raft: RaftHandle,
    control: Control,
    join_service: JoinService,
    retirement: RetirementService,
    refusals: Option<RefusalRecorder>,
    /// The HTTP API, with the feature level that this node offers; set once the node serves. It is
    /// weak because the API holds Raft, which holds this service.
    app: OnceLock<(Weak<App>, u32)>,
    observe: OnceLock<Observe>,
    /// The services that need a whole node, by their kinds.
    of_node: Mutex<BTreeMap<u8, Arc<dyn Service>>>,
    certificate_reports: Arc<CertificateReports>,
    /// The disk space of all members as the leader last sent it, and when.
    disk_space: Mutex<Option<(ClusterDiskSpace, Instant)>>,
    pub(crate) backups: BackupSchedule,
    /// Becomes [`PeerStatus::coverage`].
    pub(crate) coverage: ArcSwapOption<Coverage>,
    pub(crate) audit_groups: AuditGroups,
    pub(crate) scrubber: Scrubber,
    pub(crate) divergence: Divergence,
    pub(crate) diagnoses: Diagnoses,
    pub(crate) edges: EdgeMonitor,
    pub(crate) lacks_inodes: AtomicBool,
    /// While it is set, this node offers no feature level beyond the cluster's.
    pub(crate) has_pending_hold: AtomicBool,
}

impl PeerService {
    /// A service that admits nodes with valid join tokens, gives them the root key, and records
    /// refused calls in the spool.
    pub fn new(
        control: &Control,
        keys: Arc<KeyProvider>,
        has_spool: bool,
        reports: Arc<CertificateReports>,
    ) -> Arc<Self> {
        let (raft, state) = (control.raft().clone(), control.state().clone());
        let refusals = has_spool.then(|| RefusalRecorder::new(control.clone()));
        let scrubber = Scrubber::new(control.clone());
        let retirement = RetirementService::new(raft.clone(), state);
        let join_service = JoinService::new(control.clone(), keys);
        let disks = Mutex::default();
        Arc::new(Self {
            join_service,
            retirement,
            audit_groups: AuditGroups::new(control.clone()),
            control: control.clone(),
            raft,
            refusals,
            app: OnceLock::new(),
            observe: OnceLock::new(),
            of_node: Mutex::default(),
            certificate_reports: reports,
            disk_space: disks,
            backups: BackupSchedule::default(),
            coverage: ArcSwapOption::empty(),
            scrubber,
            divergence: Divergence::open(control.clone()),
            diagnoses: Diagnoses::default(),
            edges: EdgeMonitor::default(),
            lacks_inodes: AtomicBool::new(false),
            has_pending_hold: AtomicBool::new(false),
        })
    }

    /// Accepts only the caller's own records. Otherwise a member could write records in another's
    /// name, and that member's real ones would be taken for duplicates.
    async fn append_audit(
        &self,
        from: PeerIdentity,
        caller: u64,
        body: &[u8],
        urgency: Urgency,
    ) -> Result<Vec<u8>, ServiceError> {
        let envelope = codec::decode(body).map_err(|error| ServiceError(error.to_string()))?;
        let command = envelope.body;
        let (Command::ChainAudit { node, .. } | Command::AppendAudit { node, .. }) = &command
        else {
            return Err(ServiceError("invalid batch of audit records".to_owned()));
        };
        if *node != caller {
            let text = format!("node {caller} sent audit records on behalf of node {node}");
            return Err(self.refuse(from, "append-audit", text));
        }
        if self.raft.status().state != NodeState::Leader {
            return Err(ServiceError("this node is not the leader".to_owned()));
        }
        let last = self.audit_groups.append(command, urgency).await;
        let last = last.map_err(|failure| ServiceError(failure.message))?;
        Ok(last.to_be_bytes().to_vec())
    }

    async fn retire(&self, from: PeerIdentity, body: &[u8]) -> Result<Vec<u8>, ServiceError> {
        let verdict = self.retirement.judge(from, body).await?;
        if let (Verdict::Rejected(objection), PeerKind::Joiner(_)) = (verdict, from.who) {
            self.refuse(from, "fence", objection.to_string());
        }
        serde_json::to_vec(&verdict).map_err(|error| ServiceError(error.to_string()))
    }

    /// Refuses a call and records that.
    fn refuse(&self, from: PeerIdentity, operation: &'static str, reason: String) -> ServiceError {
        let member = match from.who {
            PeerKind::Member(id) => Some(id),
            PeerKind::Joiner(_) => None,
        };
        let (address, in_doubt) = (from.address, false);
        self.record_refusal(Refusal {
            member,
            address,
            operation,
            reason: reason.clone(),
            in_doubt,
        });
        ServiceError(reason)
    }

    fn record_refusal(&self, refusal: Refusal) {
        if let Some(refusals) = &self.refusals {
            refusals.record(refusal);
        } else {
            tracing::warn!(?refusal, "peer.refused");
        }
    }

    /// Answers health and status calls with this HTTP API from now on.
    pub fn serve_health_of(&self, app: &Arc<App>, level: u32) {
        // Already set on a second call, which changes nothing.
        drop(self.app.set((Arc::downgrade(app), level)));
    }

    /// Tells joining nodes the current values of this configuration from now on.
    pub(crate) fn serve_settings_of(&self, config: watch::Receiver<Arc<Config>>) {
        drop(self.join_service.config.set(config));
    }

    /// Answers calls about the members from now on.
    pub(crate) fn serve_observations(&self, observe: Observe) {
        drop(self.observe.set(observe));
    }

    /// Passes the calls of this kind to a service from now on.
    pub(crate) fn serve(&self, kind: u8, service: Arc<dyn Service>) {
        self.of_node.lock().unwrap_or_else(PoisonError::into_inner).insert(kind, service);
    }

    fn service_of_node(&self, kind: u8) -> Result<Arc<dyn Service>, ServiceError> {
        let service =
            self.of_node.lock().unwrap_or_else(PoisonError::into_inner).get(&kind).cloned();
        service.ok_or_else(|| ServiceError("this node is not serving requests yet".to_owned()))
    }

    fn observations(&self) -> Result<Vec<u8>, ServiceError> {
        let found = self.observe.get().and_then(|observe| observe());
        let found = found.ok_or_else(|| ServiceError("this node is not the leader".to_owned()))?;
        serde_json::to_vec(&found).map_err(|error| ServiceError(error.to_string()))
    }

    fn app(&self) -> Result<(Arc<App>, u32), ServiceError> {
        let known = self.app.get().and_then(|(app, level)| Some((app.upgrade()?, *level)));
        known.ok_or_else(|| ServiceError("this node is not serving requests yet".to_owned()))
    }

    fn health(&self) -> Result<Vec<u8>, ServiceError> {
        Ok(self.app()?.0.health().encode())
    }

    /// The disk space of all members as the leader last sent it; empty if that is too old.
    pub fn cluster_disk_space(&self) -> ClusterDiskSpace {
        let received = self.disk_space.lock().unwrap_or_else(PoisonError::into_inner).clone();
        received.filter(|(_, at)| at.elapsed() < DISK_SPACE_TTL).map_or_default(|(disks, _)| disks)
    }

    fn status(&self, caller: u64, body: &[u8]) -> Result<Vec<u8>, ServiceError> {
        let about = self.own_status()?;
        if self.raft.leader() == Some(caller)
            && let Ok(disks) = serde_json::from_slice(body)
        {
            let mut received = self.disk_space.lock().unwrap_or_else(PoisonError::into_inner);
            *received = Some((disks, Instant::now()));
        }
        serde_json::to_vec(&about).map_err(|error| ServiceError(error.to_string()))
    }

    /// What this node reports about itself.
    pub(crate) fn own_status(&self) -> Result<PeerStatus, ServiceError> {
        let (app, mut level) = self.app()?;
        if self.has_pending_hold.load(Ordering::Acquire) {
            level = self.control.state().read(|view| view.state.feature_level());
        }
        let config = self.join_service.config.get().map(|config| config.borrow().clone());
        let name = config.as_ref().map_or("", |config| &config.node.name);
        let mut problems = job_status::problems(&self.control, name);
        problems.extend(self.raft.strays().into_iter().map(site_health::stray));
        problems.extend(self.retirement.problem());
        problems.extend(host_health::problems(&self.raft, name));
        problems.extend(link_to_leader(&self.raft, name));
        problems.extend(open_conflict(&self.raft, name));
        problems.extend(
            self.lacks_inodes.load(Ordering::Relaxed).then(|| host_health::inodes_low(name)),
        );
        if self.raft.staleness().is_some_and(|age| age > self.raft.leader_silence() + STALE_AFTER)
            && !problems.iter().any(|one| one.code == host_health::DISK_HANGING)
        {
            problems.push(super::monitor::stale_member(name));
        }
        Ok(PeerStatus {
            problems,
            is_witness: config.as_ref().is_some_and(|config| !config.cluster.leads),
            settings: config.as_ref().map(|config| config.file_values()),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            level,
            unhealthy_reason: app.unhealthy_reason().map(str::to_owned),
            disk: Some(app.storage_status().disk).filter(|disk| *disk != DiskSpace::default()),
            backup: self.backups.status(self.control.now()),
            coverage: self.coverage.load().as_deref().cloned(),
            digests: self.divergence.report(),
            sync_time: self.raft.disk_latency().sync,
        })
    }

    /// A node that is still starting refuses the call, but has been reached.
    pub(crate) async fn can_reach(&self, member: u64) -> bool {
        let response = self.raft.call(member, SERVICE_HEALTH, Vec::new(), REACH_DEADLINE).await;
        matches!(response, Ok(_) | Err(CallError::Refused { .. }))
    }

    async fn record_fault(&self, node_key: [u8; 32], body: &[u8]) {
        let list = self.raft.members();
        if let Some(member) = list.members.values().find(|one| one.info.node_key == node_key) {
            if String::from_utf8_lossy(body).contains(conclave_raft::LOG_CONFLICT) {
                self.divergence.record_fork(member.id).await;
            } else {
                self.diagnoses.record_notice(member.id, body);
            }
        }
    }

    async fn transfer(&self, body: &[u8]) -> Result<Vec<u8>, ServiceError> {
        let target = decode_u64(body).ok_or_else(|| ServiceError("invalid node ID".to_owned()))?;
        let target = Some(target).filter(|id| *id != 0);
        let leader = self.raft.transfer_leader(target).await;
        leader.map(|id| id.to_be_bytes().to_vec()).map_err(|error| ServiceError(error.to_string()))
    }
}

impl Service for PeerService {
    fn call(
        &self,
        from: PeerIdentity,
        kind: u8,
        body: Vec<u8>,
    ) -> BoxFuture<'_, Result<Vec<u8>, ServiceError>> {
        Box::pin(async move {
            match (kind, from.who) {
                (SERVICE_JOIN, PeerKind::Joiner(node_key)) => {
                    self.join_service.admit(node_key, from.address, body).await
                }
                (SERVICE_TRANSFER, PeerKind::Member(_)) if from.follower_certificate => {
                    let reason =
                        "a follower cannot transfer leadership; send the request to a voter";
                    Err(self.refuse(from, "transfer-leader", reason.to_owned()))
                }
                (SERVICE_TRANSFER, PeerKind::Member(_)) => self.transfer(&body).await,
                (SERVICE_SCRUB, PeerKind::Member(_)) => Ok(vec![
                    decode_u64(&body).is_some_and(|index| self.scrubber.request(index)).into(),
                ]),
                (
                    SERVICE_LEASES | SERVICE_LOST | SERVICE_OPERATE | SERVICE_MOVE,
                    PeerKind::Member(_),
                ) => self.service_of_node(kind)?.call(from, kind, body).await,
                (SERVICE_RETIRE, _) => self.retire(from, &body).await,
                (SERVICE_MAJORITY, PeerKind::Member(_)) => {
                    serde_json::to_vec(&self.raft.majority())
                        .map_err(|error| ServiceError(error.to_string()))
                }
                (SERVICE_FAULT, PeerKind::Joiner(node_key)) => {
                    self.record_fault(node_key, &body).await;
                    Ok(Vec::new())
                }
                (SERVICE_REACH, PeerKind::Member(_)) => {
                    Ok(vec![self.can_reach(decode_u64(&body).unwrap_or(0)).await.into()])
                }
                (SERVICE_HEALTH, PeerKind::Member(_)) => self.health(),
                (SERVICE_MEMBERS, PeerKind::Member(_)) => self.observations(),
                (SERVICE_EDGES, PeerKind::Member(_)) => {
                    serde_json::to_vec(&self.edges.reports(&self.app()?.0, decode_u64(&body)))
                        .map_err(|error| ServiceError(error.to_string()))
                }
                (SERVICE_STATUS, PeerKind::Member(caller)) => self.status(caller, &body),
                (SERVICE_DIVERGENCE, PeerKind::Member(caller)) => {
                    self.divergence.receive(caller, &body).await
                }
                (SERVICE_AUDIT, PeerKind::Member(caller)) => {
                    self.append_audit(from, caller, &body, Urgency::Immediate).await
                }
                (SERVICE_AUDIT_GROUPED, PeerKind::Member(caller)) => {
                    self.append_audit(from, caller, &body, Urgency::NextGroup).await
                }
                (SERVICE_AUDIT_SEGMENTS, PeerKind::Member(_)) => {
                    audit_segments::respond(&self.control, &body).await
                }
                (SERVICE_CERTIFICATES, PeerKind::Member(id)) => {
                    receive_report(&self.control, &self.certificate_reports, id, &body)
                }
                (SERVICE_TIME, PeerKind::Member(_)) => self.control.clock().respond(&body).await,
                // Later versions recognize this text, by which they know that a call is not supported.
                (kind, _) => Err(ServiceError(format!("no service {kind} for this caller"))),
            }
        })
    }

    fn on_refused(&self, refused: RefusedPeer) {
        self.record_refusal(refused.into());
    }
}

/// Reads the number in a call or a response.
pub(crate) fn decode_u64(bytes: &[u8]) -> Option<u64> {
    bytes.try_into().ok().map(u64::from_be_bytes)
}
