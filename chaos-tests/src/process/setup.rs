//! The configuration of the nodes, and the `conclave` commands that operators run for them.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;

use conclave_operations::IssueSeed;
use conclave_server::admin::client as admin;
use conclave_server::membership::seed::SeedRole;

use super::command::HarnessError;
use super::node::{API_PORT, DiskDelay, NodeSpec, PEER_PORT, Program};
use super::regions::RELAY_PORT;

/// The name in the cluster certificate.
pub(super) const TLS_NAME: &str = "conclave.test";
const SLOW_ELECTIONS: &str = "heartbeat_ms = 250\nelection_min_ms = 1000\nelection_max_ms = 1500\n";

/// The environment of the nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Environment {
    /// On loopback addresses, with data in plain directories.
    Loopback,
    /// The same, with a relay between any two of them.
    Regions,
    /// Each in its own network namespace; see [`super::network`].
    Namespaces,
    /// On loopback addresses, each with its own file system; see [`super::disk`].
    OwnDisks,
    /// Each with both a network namespace and a file system of its own.
    Machines,
}

/// Configuration of a cluster.
#[derive(Debug, Clone, Copy)]
pub struct ClusterConfig {
    /// Number of voters.
    pub voters: u8,
    /// Number of followers.
    pub followers: u8,
    /// Log entries between two snapshots: few, so that snapshots and purges do happen.
    pub snapshot_every: u64,
    /// The environment of the nodes.
    pub environment: Environment,
    /// Slows the syncs of all nodes.
    pub disk_delay: Option<DiskDelay>,
    /// Whether to lengthen the Raft timings.
    pub slow_elections: bool,
    /// Whether clients allow for delays that other work on the machine causes.
    pub shared_machine: bool,
    /// Additional lines for the section `api` of the nodes' configuration.
    pub api_settings: &'static str,
    /// Additional lines at the end of the nodes' configuration.
    pub settings: &'static str,
}

impl Default for ClusterConfig {
    fn default() -> Self {
        Self {
            voters: 3,
            followers: 1,
            snapshot_every: 500,
            environment: Environment::Loopback,
            disk_delay: None,
            slow_elections: false,
            shared_machine: false,
            api_settings: "",
            settings: "",
        }
    }
}

/// Writes and syncs a file, so that a power cut only affects what the nodes write.
pub(super) fn write_durably(path: &Path, text: &str) -> std::io::Result<()> {
    let mut file = File::create(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    path.parent().map_or(Ok(()), |folder| File::open(folder)?.sync_all())
}

/// The configuration file of a node.
pub(super) fn configuration(spec: &NodeSpec, config: ClusterConfig) -> String {
    let NodeSpec { name, address, folder, .. } = spec;
    let folder = folder.display();
    let timings = if config.slow_elections { SLOW_ELECTIONS } else { "" };
    let advertise = if config.environment == Environment::Regions {
        format!("advertise = \"{address}:{RELAY_PORT}\"\n")
    } else {
        String::new()
    };
    format!(
        "[node]\nname = \"{name}\"\ndata = \"{folder}/data\"\nmaster_key_file = \"{folder}/master.key\"\n\n\
         [peer]\nlisten = \"{address}:{PEER_PORT}\"\n{advertise}\n\
         [api]\nlisten = \"{address}:{API_PORT}\"\n{}\n\
         [tls]\nnames = [\"{TLS_NAME}\"]\n\n\
         [raft]\nsnapshot_every = {}\n{timings}{}",
        config.api_settings, config.snapshot_every, config.settings
    )
}

/// Creates a seed at the member with the given data directory, and joins a node with it. Reuses the
/// seed of an earlier try, whose join may have succeeded without a response.
///
/// # Errors
/// When the seed or the join fails; it may be retried.
pub async fn join_cluster(
    spec: &NodeSpec,
    program: &Program,
    member: &Path,
) -> Result<(), HarnessError> {
    let file = spec.folder.join("seed");
    let is_old = file.exists();
    if !is_old {
        let names = match spec.role {
            SeedRole::Voter => Vec::new(),
            SeedRole::Follower => vec![TLS_NAME.to_owned()],
        };
        let request = IssueSeed {
            name: spec.name.clone(),
            role: spec.role,
            life_s: 600,
            group: None,
            names,
            cidr: Vec::new(),
            site: spec.site.map(str::to_owned),
        };
        conclave_server::membership::seed::write(&admin::send(member, &request).await?, &file)?;
    }
    let (config, seed) = (spec.config(), file.to_string_lossy().into_owned());
    let config = config.to_string_lossy();
    let join = ["cluster", "join", "--config", &config, "--seed", &seed];
    let joined = run_conclave(spec, program, &join).await.map(drop);
    if joined.is_err() && is_old {
        std::fs::remove_file(&file)?;
    }
    joined
}

/// Runs a `conclave` command for a node and returns its output.
///
/// # Errors
/// When it fails; with its standard error.
pub async fn run_conclave(
    spec: &NodeSpec,
    program: &Program,
    args: &[&str],
) -> Result<String, HarnessError> {
    let output = spec.command(program, args).stdin(std::process::Stdio::null()).output().await?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    Err(HarnessError(format!("conclave {}: {}: {}", args.join(" "), output.status, stderr.trim())))
}
