//! `conclave cluster recover`: when most voters are lost for good, one survivor becomes the first
//! node of a new cluster, with the data on its own disk.
//!
//! ```text
//! write `recovering` ─▶ apply the log ─▶ become the only member ─▶ node.json, delete `recovering`
//! ```
//! The node does not run until the last step is done. Each step can be repeated.

use std::net::{TcpStream, ToSocketAddrs};
use std::path::PathBuf;
use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::records::MemberRole;
use conclave_raft::{apply_committed, reinitialize as refound_disk};
use conclave_storage::seal::{MasterKey, Secret};
use conclave_storage::{Datadir, FailPoints, LogStore, StateStore};
use serde::Serialize;

use super::reinitialize::{ensure_certificate_can_be_issued, new_cluster_id, reinitialize_cluster};
use crate::audit::events::ClusterAuditEvent;
use crate::config::Config;
use crate::data_dir::{NodeDir, NodeFile};
use crate::membership::members::voter_info;
use crate::membership::seed::SeedRole;
use crate::process::systemd::start_command;

/// How long to wait for a connection to another voter.
const CONNECT_DEADLINE: Duration = Duration::from_secs(2);

/// A stopped node that was inspected and is locked.
pub struct Survivor {
    config: Config,
    folder: NodeDir,
    datadir: Datadir,
    master: MasterKey,
    node: NodeFile,
    /// Its condition.
    pub status: SurvivorStatus,
}

/// The condition of a survivor.
#[derive(Debug, Clone, Serialize)]
pub struct SurvivorStatus {
    /// Id of the old cluster.
    pub cluster_id: String,
    /// Its id.
    pub node_id: u64,
    /// Its name.
    pub name: String,
    /// Its role.
    pub role: SeedRole,
    /// Index of the last entry that it has applied; a majority has stored it.
    pub applied: u64,
    /// Index of the last entry on its disk; perhaps no majority has stored it.
    pub last: u64,
    /// The other members that it knows.
    pub others: Vec<OtherMember>,
    /// Whether an earlier recovery was interrupted here.
    pub begun: bool,
}

/// Another member of the old cluster.
#[derive(Debug, Clone, Serialize)]
pub struct OtherMember {
    /// Its name.
    pub name: String,
    /// Whether it votes.
    pub votes: bool,
    /// URL of its API.
    pub api_url: String,
    /// Whether its API port accepts connections.
    pub answers: bool,
}

/// The result of `cluster recover`.
#[derive(Debug, Serialize)]
pub struct Recovered {
    /// The new cluster.
    pub cluster_id: String,
    /// This node's id, as before.
    pub node_id: u64,
    /// Its name.
    pub name: String,
    /// PEM file with the roots that clients trust; they are the same as before.
    pub root_certificate: PathBuf,
    /// Its condition before the recovery.
    pub survivor: SurvivorStatus,
}

impl SurvivorStatus {
    /// As text for people: its condition, and what a recovery may lose.
    pub fn to_text(&self) -> Text {
        let Self { name, node_id, cluster_id, applied, last, .. } = self;
        let role = self.role.as_str();
        let condition = Text::lines([
            format!("This is {role} {name} (node {node_id}) of cluster {cluster_id}."),
            format!(
                "It has applied all entries up to {applied}; its disk has entries up to {last}."
            ),
        ]);
        let others = self.others.iter().map(|other| {
            let part = if other.votes { "voter" } else { "follower" };
            let answers = if other.answers { "ACCEPTS CONNECTIONS" } else { "is unreachable" };
            format!("  {part} {} at {} {answers}", other.name, other.api_url)
        });
        condition.then(Text::lines(others)).then(Text::document(
            "First remove all other nodes from the load balancer, and make sure that they cannot start\n\
             again. Otherwise, they can form a second cluster that serves outdated secrets.\n\
             Recovery makes this node the only member of a new cluster, with the data on its disk:\n\
             - committed writes that were not replicated to this node are LOST, even if\n\
             \x20 clients were told that they succeeded;\n\
             - entries that only this node has are kept, even if clients were told that they\n\
             \x20 failed, or received no response;\n\
             - other members and seeds of the old cluster can no longer be used: delete the\n\
             \x20 members' data directories and join them with new seeds. This cannot be undone.\n\n",
        ))
    }

    /// Refuses if the cluster still has its majority: then no recovery is needed.
    fn ensure_majority_lost(&self, start: &str) -> Result<(), Failure> {
        let me = usize::from(self.role == SeedRole::Voter);
        let others = || self.others.iter().filter(|other| other.votes);
        let reachable: Vec<&str> =
            others().filter(|other| other.answers).map(|other| other.name.as_str()).collect();
        if (reachable.len() + me) * 2 <= others().count() + me {
            return Ok(());
        }
        let text = if reachable.is_empty() {
            format!("{} forms a majority by itself: start it with `{start}`", self.name)
        } else {
            format!(
                "the majority is not lost: the addresses of {} still accept connections. Run \
                 `{start}` on this node instead. If those voters are permanently lost, \
                 stop the processes that listen on their addresses",
                reachable.join(", ")
            )
        };
        Err(Failure::new(Exit::Refused, text))
    }
}

/// Inspects the stopped node in the configured data directory, and whether the other members
/// respond. `passphrase` is set if a person typed it.
///
/// # Errors
/// When the node runs, its directory is damaged, or the cluster still has its majority.
pub fn inspect(config: &Config, passphrase: Option<&Secret>) -> Result<Survivor, Failure> {
    let folder = NodeDir::new(&config.node.data);
    let node = folder.read_node(&config.node.name)?;
    let datadir = Datadir::open(&config.node.data, FailPoints::new());
    let datadir = datadir.context(Exit::Configuration, "data directory")?;
    let master = crate::startup::master_key::open_master_key(&config.unseal, &folder, passphrase)?;
    let start = start_command(&config.file);
    let begun = folder.pending_recovery()?;
    // The mark is removed last, after node.json was written: an attempt interrupted in between is
    // complete.
    if begun.as_ref() == Some(&node.cluster_id) {
        folder.clear_recovery_marker()?;
        let text = format!(
            "the recovery is already complete: {} is the only node of the new cluster {}. Start it \
             with `{start}`",
            node.name, node.cluster_id
        );
        return Err(Failure::new(Exit::Refused, text));
    }
    let begun = begun.is_some();
    let (log, state) = open_storage(&datadir)?;
    if state.read(|view| view.state.keyring().is_none()) {
        let text =
            format!("{} does not have the cluster's state yet; recover another node", node.name);
        return Err(Failure::new(Exit::Refused, text));
    }
    let others = state.read(|view| {
        let members = view.state.cluster_members().iter().filter(|(id, _)| **id != node.node_id);
        let other = |(_, member): (_, &conclave_domain::records::ClusterMember)| OtherMember {
            name: member.name.clone(),
            votes: member.role == MemberRole::Voter,
            api_url: member.api_url.clone(),
            answers: accepts_connections(&member.api_url),
        };
        members.map(other).collect()
    });
    let applied = state.applied_index();
    let account = SurvivorStatus {
        cluster_id: node.cluster_id.clone(),
        node_id: node.node_id,
        name: node.name.clone(),
        role: node.role,
        applied,
        last: log.last().map_or(applied, |(index, _)| index.max(applied)),
        others,
        begun,
    };
    if !begun {
        account.ensure_majority_lost(start)?;
    }
    state.read(|view| ensure_certificate_can_be_issued(config, view.state))?;
    let config = config.clone();
    Ok(Survivor { config, folder, datadir, master, node, status: account })
}

/// Makes the survivor the first node of a new cluster.
///
/// # Errors
/// When a step fails; then run it again. The node cannot run before it has succeeded.
pub async fn recover(survivor: Survivor) -> Result<Recovered, Failure> {
    let Survivor { config, folder, datadir, master, node: old, status: account } = survivor;
    let cluster_id = folder.begin_recovery(&new_cluster_id()?)?;
    let me = voter_info(&config, folder.node_key(&master)?.public_key());
    // It reads the state, and may have to apply many entries.
    tokio::task::block_in_place(|| {
        let (log, state) = open_storage(&datadir)?;
        refound_disk(&log, &state, Some(old.node_id), me).context(Exit::Fault, "storage")
    })?;
    let (node_id, name) = (old.node_id, old.name);
    let node =
        NodeFile::new(cluster_id.clone(), node_id, name.clone(), SeedRole::Voter, Vec::new());
    let event = ClusterAuditEvent {
        operation: "recover",
        subject: vec![
            ("cluster", cluster_id.clone()),
            ("from-cluster", account.cluster_id.clone()),
            ("index", account.last.to_string()),
        ],
        client_ip: String::new(),
        message: format!(
            "the operator recovered {name} as the only node of cluster {cluster_id}, using its \
             data from cluster {} up to index {}",
            account.cluster_id, account.last
        ),
        error: None,
    };
    reinitialize_cluster(&config, &folder, &datadir, &master, &node, event).await?;
    folder.finish_recovery(&node)?;
    let root_certificate = folder.root_certificate();
    Ok(Recovered { cluster_id, node_id, name, root_certificate, survivor: account })
}

fn open_storage(datadir: &Datadir) -> Result<(LogStore, StateStore), Failure> {
    let (log, _) = LogStore::open(datadir).context(Exit::Fault, "storage")?;
    let state = StateStore::open(datadir).context(Exit::Fault, "storage")?;
    apply_committed(&log, &state).context(Exit::Fault, "storage")?;
    Ok((log, state))
}

/// Whether a member's API port accepts connections.
fn accepts_connections(api_url: &str) -> bool {
    let address = api_url.split_once("://").map_or(api_url, |(_, rest)| rest);
    let address = address.split('/').next().unwrap_or_default();
    let with_port = if address.rsplit(':').next().is_some_and(|port| port.parse::<u16>().is_ok()) {
        address.to_owned()
    } else {
        format!("{address}:443")
    };
    let Ok(mut found) = with_port.to_socket_addrs() else { return false };
    found.any(|address| TcpStream::connect_timeout(&address, CONNECT_DEADLINE).is_ok())
}
