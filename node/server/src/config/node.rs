//! The sections that describe one machine: `[node]`, `[peer]` and `[log]`.

use std::net::SocketAddr;
use std::path::PathBuf;

use conclave_admin::names::check_node_name;

use super::checker::Checker;
use super::declaration::{EMPTY, section};
use super::error::{InvalidValue, invalid};
use super::given::{Given, Parsed, address, host_and_port, path, string_if_set};

/// With less free space, a node could not write the data that it has in memory.
const DISK_RESERVE_MB_MIN: u64 = 16;

section! {
    /// These settings identify the node and specify where it stores its data.
    NodeConfig = "node", Always {
        /// The name of the node, which must be unique in the cluster. It consists of 1 to 63 letters, digits and
        /// hyphens, and cannot start or end with a hyphen. This setting is required.
        name: String = "name".sample("n1"), node_name;

        /// The data directory. It contains the Raft log, the database, snapshots, encrypted keys, the audit spool and
        /// the admin socket. This setting is required.
        data: PathBuf = "data".sample("/var/lib/conclave"), path;

        /// The file that contains the master key, which the node needs to decrypt its data. If the file does not exist,
        /// `conclave cluster init` and `conclave cluster join` create it with mode 0600. It must be outside the data
        /// directory, and should be backed up separately from the data. Specify either this setting or the `unseal`
        /// section.
        master_key_file: Option<String> = "master_key_file".sample("/etc/conclave/master.key"), string_if_set;

        /// The amount of disk space to keep free, in MiB. The minimum is 16, and the reserve is capped at one tenth of
        /// the disk. The cluster accepts writes only while a majority of the voters have this much free space. A
        /// quarter of the reserve is preallocated in files.
        disk_reserve: u64 = "disk_reserve_mb".default(1024), disk_reserve;
    }
}

section! {
    /// Nodes communicate with each other over QUIC, which uses UDP.
    PeerConfig = "peer", Always {
        /// The IP address and UDP port on which to listen for other nodes. This setting is required.
        listen: SocketAddr = "listen".sample("0.0.0.0:7443"), address;

        /// The host and port that other nodes use to connect to this node. It defaults to `peer.listen`, and is
        /// required if that is a wildcard address. If you change it, the node informs the cluster when it starts.
        advertise: String = "advertise".sample("n1.conclave.example.com:7443"),
            |it| Ok(it.if_set(host_and_port)?.unwrap_or_default());

        /// Additional addresses, as host and port, at which this node looks for voters that do not respond at the
        /// addresses that it knows. Use this when all voters move at the same time.
        discovery_addresses: Vec<String> = "discovery_addresses".default(EMPTY).reloadable(),
            |it| it.list(host_and_port);
    }
}

section! {
    /// These settings control the server log.
    LogConfig = "log", Always {
        /// The log format: `"text"` for human-readable lines, or `"json"` for one JSON object per line.
        format: LogFormat = "format".default("text"),
            |it| it.one_of(&[("text", LogFormat::Text), ("json", LogFormat::Json)]);

        /// The log level, or a filter such as `"info,conclave_raft=debug"`. If you specify only a level, third-party
        /// libraries log only errors.
        level: String = "level".default("info").reloadable(), log_level;
    }
}

/// The format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogFormat {
    /// Readable text.
    Text,
    /// One JSON object per line.
    Json,
}

fn node_name(it: Given<'_>) -> Parsed<String> {
    validate_node_name(it.text()?.to_owned()).map_err(|error| it.refuse(error.fix))
}

/// Validates the name of a node.
///
/// # Errors
/// How to fix it.
pub fn validate_node_name(name: String) -> Result<String, InvalidValue> {
    check_node_name(&name).map_err(|fix| invalid("node.name", &name, fix))?;
    Ok(name)
}

fn disk_reserve(it: Given<'_>) -> Parsed<u64> {
    let fix = format!(
        "use at least {DISK_RESERVE_MB_MIN}: a node that runs out of disk space shuts down"
    );
    Ok(it.at_least(DISK_RESERVE_MB_MIN, &fix)?.saturating_mul(1 << 20))
}

fn log_level(it: Given<'_>) -> Parsed<String> {
    let level = it.text()?;
    match level.parse::<tracing_subscriber::filter::Targets>() {
        Ok(_) => Ok(level.to_owned()),
        Err(error) => Err(it.refuse(format!(
            "specify a level such as \"info\", or \"info,conclave_raft=debug\" ({error})"
        ))),
    }
}

impl PeerConfig {
    /// An edge has no peers.
    pub(super) fn unused() -> Self {
        let listen = SocketAddr::from(([127, 0, 0, 1], 0));
        Self { listen, advertise: listen.to_string(), discovery_addresses: Vec::new() }
    }
}

pub(super) fn read_peer(checker: &mut Checker<'_>) -> Option<PeerConfig> {
    let mut peer = PeerConfig::read(checker)?;
    if peer.advertise.is_empty() {
        if peer.listen.ip().is_unspecified() && !checker.has_error("peer.advertise") {
            let fix = "peer.listen binds all addresses, so set the host:port at which other nodes \
                       can connect";
            checker.refuse(invalid("peer.advertise", "", fix));
        }
        peer.advertise = peer.listen.to_string();
    }
    Some(peer)
}
