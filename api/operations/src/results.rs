//! What a node tells its operator: its status, keys, certificates, backups and history. Only data;
//! other modules fill it in.

use conclave_api_types::issuer_status::IssuerStatus;
use conclave_api_types::operator::DiskSpace;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::edge::EdgeSummary;
use crate::health::Health;
use crate::private_text::PrivateText;
use crate::seed::SeedRole;

/// The status of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ClusterStatus")]
pub struct AdminStatus {
    /// Its cluster.
    pub cluster_id: String,
    /// Whether the cluster is a rehearsal, which changes nothing outside itself.
    #[serde(default)]
    pub rehearsal: bool,
    /// Its id.
    pub node_id: u64,
    /// Its name.
    pub name: String,
    /// Its state: `leader`, `standby`, `candidate`, `follower`, `joining` or `removed`; `sealed` without a master key.
    /// With sites, also `passive` or `fenced`.
    pub part: String,
    /// The Raft term.
    pub term: u64,
    /// The leader's node id, if known.
    pub leader: Option<u64>,
    /// Index of the last entry in the log.
    pub last_log: u64,
    /// Index of the last entry known to be committed.
    pub committed: u64,
    /// Index of the last entry applied.
    pub applied: u64,
    /// Index of the last snapshot.
    pub snapshot: u64,
    /// Milliseconds since a follower was up to date with the leader, or a leader heard from its quorum.
    pub age_ms: Option<u64>,
    /// Whether it lacks its master key or the keyring, and so can neither encrypt nor decrypt.
    pub sealed: bool,
    /// Why it is sealed.
    #[serde(default)]
    pub sealed_reason: Option<String>,
    /// Fsyncs of the log since the start of the process.
    pub log_fsyncs: u64,
    /// Bytes written to the log since the start of the process.
    pub log_bytes_written: u64,
    /// Process id.
    pub pid: u32,
    /// URL of its API.
    pub api_url: String,
    /// Version of the program.
    pub version: String,
    /// All members in the replicated state.
    pub members: Vec<MemberStatus>,
    /// Status of secret rotations; empty except on the leader.
    #[serde(default)]
    pub rotations: Vec<RotationStatus>,
    /// Status of database issuers; empty if the leader does not respond.
    #[serde(default)]
    pub issuers: Vec<IssuerStatus>,
    /// Whether the operator has taken this node out of service.
    #[serde(default)]
    pub draining: bool,
    /// The feature level that the cluster has reached.
    #[serde(default)]
    pub level: u32,
    /// The highest feature level that this node supports.
    #[serde(default)]
    pub level_max: u32,
    /// Seconds of silence after which this node, as leader, removes a member.
    #[serde(default)]
    pub remove_dead_after_s: Option<u64>,
    /// Why the cluster refuses client writes; `None` if it accepts them.
    #[serde(default)]
    pub writes_refused: Option<String>,
    /// The active site, if the cluster has sites.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub active_site: Option<String>,
    /// The jobs of this node, and those that run only on the leader.
    #[serde(default)]
    pub jobs: Vec<JobStatus>,
    /// What expires within 30 days, and cannot be renewed by Conclave.
    #[serde(default)]
    pub expiring: Vec<Expiring>,
    /// Seconds by which the retention time is behind the clocks; `None` while no majority confirms the time.
    #[serde(default)]
    pub retention_lag_s: Option<u64>,
    /// The verdict and its reasons; older versions do not send it.
    #[serde(default)]
    pub health: Option<Health>,
    /// The ten clients that have sent this node the most requests in the last one to two minutes.
    #[serde(default)]
    pub clients: Vec<ClientActivity>,
    /// The edges; absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub edges: Vec<ClusterEdge>,
}

/// An edge in the status of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterEdge {
    /// The edge and its last report.
    #[serde(flatten)]
    pub summary: EdgeSummary,
    /// The codes of the cluster's problems that apply to this edge.
    #[serde(default)]
    pub problem_codes: Vec<String>,
}

/// The recent requests of one role at one address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClientActivity {
    /// The full ID of the role; null for requests without one.
    pub role: Option<String>,
    /// The IPv4 address or IPv6 network.
    pub address: String,
    /// The number of requests.
    pub requests: u64,
    /// How many of them got status 429 or 503.
    pub refused: u64,
}

/// The last results of a background job. It travels as JSON, so only add fields.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct JobStatus {
    /// Its name.
    pub name: String,
    /// The member on which it runs.
    pub member: String,
    /// Whether it keeps failing or has stopped.
    pub failing: bool,
    /// Whether it does not run because the cluster is a rehearsal.
    pub suspended: bool,
    /// When it last succeeded, in RFC 3339 format.
    pub last_success_at: Option<String>,
    /// Its last error, even if it has succeeded since.
    pub last_error: Option<String>,
    /// When that occurred.
    pub last_error_at: Option<String>,
}

/// A certificate that the operator must replace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Expiring {
    /// `service-ca`, `trusted-ca` or `audit-output`.
    pub kind: String,
    /// The ID of the CA or the variable, which starts with its account, or the path of the file.
    pub name: String,
    /// When it expires, in RFC 3339 format.
    pub expires_at: String,
}

/// One member of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberStatus {
    /// Its id.
    pub id: u64,
    /// Its name.
    pub name: String,
    /// `voter` or `follower`, as it was admitted.
    pub role: SeedRole,
    /// Its site, if it is a voter in a cluster with sites.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    /// Whether it is a voter now.
    pub votes: bool,
    /// Log entries that it is behind the leader; `None` without a leader.
    pub lag: Option<u64>,
    /// Address of its peer endpoint.
    pub peer_address: String,
    /// URL of its API.
    pub api_url: String,
    /// Peer protocol version that this node uses with it.
    #[serde(default)]
    pub protocol: Option<u8>,
    /// Whether it responds to the leader or, without one, to this node; `None` if that is unknown.
    #[serde(default)]
    pub reachable: Option<bool>,
    /// What it last reported.
    #[serde(default)]
    pub seen: Option<MemberReport>,
    /// Its disk space, as the leader knows it.
    #[serde(default)]
    pub disk: Option<DiskSpace>,
    /// Its scheduled backups, if it has a `[backup]` section.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupStatus>,
}

/// The state of one member's scheduled backups. It travels as JSON, so only add fields.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BackupStatus {
    /// When the newest verified backup in its store was created, in RFC 3339 format.
    pub newest_at: Option<String>,
    /// Whether two intervals have passed without a backup.
    pub is_overdue: bool,
    /// Why the last attempt failed.
    pub error: Option<String>,
    /// A problem that does not prevent backups, such as a refused deletion.
    pub warning: Option<String>,
}

/// What a member has reported about itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberReport {
    /// Version of its program; empty until its first report.
    pub version: String,
    /// The highest feature level that it supports.
    pub level: u32,
    /// Why it is unhealthy; `None` if it is healthy.
    pub obstacle: Option<String>,
    /// Milliseconds since its last report.
    pub silent_ms: u64,
}

/// The state of one variable's rotation, as the leader reports it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RotationStatus {
    /// The variable.
    pub resource: String,
    /// Failed attempts since the last success.
    pub failures: u32,
    /// The last error.
    pub error: Option<String>,
}

/// The status of the keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KeysStatus {
    /// How this node gets its master key.
    #[serde(default)]
    pub unseal: String,
    /// Id of the master key; every node has its own.
    #[serde(default)]
    pub master_key: String,
    /// Id of the root key; the same on all members.
    pub root_key: String,
    /// The data key that encrypts new values.
    pub generation: u32,
    /// All data keys that can decrypt.
    pub generations: Vec<u32>,
    /// Progress of re-encrypting older values; `None` except on the leader.
    pub resealing: Option<ResealStatus>,
    /// The public key that signs the audit chain, in hexadecimal.
    #[serde(default)]
    pub audit_key: String,
    /// The progress of the latest `keys rotate-all`.
    #[serde(default)]
    pub recovery: Option<RecoveryStatus>,
    /// The KMS key that encrypts this node's master key, with its version if the service names one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kms_key: Option<String>,
    /// The recovery shares, if the cluster has any.
    #[serde(default)]
    pub recovery_shares: Option<RecoveryShares>,
}

/// The current set of recovery shares. Nothing in it is secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecoveryShares {
    /// The ID of the set, which is also its fingerprint.
    pub id: String,
    /// The number of shares.
    pub shares: usize,
    /// The number of shares that unseal a node or open a backup.
    pub threshold: u8,
    /// The public key and the digests of the shares, in hexadecimal.
    pub set: String,
    /// The members that have not confirmed that these shares can unseal them.
    pub uncovered: Vec<String>,
    /// The members whose master key was also encrypted to a replaced set, and has not changed since.
    #[serde(default)]
    pub exposed: Vec<String>,
}

/// How far a sealed node has come with recovery shares.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ShareProgress {
    /// The numbers of the shares that the node has accepted.
    pub accepted: Vec<u8>,
    /// The number of further shares that it needs. At 0, it is unsealed.
    pub missing: usize,
}

/// The progress of the work that the leader does after `keys rotate-all`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecoveryStatus {
    /// When the keys were replaced, in RFC 3339 format.
    pub started_at: String,
    /// When the work was finished.
    pub completed_at: Option<String>,
    /// The generated cluster certificates that are still to be replaced or distrusted.
    pub old_certificates: Vec<String>,
    /// The members that have not confirmed their new certificates.
    pub waiting_for: Vec<String>,
    /// Whether the cluster's CA is signed by an external CA, so that only the operator can replace it.
    pub external_ca: bool,
}

/// The progress as `keys status` shows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ResealStatus {
    /// Whether all values are known to be sealed with the newest data key.
    pub complete: bool,
    /// Whether a pass is running.
    pub runs: bool,
    /// Resources checked in the running pass, or in the last one.
    pub looked_at: u64,
    /// Values resealed in it.
    pub resealed: u64,
    /// Why the last pass failed, if it did.
    pub error: Option<String>,
}

/// A certificate as shown to operators.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CertificateInfo {
    /// Its name in the cluster.
    pub name: String,
    /// Its generation.
    pub revision: u32,
    /// Name and generation of its issuer, itself for a root; for an external issuer, that one's
    /// subject.
    pub issuer: String,
    /// `authority`, `client`, `server` or `client and server`.
    pub usage: String,
    /// The subject.
    pub subject: String,
    /// DNS names and IP addresses in it.
    pub names: Vec<String>,
    /// Algorithm of its key.
    pub key_algorithm: String,
    /// Serial number, hex.
    pub serial: String,
    /// SHA-256 of the certificate, hex.
    pub fingerprint: String,
    /// Start of its validity.
    pub not_before: String,
    /// End of its validity.
    pub not_after: String,
    /// When it will be renewed.
    pub renew_at: String,
    /// Seconds until it expires.
    pub seconds_left: i64,
    /// `Ready`, `Issuing`, `Expiring`, `Expired`, `Failed` or `Superseded`.
    pub state: String,
    /// The reason for that state, if there is one.
    pub reason: Option<String>,
    /// Where its private key is stored.
    pub storage: String,
    /// When it was installed.
    pub installed_at: String,
    /// `internal`: issued by the cluster itself; `imported`: issued elsewhere.
    pub origin: String,
    /// The members that present or trust it.
    pub consumers: Vec<Consumer>,
    /// The chain, PEM.
    pub pem: String,
}

/// The cluster's certificates, as `GET /cluster/certificates` returns them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterCertificates {
    /// By name and generation.
    pub certificates: Vec<CertificateInfo>,
    /// Members whose clocks are off.
    #[serde(default)]
    pub clocks: Vec<ClockOffset>,
}

/// A member that uses a certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "CertificateConsumer")]
pub struct Consumer {
    /// Its name.
    pub node: String,
    /// Whether it has loaded this certificate.
    pub loaded: bool,
    /// Hex SHA-256 of what it presents, if known; for root and edge certificates, of this one if it
    /// has loaded it.
    pub fingerprint: Option<String>,
    /// When it loaded that.
    pub loaded_at: Option<String>,
}

/// A member whose clock is wrong.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClockOffset {
    /// Its name.
    pub node: String,
    /// By how many seconds it is ahead of the median clock.
    pub seconds_ahead: i64,
}

/// What a backup contains.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupInfo {
    /// The cluster, 32 hex digits.
    pub cluster_id: String,
    /// The node that created it.
    pub node: String,
    /// Id of that node.
    pub node_id: u64,
    /// Index of the last entry in it.
    pub index: u64,
    /// When it was started, by that node's clock.
    pub made_at: String,
    /// Size of the state and the audit trail in it, in bytes.
    pub state_bytes: u64,
    /// Number of state files in it.
    pub files: usize,
    /// Id of the master key that opens it.
    pub master_key: String,
    /// How that node got its master key: `key`, `passphrase` or `pkcs11`.
    #[serde(default)]
    pub unseal: String,
    /// Id of the root key in it.
    pub root_key: String,
    /// Version of the program that created it.
    pub program: String,
    /// Size of the file in bytes; 0 if not counted yet.
    pub bytes: u64,
    /// Whether it has everything that was committed when it was requested, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "level")]
    pub is_current: Option<bool>,
    /// The ID of the recovery shares that also open it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery_set: Option<String>,
    /// The number of audit records that it lacks because no reachable member had them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing_audit_records: Option<u64>,
    /// Whether it is encrypted with the cluster's own backup key, which changes with the root key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_cluster_key: bool,
}

/// The cluster's own backup key.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ExportedBackupKey {
    /// The key, in hexadecimal.
    pub key: crate::private_text::PrivateText,
}

/// A part of the history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HistoryPage {
    /// Index of the oldest entry that still exists; none if there is none.
    pub oldest: Option<u64>,
    /// Whether the requested range starts among entries that have expired.
    #[serde(default)]
    pub has_expired: bool,
    /// Whether a filter was interpreted as a folder and everything below it. Omitted if false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_folder: bool,
    /// The matching entries, the oldest first.
    pub entries: Vec<HistoryItem>,
    /// The index to continue from; none at the end.
    pub next: Option<u64>,
    /// The event of that entry to continue from, since a large entry takes several pages.
    #[serde(default)]
    pub next_event: usize,
    /// The last applied log index.
    #[serde(default)]
    pub last: u64,
}

/// The events of one log entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HistoryItem {
    /// Its index in the log.
    pub index: u64,
    /// When it was requested.
    pub at: String,
    /// Who requested it; none for a node, or for its local operator.
    pub role: Option<String>,
    /// The client's address; empty for a node, or for its local operator.
    pub client_ip: String,
    /// ID of the request. If a hidden role of another account sent it, this field and the previous two are empty.
    pub request_id: String,
    /// What happened, in order.
    pub events: Vec<HistoryEvent>,
}

/// A new account.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct CreatedAccount {
    /// Its name.
    pub account: String,
    /// The login of its administrator.
    pub login: String,
    /// The administrator's API key; it cannot be shown again.
    pub api_key: String,
}

/// A hash of the applied state at a log index.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StateHash {
    /// The node that computed it.
    pub node_id: u64,
    /// The last applied log index.
    pub applied: u64,
    /// Hex SHA-256 over all rows.
    pub state_hash: String,
}

/// An event in the change history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HistoryEvent {
    /// The type of the event.
    pub event: String,
    /// The fields, which depend on the type.
    #[serde(flatten)]
    pub fields: serde_json::Map<String, serde_json::Value>,
}

/// A backup in a store.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct StoredBackup {
    /// Its name in the store.
    pub name: String,
    /// The timeline that it belongs to. Release 0.1.0 does not report it.
    pub timeline: Option<String>,
    /// Whether its contents have been read. Releases before 0.3.0 do not report it.
    pub verified: Option<bool>,
    /// What it contains; `None` if its description cannot be read.
    pub backup: Option<BackupInfo>,
}

/// The backups in a store.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct BackupList {
    /// The store.
    pub store: String,
    /// The oldest first.
    pub backups: Vec<StoredBackup>,
}

/// A backup that was just stored.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct NewBackup {
    /// Its name in the store.
    pub name: String,
    /// What it contains.
    pub backup: BackupInfo,
    /// Whether its contents have been read. Releases before 0.3.0 do not report it.
    pub verified: Option<bool>,
    /// A problem that did not prevent it.
    pub warning: Option<String>,
}

/// A new generation of a certificate.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Renewal {
    /// The generation.
    pub revision: u32,
    /// Whether it is a root that must still be activated.
    #[serde(default)]
    pub prepared: bool,
}

/// An imported certificate.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Imported {
    /// Its name among the cluster's certificates.
    pub name: String,
    /// Its generation.
    pub revision: u32,
    /// The host names for which it is served.
    pub names: Vec<String>,
    /// The subject of its root certificate.
    pub root: String,
}

/// Certificates or a CSR.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Pem {
    /// In PEM format.
    pub pem: String,
}

/// The certificate of a load balancer.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct BalancerCertificate {
    /// The certificate, its intermediates and its private key, in PEM format.
    pub pem: PrivateText,
    /// Its host names and IP addresses.
    pub names: Vec<String>,
    /// Its expiry.
    pub not_after: String,
}

/// The leader after a transfer.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Leader {
    /// Its node ID.
    pub leader: Option<u64>,
}

/// The accounts that the caller may know of.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct AccountNames {
    /// In alphabetical order.
    pub names: Vec<String>,
}

/// The result of lifting a fence.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct LiftedFence {
    /// The ID of the recovered cluster, which can no longer fence this one.
    pub recovered_cluster: String,
    /// The names of the members that may still be fenced.
    pub unconfirmed: Vec<String>,
}

/// How many items an operation has changed.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Count {
    /// Their number.
    pub count: usize,
}

/// How far audit records have been sent again.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ResentAudit {
    /// The last record that the collector has read.
    pub last: u64,
    /// The last record that was requested.
    pub to: u64,
}

/// The retention time after a confirmation.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ConfirmedTime {
    /// In RFC 3339 format.
    pub time: String,
}

/// Success without a result.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Done {}
