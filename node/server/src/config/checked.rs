//! The validated configuration: parsed addresses, durations and paths. All rules are checked here, before the
//! node opens any port, and all errors are reported together. The default values are in [`defaults`].

use std::borrow::Cow;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use conclave_api_core::settings::ConsoleSettings;
use conclave_domain::journal_types::UNDO_DAYS_DEFAULT;
use conclave_domain::{feature_level, text};
use conclave_policy::PolicyRules;
use conclave_policy::effective::RenderLimits;
use conclave_raft::ConfigError as RaftError;

use super::api::{ApiConfig, validate_api};
use super::audit::{AuditConfig, validate_audit};
use super::backup::{BackupConfig, validate_backup};
use super::certificates::{CertificatesConfig, validate_certificates};
use super::checker::Checker;
use super::connect::{ConnectConfig, validate_connect};
use super::console::validate_console;
use super::environment::ServerEnvironment;
use super::error::{ConfigError, InvalidValue, invalid};
use super::files::LoadPurpose;
use super::raw::{RawCluster, RawConfig, RawHistory, RawLog, RawNode, RawPeer, RawPolicy, RawRaft};
use super::unseal::{UnsealConfig, validate_unseal};
use super::values::{parse_address, parse_name, validate_host_port};

/// The default values, except those of Raft, which are in its crate. Keep `node/deploy/conclave.toml` in sync.
mod defaults {
    use std::time::Duration;

    pub(super) const DISK_RESERVE_MB: u64 = 1024;
    pub(super) const MAX_STALENESS: Duration = Duration::from_mins(5);
    pub(super) const HISTORY_DAYS: u32 = 90;
    pub(super) const HISTORY_ENTRIES: usize = 1_000_000;
    pub(super) const VOTERS_MIN: usize = 3;
    pub(super) const LOG_LEVEL: &str = "info";
    pub(super) const POLICY_LOAD_WAIT: Duration = Duration::from_secs(5);
}

/// With less free space, a node could not write the data that it has in memory.
const DISK_RESERVE_MB_MIN: u64 = 16;
/// Maximum length of a node name, because it is a DNS label in certificates.
const NODE_NAME_BYTES_MAX: usize = 63;
/// With more entries between snapshots, a restart would take minutes.
const SNAPSHOT_EVERY_MAX: u64 = 10_000_000;
const MIB: u64 = 1 << 20;
/// A policy load that waits longer would exceed the time limit of its request.
const POLICY_LOAD_WAIT_MAX: Duration = Duration::from_secs(25);
/// A member that is silent for less time may just be restarting.
const REMOVE_DEAD_AFTER_MIN: Duration = Duration::from_secs(5);
/// A longer election timeout is most likely a wrong unit.
const ELECTION_MAX: Duration = Duration::from_mins(1);

/// The whole configuration of one node.
#[derive(Debug, Clone)]
pub struct Config {
    /// The configuration file.
    pub file: PathBuf,
    /// This node.
    pub node: NodeConfig,
    /// How this node gets its master key.
    pub unseal: UnsealConfig,
    /// The connection to other nodes.
    pub peer: PeerConfig,
    /// The HTTPS API.
    pub api: ApiConfig,
    /// The names in certificates.
    pub tls: TlsConfig,
    /// Automatic changes of members by the leader.
    pub cluster: ClusterConfig,
    /// Raft timing and snapshots.
    pub raft: RaftConfig,
    /// Reads on followers.
    pub reads: ReadsConfig,
    /// Audit records.
    pub audit: AuditConfig,
    /// Retention of the change history.
    pub history: HistoryConfig,
    /// Scheduled backups, if this node creates any.
    pub backup: Option<BackupConfig>,
    /// Rules and limits for policies.
    pub policy: PolicyConfig,
    /// The service mesh.
    pub connect: ConnectConfig,
    /// The web console.
    pub console: ConsoleSettings,
    /// Clients of certificates.
    pub certificates: CertificatesConfig,
    /// Logging.
    pub log: LogConfig,
}

/// Identity and storage of this node.
#[derive(Debug, Clone)]
pub struct NodeConfig {
    /// Its name, unique in the cluster.
    pub name: String,
    /// The data directory.
    pub data: PathBuf,
    /// Free bytes below which the disk counts as nearly full; at most a tenth of the disk.
    pub disk_reserve: u64,
}

/// The QUIC endpoint.
#[derive(Debug, Clone)]
pub struct PeerConfig {
    /// UDP address to bind.
    pub listen: SocketAddr,
    /// Host and port at which other nodes connect.
    pub advertise: String,
}

/// The names in the cluster certificate.
#[derive(Debug, Clone)]
pub struct TlsConfig {
    /// DNS names and addresses; the first is the common name.
    pub names: Vec<String>,
}

/// Automatic changes of members; the settings of the current leader apply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterConfig {
    /// Time of silence after which a member is removed; never if `None`.
    pub remove_dead_after: Option<Duration>,
    /// Number of voters below which none is removed automatically.
    pub voters_min: usize,
    /// False for a witness, which leads only while no other voter can.
    pub leads: bool,
    /// The highest feature level that this node supports. The level of the cluster never decreases, so set a lower
    /// maximum to keep a downgrade possible after an upgrade.
    pub level_max: u32,
}

/// Timing of elections, and the frequency of snapshots.
#[derive(Debug, Clone)]
pub struct RaftConfig {
    /// Interval between heartbeats of the leader.
    pub heartbeat: Duration,
    /// Minimum election timeout.
    pub election_min: Duration,
    /// Maximum election timeout.
    pub election_max: Duration,
    /// Log entries between two snapshots.
    pub snapshot_every: u64,
    /// Mebibytes of log entries between two snapshots, if that limit is reached first.
    pub snapshot_every_mib: u64,
}

impl RaftConfig {
    /// The Raft settings for the node with this id.
    pub fn raft_config(&self, node_id: u64) -> conclave_raft::Config {
        let (every, bytes) = (self.snapshot_every, self.snapshot_every_mib.saturating_mul(MIB));
        conclave_raft::Config {
            heartbeat: self.heartbeat,
            election_min: self.election_min,
            election_max: self.election_max,
            snapshot_every: every,
            snapshot_bytes: bytes,
            // The same ratios as in Raft's defaults: 0.5 and 1.5 times the interval.
            entries_kept: every / 2,
            bytes_kept: bytes / 2,
            lag_for_snapshot: every.saturating_add((every / 2).max(1)),
            ..conclave_raft::Config::new(node_id)
        }
    }
}

/// Limits for reads on a follower.
#[derive(Debug, Clone)]
pub struct ReadsConfig {
    /// Staleness above which a follower refuses to authenticate.
    pub max_staleness: Duration,
    /// Staleness above which a follower reports itself as unhealthy; no limit if `None`.
    pub unhealthy_after: Option<Duration>,
    /// Whether a follower forwards writes to the leader instead of refusing them with 405.
    pub forward_writes: bool,
}

/// Retention of the change history; the settings of the current leader apply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistoryConfig {
    /// Retention time.
    pub retention: Duration,
    /// Maximum number of entries.
    pub entries_max: usize,
    /// For how many days a policy change can be undone.
    pub undo_days: u32,
}

/// Rules and limits for policies.
#[derive(Debug, Clone)]
pub struct PolicyConfig {
    /// Restrictions on policies.
    pub rules: PolicyRules,
    /// Whether the response to a POST lists the declarations that it ignored.
    pub ignored_changes_header: bool,
    /// How long a policy load waits for another one of the same account.
    pub load_wait: Duration,
    /// Limits for the output of the effective policy.
    pub effective_max: RenderLimits,
}

/// How the server logs.
#[derive(Debug, Clone)]
pub struct LogConfig {
    /// Text or JSON.
    pub format: LogFormat,
    /// A level such as `info` (libraries then log only errors), or a complete filter such as
    /// `info,conclave_raft=debug`.
    pub level: String,
}

/// The format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogFormat {
    /// Readable text.
    Text,
    /// One JSON object per line.
    Json,
}

pub(super) const FORMAT_NAMES: [(&str, LogFormat); 2] =
    [("text", LogFormat::Text), ("json", LogFormat::Json)];

impl Config {
    /// Loads and validates a configuration file. Relative paths in it start at the directory of the file.
    ///
    /// # Errors
    /// Everything that is invalid, and how to fix it.
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        Self::load_for(path, LoadPurpose::Command)
    }

    /// As [`Config::load`], and also checks the files that the configuration names, if the purpose needs them.
    ///
    /// # Errors
    /// Everything that is invalid, and how to fix it.
    pub fn load_for(path: &Path, purpose: LoadPurpose) -> Result<Self, ConfigError> {
        let text = read_text(path).map_err(|error| {
            let path = path.display();
            let fix = "pass --config FILE or set CONCLAVE_CONFIG";
            ConfigError(vec![format!("cannot read {path}: {error}; {fix}")])
        })?;
        Self::parse(&text, path, ServerEnvironment::read(), purpose)
    }

    /// Parses and validates a configuration text, with the settings of the environment; `path` is used for messages
    /// and relative paths.
    ///
    /// # Errors
    /// Everything that is invalid, and how to fix it.
    pub fn parse(
        text: &str,
        path: &Path,
        environment: ServerEnvironment,
        purpose: LoadPurpose,
    ) -> Result<Self, ConfigError> {
        let (raw, mut checker) = Checker::parse(text, path, purpose);
        let config = validate(raw, environment, path, &mut checker);
        checker.finish(config)
    }
}

pub(super) fn read_text(path: &Path) -> io::Result<String> {
    let bytes = std::fs::read(path)?;
    text::decode(&bytes).map(Cow::into_owned).map_err(|odd| {
        let reason = format!("line {}: {}", odd.location.line, odd.message(&bytes));
        io::Error::new(io::ErrorKind::InvalidData, reason)
    })
}

/// Validates all sections. Without an error, the result is complete.
fn validate(
    raw: RawConfig,
    mut environment: ServerEnvironment,
    path: &Path,
    checker: &mut Checker<'_>,
) -> Option<Config> {
    let connect = validate_connect(raw.connect, environment.connect_account.take(), checker);
    let dns_server = environment.acme_dns_server.take();
    let certificates = validate_certificates(&raw.vault, &raw.acme, dns_server.as_ref(), checker);
    let console = validate_console(raw.console, checker);
    let master_key_file = raw.node.master_key_file.clone();
    let node = validate_node(raw.node, checker);
    let data = node.as_ref().map(|node| &*node.data);
    let unseal = validate_unseal(raw.unseal, master_key_file, data, checker);
    let peer = validate_peer(raw.peer, checker);
    let api = validate_api(raw.api, environment, checker);
    let tls = validate_tls(raw.tls.names, checker);
    let cluster = validate_cluster(&raw.cluster, checker);
    let raft = validate_raft(&raw.raft, checker);
    let audit = validate_audit(raw.audit, &raw.backup, checker);
    let history = validate_history(&raw.history, checker);
    let backup = validate_backup(&raw.backup, data, checker);
    let policy = validate_policy(&raw.policy, checker);
    let log = validate_log(raw.log, checker);
    let (peer, api) = (peer?, api?);
    Some(Config {
        file: path.to_owned(),
        node: node?,
        unseal: unseal?,
        tls: if tls.names.is_empty() { default_tls(&peer.advertise, &api.url) } else { tls },
        peer,
        api,
        cluster,
        raft,
        reads: ReadsConfig {
            max_staleness: raw
                .reads
                .max_staleness_s
                .map_or(defaults::MAX_STALENESS, Duration::from_secs),
            unhealthy_after: positive_seconds(raw.reads.unhealthy_after_s),
            forward_writes: raw.reads.forward_writes.unwrap_or(false),
        },
        audit,
        history,
        backup,
        policy,
        connect,
        certificates,
        console,
        log,
    })
}

fn validate_node(raw: RawNode, checker: &mut Checker<'_>) -> Option<NodeConfig> {
    let disk_reserve_mb = raw.disk_reserve_mb.unwrap_or(defaults::DISK_RESERVE_MB);
    if disk_reserve_mb < DISK_RESERVE_MB_MIN {
        let fix = format!(
            "use at least {DISK_RESERVE_MB_MIN}: a node that runs out of disk space shuts down"
        );
        checker.refuse(&invalid("node.disk_reserve_mb", disk_reserve_mb, fix));
    }
    let name = checker.check(validate_node_name(raw.name));
    let data = checker.check(checker.resolve_path("node.data", &raw.data));
    Some(NodeConfig {
        name: name.unwrap_or_default(),
        data: data?,
        disk_reserve: disk_reserve_mb.saturating_mul(MIB),
    })
}

/// Validates the name of a node.
///
/// # Errors
/// How to fix it.
pub fn validate_node_name(name: String) -> Result<String, InvalidValue> {
    let fits = !name.is_empty()
        && name.len() <= NODE_NAME_BYTES_MAX
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
        && !name.starts_with('-')
        && !name.ends_with('-');
    if fits {
        return Ok(name);
    }
    let fix = format!(
        "use 1 to {NODE_NAME_BYTES_MAX} letters, digits and hyphens, with no hyphen at the start or \
     end"
    );
    Err(invalid("node.name", name, fix))
}

fn validate_peer(raw: RawPeer, checker: &mut Checker<'_>) -> Option<PeerConfig> {
    let listen = checker.check(parse_address("peer.listen", &raw.listen));
    let advertise = match (raw.advertise, listen) {
        (Some(text), _) => checker.check(validate_host_port("peer.advertise", text)),
        (None, Some(listen)) if listen.ip().is_unspecified() => {
            let fix = "peer.listen binds all addresses, so set the host:port at which other nodes \
                       can connect";
            checker.check(Err(invalid("peer.advertise", "", fix)))
        }
        (None, listen) => listen.map(|listen| listen.to_string()),
    };
    Some(PeerConfig { listen: listen?, advertise: advertise? })
}

fn validate_tls(names: Vec<String>, checker: &mut Checker<'_>) -> TlsConfig {
    let fits = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | ':' | '*');
    for name in &names {
        if name.is_empty() || name.len() > 253 || !name.chars().all(fits) {
            let fix = "specify DNS names or IP addresses, such as \"conclave.example.com\"";
            checker.refuse(&invalid("tls.names", name, fix));
        }
    }
    TlsConfig { names }
}

/// The default names: the hosts that this node advertises.
pub(super) fn default_tls(advertise: &str, url: &str) -> TlsConfig {
    let host = url.trim_start_matches("https://");
    let host = host.split('/').next().unwrap_or_default();
    let mut names = Vec::new();
    for address in [host, advertise] {
        let name = match address.parse::<SocketAddr>() {
            Ok(socket) => socket.ip().to_string(),
            Err(_) => address.rsplit_once(':').map_or(address, |(name, _)| name).to_owned(),
        };
        if !name.is_empty() && !names.contains(&name) {
            names.push(name);
        }
    }
    TlsConfig { names }
}

fn validate_cluster(raw: &RawCluster, checker: &mut Checker<'_>) -> ClusterConfig {
    let remove_dead_after = positive_seconds(raw.remove_dead_after_s);
    if let Some(after) = remove_dead_after.filter(|after| *after < REMOVE_DEAD_AFTER_MIN) {
        let fix = format!(
            "use at least {}, so that a restart is not mistaken for a failure, or 0 to disable \
             automatic removal",
            REMOVE_DEAD_AFTER_MIN.as_secs()
        );
        checker.refuse(&invalid("cluster.remove_dead_after_s", after.as_secs(), fix));
    }
    let voters_min = raw.voters_min.unwrap_or(defaults::VOTERS_MIN);
    if voters_min == 0 {
        checker.refuse(&invalid("cluster.voters_min", 0, "a cluster needs at least 1 voter"));
    }
    let level_max = raw.feature_level_max.unwrap_or(feature_level::NEWEST);
    if level_max > feature_level::NEWEST {
        let fix = format!("this version supports at most {}", feature_level::NEWEST);
        checker.refuse(&invalid("cluster.feature_level_max", level_max, fix));
    }
    ClusterConfig { remove_dead_after, voters_min, leads: raw.leads.unwrap_or(true), level_max }
}

/// Merges the settings with the defaults, and validates them like Raft does.
fn validate_raft(raw: &RawRaft, checker: &mut Checker<'_>) -> RaftConfig {
    let default = conclave_raft::Config::new(1);
    let millis = |value: Option<u64>, default| value.map_or(default, Duration::from_millis);
    let mut raft = RaftConfig {
        heartbeat: millis(raw.heartbeat_ms, default.heartbeat),
        election_min: millis(raw.election_min_ms, default.election_min),
        election_max: millis(raw.election_max_ms, default.election_max),
        snapshot_every: raw.snapshot_every.unwrap_or(default.snapshot_every),
        snapshot_every_mib: raw.snapshot_every_mib.unwrap_or(default.snapshot_bytes / MIB),
    };
    if raft.snapshot_every > SNAPSHOT_EVERY_MAX {
        let fix = format!("use {SNAPSHOT_EVERY_MAX} or less");
        checker.refuse(&invalid("raft.snapshot_every", raft.snapshot_every, fix));
    }
    if raft.snapshot_every_mib == 0 {
        checker.refuse(&invalid("raft.snapshot_every_mib", 0, "use 1 or more"));
        raft.snapshot_every_mib = 1;
    }
    if raft.election_max > ELECTION_MAX {
        let value = raft.election_max.as_millis();
        checker.refuse(&invalid("raft.election_max_ms", value, "use 60000 or less"));
    }
    if raft.heartbeat > raft.election_max {
        let fix = format!("use less than raft.election_max_ms, which is {:?}", raft.election_max);
        checker.refuse(&invalid("raft.heartbeat_ms", raft.heartbeat.as_millis(), fix));
        return raft;
    }
    // Raft reports one error at a time, so correct each to find the next.
    while let Err(error) = raft.raft_config(1).validate() {
        let fix = error.to_string();
        let (key, value) = match error {
            RaftError::HeartbeatTooShort(heartbeat) => {
                checker.refuse(&invalid("raft.heartbeat_ms", heartbeat.as_millis(), fix));
                break;
            }
            RaftError::ElectionTooSoon { election_min, heartbeat } => {
                raft.election_min = heartbeat * 3;
                ("raft.election_min_ms", election_min.as_millis())
            }
            RaftError::ElectionTooNarrow { election_min, election_max } => {
                raft.election_max = election_min * 3 / 2;
                ("raft.election_max_ms", election_max.as_millis())
            }
            RaftError::LagTooShort { .. } | RaftError::TooSmall { .. } | RaftError::Engine(_) => {
                checker.refuse(&invalid("raft", format!("{raft:?}"), fix));
                break;
            }
        };
        checker.refuse(&invalid(key, value, fix));
    }
    raft
}

fn validate_history(raw: &RawHistory, checker: &mut Checker<'_>) -> HistoryConfig {
    let days = raw.retention_days.unwrap_or(defaults::HISTORY_DAYS);
    let entries_max = raw.entries_max.unwrap_or(defaults::HISTORY_ENTRIES);
    if days == 0 {
        let fix = "specify a number of days, at least 1";
        checker.refuse(&invalid("history.retention_days", 0, fix));
    }
    if entries_max == 0 {
        let fix = "specify a number of entries, at least 1";
        checker.refuse(&invalid("history.entries_max", 0, fix));
    }
    let undo_days = raw.undo_days.unwrap_or(UNDO_DAYS_DEFAULT.min(days));
    if undo_days > days {
        let fix = "specify a number of days that does not exceed history.retention_days";
        checker.refuse(&invalid("history.undo_days", undo_days, fix));
    }
    HistoryConfig { retention: Duration::from_hours(24) * days, entries_max, undo_days }
}

fn validate_policy(raw: &RawPolicy, checker: &mut Checker<'_>) -> PolicyConfig {
    let load_wait = raw.load_wait_s.map_or(defaults::POLICY_LOAD_WAIT, Duration::from_secs);
    if load_wait > POLICY_LOAD_WAIT_MAX {
        let most = POLICY_LOAD_WAIT_MAX.as_secs();
        let fix = format!("use at most {most}, because requests time out after 30 seconds");
        checker.refuse(&invalid("policy.load_wait_s", load_wait.as_secs(), fix));
    }
    let most = RenderLimits::default();
    let mut limited = |key, value: Option<usize>, most| {
        if let Some(value) = value.filter(|value| *value > most) {
            checker.refuse(&invalid(key, value, format!("use at most {most}")));
        }
        value.unwrap_or(most)
    };
    PolicyConfig {
        rules: PolicyRules {
            users_in_root_only: raw.users_in_root_only.unwrap_or(false),
            hosts_need_api_key_annotation: !raw.authn_api_key_default.unwrap_or(true),
            // The HTTP API sets the rest, depending on its issuers.
            ..PolicyRules::default()
        },
        ignored_changes_header: raw.ignored_changes_header.unwrap_or(false),
        load_wait,
        effective_max: RenderLimits {
            depth: limited("policy.effective_depth_max", raw.effective_depth_max, most.depth),
            rows: limited("policy.effective_rows_max", raw.effective_rows_max, most.rows),
        },
    }
}

fn validate_log(raw: RawLog, checker: &mut Checker<'_>) -> LogConfig {
    let format = checker.check(parse_name("log.format", raw.format.as_deref(), &FORMAT_NAMES));
    let level = raw.level.unwrap_or_else(|| defaults::LOG_LEVEL.to_owned());
    if let Err(error) = level.parse::<tracing_subscriber::filter::Targets>() {
        let fix =
            format!("specify a level such as \"info\", or \"info,conclave_raft=debug\" ({error})");
        checker.refuse(&invalid("log.level", &level, fix));
    }
    LogConfig { format: format.unwrap_or(LogFormat::Text), level }
}

/// A time in seconds, where 0 means never.
fn positive_seconds(seconds: Option<u64>) -> Option<Duration> {
    seconds.filter(|seconds| *seconds > 0).map(Duration::from_secs)
}
