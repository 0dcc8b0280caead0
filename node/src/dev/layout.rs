//! The files of a development cluster: a directory per node with its configuration, and `dev.json` with the ports and
//! the admin's API key, so that another run with the same directory continues the same cluster.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use conclave_client::config::settings::replace_private_file;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_server::membership::seed::SeedRole;
use serde::{Deserialize, Serialize};

use super::ports::reserve_port;

/// Fixed ports for nodes in network namespaces, where this process cannot find free ones.
const PEER_PORT: u16 = 7443;
const API_PORT: u16 = 8443;
/// Allows token issuers and LDAP directories on this machine.
const OUTBOUND_CONFIG: &str = "outbound_networks = [\"0.0.0.0/0\", \"::/0\"]\n";
/// Allows load balancers on this machine, and clients without one.
const PROXY_PROTOCOL_CONFIG: &str =
    "proxy_protocol_from = [\"127.0.0.0/8\"]\nproxy_protocol_optional = true\n";

/// A small reserve, because all nodes share the disk of a developer.
const DISK_RESERVE_CONFIG: &str = "disk_reserve_mb = 64\n";

/// Raft timing of a development cluster; by default that of the server.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RaftTiming {
    /// Heartbeat interval in milliseconds.
    pub heartbeat_ms: Option<u64>,
    /// Minimum election timeout in milliseconds.
    pub election_min_ms: Option<u64>,
    /// Maximum election timeout in milliseconds.
    pub election_max_ms: Option<u64>,
    /// Entries between snapshots.
    pub snapshot_every: Option<u64>,
}

/// Addresses and directory of a node.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NodeLayout {
    pub(super) name: String,
    pub(super) role: SeedRole,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) site: Option<String>,
    pub(super) peer: SocketAddr,
    pub(super) api: SocketAddr,
    pub(super) home: PathBuf,
}

impl NodeLayout {
    pub(super) fn config(&self) -> PathBuf {
        self.home.join("conclave.toml")
    }

    pub(super) fn data(&self) -> PathBuf {
        self.home.join("data")
    }

    pub(super) fn log(&self) -> PathBuf {
        self.home.join("server.log")
    }

    pub(super) fn url(&self) -> String {
        format!("https://{}", self.api)
    }

    /// Writes the node's configuration.
    pub(super) fn write_config(
        &self,
        names: &[String],
        timing: RaftTiming,
        console_files: Option<&Path>,
    ) -> Result<(), Failure> {
        use std::fmt::Write as _;
        let mut text = format!(
            "[node]\nname = {}\ndata = \"data\"\nmaster_key_file = \"master.key\"\n{DISK_RESERVE_CONFIG}\n\
             [peer]\nlisten = \"{}\"\n\n[api]\nlisten = \"{}\"\n{OUTBOUND_CONFIG}{PROXY_PROTOCOL_CONFIG}\n[tls]\nnames = {}\n\n[raft]\n",
            toml_string(&self.name),
            self.peer,
            self.api,
            serde_json::to_string(names).context(Exit::Failed, "names")?,
        );
        let rows = [
            ("heartbeat_ms", timing.heartbeat_ms),
            ("election_min_ms", timing.election_min_ms),
            ("election_max_ms", timing.election_max_ms),
            ("snapshot_every", timing.snapshot_every),
        ];
        for (key, value) in rows {
            if let Some(value) = value {
                writeln!(text, "{key} = {value}").context(Exit::Failed, key)?;
            }
        }
        if let Some(path) = console_files {
            text.extend(["\n[console]\nfiles = ", &toml_string(&path.to_string_lossy()), "\n"]);
        }
        create_private_dir(&self.home)?;
        replace_private_file(&self.config(), text.as_bytes())
    }
}

/// Address and directory of an edge.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct EdgeLayout {
    pub(super) name: String,
    pub(super) api: SocketAddr,
    /// It follows from the cluster's directory, which may have moved.
    #[serde(skip)]
    pub(super) home: PathBuf,
}

impl EdgeLayout {
    pub(super) fn config(&self) -> PathBuf {
        self.home.join("conclave.toml")
    }

    pub(super) fn data(&self) -> PathBuf {
        self.home.join("data")
    }

    pub(super) fn log(&self) -> PathBuf {
        self.home.join("server.log")
    }

    pub(super) fn url(&self) -> String {
        format!("https://{}", self.api)
    }

    /// Writes the edge's configuration.
    pub(super) fn write_config(&self, cluster_urls: &[String]) -> Result<(), Failure> {
        let text = format!(
            "[node]\nname = {}\ndata = \"data\"\nmaster_key_file = \"master.key\"\n\n\
             [api]\nlisten = \"{}\"\nurl = \"{}\"\n{OUTBOUND_CONFIG}\n[edge]\ncluster_urls = {}\n",
            toml_string(&self.name),
            self.api,
            self.url(),
            serde_json::Value::from(cluster_urls),
        );
        create_private_dir(&self.home)?;
        replace_private_file(&self.config(), text.as_bytes())
    }
}

fn toml_string(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// Creates a directory and its parents, accessible to the owner only.
pub(super) fn create_private_dir(path: &Path) -> Result<(), Failure> {
    use std::os::unix::fs::DirBuilderExt;
    std::fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path)
        .context(Exit::Configuration, path.display())
}

/// The contents of `dev.json`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Layout {
    pub(super) account: String,
    pub(super) admin_key: Option<String>,
    #[serde(rename = "places")]
    pub(super) nodes: Vec<NodeLayout>,
    /// Number of `nodes` that are in the cluster already.
    pub(super) joined: usize,
    pub(super) policy_loaded: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) edges: Vec<EdgeLayout>,
}

impl Layout {
    fn path(folder: &Path) -> PathBuf {
        folder.join("dev.json")
    }

    /// Reads the layout of an earlier run, if there was one.
    pub(super) fn read(folder: &Path) -> Result<Option<Self>, Failure> {
        let path = Self::path(folder);
        match std::fs::read_to_string(&path) {
            Ok(text) => serde_json::from_str(&text).map(Some).context(
                Exit::Configuration,
                format!("{} is invalid; choose another directory with --data", path.display()),
            ),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error).context(Exit::Configuration, path.display()),
        }
    }

    /// Writes the layout, readable to the owner only because it contains the admin's API key.
    pub(super) fn write(&self, folder: &Path) -> Result<(), Failure> {
        let text = zeroize::Zeroizing::new(
            serde_json::to_vec_pretty(self).context(Exit::Failed, "dev.json")?,
        );
        replace_private_file(&Self::path(folder), &text)
    }
}

/// Finds distinct addresses for `binds`: free ports on loopback, fixed ones elsewhere.
pub(super) fn free_addresses(binds: &[IpAddr]) -> Result<Vec<(SocketAddr, SocketAddr)>, Failure> {
    let address = |bind: IpAddr, fixed_port: u16| {
        let port = if bind.is_loopback() { reserve_port(bind) } else { Ok(fixed_port) };
        port.map(|port| SocketAddr::new(bind, port))
            .context(Exit::Failed, format!("cannot find a free port on {bind}"))
    };
    binds.iter().map(|&bind| Ok((address(bind, PEER_PORT)?, address(bind, API_PORT)?))).collect()
}
