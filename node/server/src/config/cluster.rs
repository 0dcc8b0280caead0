//! The sections about the members and their consensus: `[tls]`, `[cluster]`, `[raft]` and `[reads]`.

use std::net::SocketAddr;
use std::time::Duration;

use conclave_domain::model::feature_level;
use conclave_raft::ConfigError as RaftError;

use super::checker::Checker;
use super::declaration::{Keeps, Scope, section};
use super::error::invalid;
use super::given::{Given, Parsed, flag, integer, milliseconds, seconds_or_never, url};

/// With more entries between snapshots, a restart would take minutes.
const SNAPSHOT_EVERY_MAX: u64 = 10_000_000;
const MIB: u64 = 1 << 20;
/// A member that is silent for less time may just be restarting.
const REMOVE_DEAD_AFTER_MIN: Duration = Duration::from_secs(5);
/// A longer election timeout is most likely a wrong unit.
const ELECTION_MS_MAX: u64 = 60_000;
const SAMPLE_NAMES: [&str; 4] = [
    "conclave.example.com",
    "n1.conclave.example.com",
    "n2.conclave.example.com",
    "n3.conclave.example.com",
];

section! {
    /// This section configures the cluster certificate, which all voters present to clients.
    TlsConfig = "tls", Always {
        /// The DNS names and IP addresses in the cluster certificate. List the load balancer first, because the first
        /// name becomes the common name, and then every voter. The default is the hosts in `api.url` and
        /// `peer.advertise`.
        ///
        /// When you add a name, the leader issues a new certificate. A name that you delete here remains in the
        /// certificate until you run `conclave cluster cert remove-name`.
        names: Vec<String> = "names".sample(SAMPLE_NAMES).scope(Scope::Leader), |it| it.list(certificate_name);
    }
}

section! {
    /// These settings control the automatic removal of members and the activation of new features.
    ClusterConfig = "cluster", Always {
        /// The number of seconds after which the leader removes an unreachable member from the cluster. The value must
        /// be at least 5, or 0 to disable automatic removal. Passive voters are never removed.
        remove_dead_after: Option<Duration> = "remove_dead_after_s".default(0).scope(Scope::Leader).keeps(Keeps::Zero),
            remove_dead_after;

        /// The minimum number of voters that automatic removal leaves in the cluster.
        voters_min: usize = "voters_min".default(3).scope(Scope::Leader).keeps(Keeps::Highest),
            |it| it.at_least(1, "a cluster needs at least 1 voter");

        /// If false, this voter is a witness: it votes and stores all data, but transfers leadership as soon as another
        /// healthy voter can take over. Set this only on the witness itself.
        leads: bool = "leads".default(true).reloadable(), flag;

        /// The highest feature level that this node reports as supported. The cluster moves to a new level once all
        /// members support it, and never returns to a lower one. To be able to roll back an upgrade, run
        /// `conclave cluster feature-level hold` instead, unless the cluster is below level 16.
        level_max: u32 = "feature_level_max".default(feature_level::NEWEST), level_max;

        /// If true, the cluster stays at its current feature level, so that an upgrade can be rolled back. The commands
        /// `conclave cluster feature-level hold` and `release` store and remove this setting.
        holds_level: bool = "hold_feature_level".default(false).scope(Scope::Leader), flag;
    }
}

section! {
    /// These settings control leader elections and snapshots. The default timings suit a low-latency network. If the
    /// round-trip time between voters exceeds two thirds of the heartbeat interval, all three timings are scaled up
    /// automatically. Use the same timings on all voters, because the longest ones can determine the failover time.
    RaftConfig = "raft", Always {
        /// The interval between the leader's heartbeats, in milliseconds. The minimum is 5.
        heartbeat: Duration = "heartbeat_ms".default(50).scope(Scope::Node), milliseconds;

        /// The minimum election timeout, in milliseconds. It must be at least three times `raft.heartbeat_ms`.
        election_min: Duration = "election_min_ms".default(150).scope(Scope::Node), milliseconds;

        /// The maximum election timeout, in milliseconds. It must be at least 1.5 times `raft.election_min_ms`, and at
        /// most 60000.
        election_max: Duration = "election_max_ms".default(300).scope(Scope::Node),
            |it| it.within(0..=ELECTION_MS_MAX).map(Duration::from_millis);

        /// The maximum number of log entries between two snapshots.
        snapshot_every: u64 = "snapshot_every".default(50_000).scope(Scope::Node),
            |it| it.within(0..=SNAPSHOT_EVERY_MAX);

        /// The maximum size of the log entries between two snapshots, in MiB. The node takes a snapshot when either
        /// limit is reached. The log can occupy 1.5 times this size on disk, plus temporary space while it is
        /// rewritten.
        snapshot_every_mib: u64 = "snapshot_every_mib".default(1024).scope(Scope::Node),
            |it| it.at_least(1, "use 1 or more");
    }
}

section! {
    /// Followers serve requests from their own copy of the data. A follower's staleness is the time since it was last
    /// in sync with the leader. The staleness limits also apply to the voters of a passive site, which always forward
    /// writes.
    ReadsConfig = "reads", Always {
        /// The staleness, in seconds, above which a follower rejects logins. One token lifetime later, it also rejects
        /// access tokens.
        max_staleness: Duration = "max_staleness_s".default(300).scope(Scope::Node).reloadable(),
            |it| integer(it).map(Duration::from_secs);

        /// The staleness, in seconds, above which a follower returns 502 from `/health`, so that load balancers stop
        /// sending it requests. The value 0 disables this threshold.
        ///
        /// If all voters fail, all followers become stale at the same time. To keep them in service until
        /// `reads.max_staleness_s`, leave this setting at 0 and monitor the `degraded` field of `/health`, which
        /// becomes true after 3 seconds.
        unhealthy_after: Option<Duration> = "unhealthy_after_s".default(0).scope(Scope::Node).reloadable(), seconds_or_never;

        /// If true, a follower forwards writes to the leader. If false, it returns 405 with the leader's address.
        /// Voters accept forwarded writes only if this setting is also true on the voters.
        forward_writes: bool = "forward_writes".default(false).scope(Scope::Node), flag;

        /// The HTTPS URL to which a follower refers the command line and the console for writes, such as that of the
        /// voters' load balancer. If the value is empty, the follower uses the `api.url` of the leader.
        voters_url: Option<String> = "voters_url".default("").scope(Scope::Node).reloadable(), |it| it.optional(url);
    }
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
            // The same ratio as in Raft's defaults.
            entries_kept: every / 2,
            bytes_kept: bytes / 2,
            ..conclave_raft::Config::new(node_id)
        }
    }
}

fn certificate_name(it: Given<'_>) -> Parsed<String> {
    let fits = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | ':' | '*');
    let is_valid = |name: &str| !name.is_empty() && name.len() <= 253 && name.chars().all(fits);
    it.matching(is_valid, "specify DNS names or IP addresses, such as \"conclave.example.com\"")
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

fn remove_dead_after(it: Given<'_>) -> Parsed<Option<Duration>> {
    match seconds_or_never(it)? {
        Some(after) if after < REMOVE_DEAD_AFTER_MIN => Err(it.refuse(format!(
            "use at least {}, so that a restart is not mistaken for a failure, or 0 to disable \
             automatic removal",
            REMOVE_DEAD_AFTER_MIN.as_secs()
        ))),
        after => Ok(after),
    }
}

fn level_max(it: Given<'_>) -> Parsed<u32> {
    let fix = || it.refuse(format!("this version supports at most {}", feature_level::NEWEST));
    Some(integer(it)?).filter(|level| *level <= feature_level::NEWEST).ok_or_else(fix)
}

/// Checks the timings as Raft does.
pub(super) fn read_raft(checker: &mut Checker<'_>) -> Option<RaftConfig> {
    let mut raft = RaftConfig::read(checker)?;
    if raft.heartbeat > raft.election_max {
        let fix = format!("use less than raft.election_max_ms, which is {:?}", raft.election_max);
        checker.refuse(invalid("raft.heartbeat_ms", raft.heartbeat.as_millis(), fix));
        return Some(raft);
    }
    // Raft reports one error at a time, so correct each to find the next.
    while let Err(error) = raft.raft_config(1).validate() {
        let fix = error.to_string();
        let (key, value) = match error {
            RaftError::HeartbeatTooShort(heartbeat) => {
                checker.refuse(invalid("raft.heartbeat_ms", heartbeat.as_millis(), fix));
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
            RaftError::TooSmall { .. } | RaftError::Engine(_) => {
                checker.refuse(invalid("raft", format!("{raft:?}"), fix));
                break;
            }
        };
        checker.refuse(invalid(key, value, fix));
    }
    Some(raft)
}
