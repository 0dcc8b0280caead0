//! `conclave cluster recover`: when most voters are lost for good, one survivor becomes the first
//! node of a new cluster, with the data on its own disk.
//!
//! ```text
//! write `recovering` ─▶ apply the log ─▶ become the only member ─▶ node.json, delete `recovering`
//! ```
//! The node does not run until the last step is done. Each step can be repeated. Once it runs, it fences the other
//! members (the job `fencing`).

use std::net::{TcpStream, ToSocketAddrs};
use std::path::PathBuf;
use std::time::Duration;

use conclave_common::clock::SystemClock;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::model::records::MemberRole;
use conclave_domain::state::State;
use conclave_domain::types::time::Clock;
use conclave_raft::node::resume::Host as _;
use conclave_raft::transport::is_listening;
use conclave_raft::{apply_committed, reinitialize as refound_disk, retired_by};
use conclave_storage::audit::count_records;
use conclave_storage::seal::{MasterKey, Secret};
use conclave_storage::{Datadir, FailPoints, LogStore, StateStore};
use serde::Serialize;

use super::reinitialize::{
    ensure_certificate_can_be_issued, new_cluster_id, new_root_warning, reinitialize_cluster,
};
use super::survivor_status::{OtherMember, SurvivorStatus};
use crate::audit::events::ClusterAuditEvent;
use crate::cluster_ca::repair::ClientTrust;
use crate::cluster_ca::tls::own_peer_name;
use crate::config::Config;
use crate::data_dir::{NodeDir, NodeFile};
use crate::membership::former_cluster::{Boot, FormerCertificate, FormerCluster, FormerMember};
use crate::membership::members::voter_info;
use crate::membership::rehearsal_id::{is_rehearsal, marked_if};
use crate::membership::seed::SeedRole;
use crate::process::host::SystemHost;
use crate::process::systemd::start_command;
use crate::startup::master_key::{open_master_key, open_with_shares};
use crate::unseal::RecoveryKey;

/// How long to wait for a connection to another voter.
const CONNECT_DEADLINE: Duration = Duration::from_secs(2);

/// A stopped node that was inspected and is locked.
pub struct Survivor {
    config: Config,
    folder: NodeDir,
    datadir: Datadir,
    master: MasterKey,
    node: NodeFile,
    former_members: Vec<FormerMember>,
    /// Whether it becomes a rehearsal.
    pub rehearsal: bool,
    /// Its condition.
    pub status: SurvivorStatus,
    /// Set if the recovery would replace the root certificate.
    pub root_warning: Option<String>,
}

/// The result of `cluster recover`.
#[derive(Debug, Serialize)]
pub struct Recovered {
    /// The new cluster.
    pub cluster_id: String,
    /// Whether it is a rehearsal.
    pub rehearsal: bool,
    /// This node's id, as before.
    pub node_id: u64,
    /// Its name.
    pub name: String,
    /// PEM file with the roots that clients must trust.
    pub root_certificate: PathBuf,
    /// What has changed for clients.
    #[serde(flatten)]
    pub trust: ClientTrust,
    /// Its condition before the recovery.
    pub survivor: SurvivorStatus,
}

/// Inspects the stopped node in the configured data directory, and whether the other members
/// respond. `passphrase` is set if a person typed it. A rehearsal contacts no member, and its copies stay rehearsals.
///
/// # Errors
/// When the node runs, its directory is damaged, or the cluster still has its majority.
pub fn inspect(
    config: &Config,
    passphrase: Option<&Secret>,
    shares: Option<&RecoveryKey>,
    rehearsal: bool,
) -> Result<Survivor, Failure> {
    let folder = NodeDir::new(&config.node.data);
    let node = folder.read_node(&config.node.name)?;
    let datadir = Datadir::open(&config.node.data, FailPoints::new());
    let datadir = datadir.context(Exit::Configuration, "data directory")?;
    let master = match shares {
        Some(shares) => open_with_shares(&folder, shares)?,
        None => open_master_key(&config.unseal, &folder, passphrase)?,
    };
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
    if rehearsal && begun.as_deref().is_some_and(|id| !is_rehearsal(id)) {
        let text = "an interrupted recovery of this node was not a rehearsal; finish it without \
                    --rehearsal, or rehearse with another copy";
        return Err(Failure::new(Exit::Refused, text));
    }
    let rehearsal = rehearsal || node.is_rehearsal() || begun.as_deref().is_some_and(is_rehearsal);
    let begun = begun.is_some();
    let (log, state) = open_storage(&datadir)?;
    if state.read(|view| view.state.keyring().is_none()) {
        let text =
            format!("{} does not have the cluster's state yet; recover another node", node.name);
        return Err(Failure::new(Exit::Refused, text));
    }
    let (others, former_members) = if rehearsal {
        (Vec::new(), Vec::new())
    } else {
        state.read(|view| other_members(view.state, node.node_id))
    };
    let sites = state.sites();
    let applied = state.applied_index();
    let account = SurvivorStatus {
        cluster_id: node.cluster_id.clone(),
        node_id: node.node_id,
        name: node.name.clone(),
        role: node.role,
        site: sites.as_ref().and_then(|sites| sites.voters.get(&node.node_id).cloned()),
        active_site: sites.map(|sites| sites.active.clone()),
        applied,
        last: log.last().map_or(applied, |(index, _)| index.max(applied)),
        missing_audit_records: count_records(
            &state.survey_segments().context(Exit::Fault, "storage")?,
        ),
        others,
        begun,
        replaced_by: retired_by(&log).context(Exit::Fault, "storage")?,
    };
    if !rehearsal {
        account.ensure_majority_lost(&start)?;
    }
    state.read(|view| ensure_certificate_can_be_issued(config, view.state))?;
    let root_warning = state.read(|view| new_root_warning(view.state));
    let config = config.clone();
    Ok(Survivor {
        config,
        folder,
        datadir,
        master,
        node,
        former_members,
        rehearsal,
        status: account,
        root_warning,
    })
}

/// Makes the survivor the first node of a new cluster.
///
/// # Errors
/// When a step fails; then run it again. The node cannot run before it has succeeded.
pub async fn recover(survivor: Survivor) -> Result<Recovered, Failure> {
    let Survivor {
        config,
        folder,
        datadir,
        master,
        node: old,
        former_members,
        rehearsal,
        status: account,
        ..
    } = survivor;
    // An interrupted attempt may already have replaced the members and the certificate.
    let is_saved = |former: FormerCluster| former.cluster_id == old.cluster_id;
    if rehearsal {
        folder.forget_other_nodes()?;
    } else if !(account.begun && folder.former_cluster()?.is_some_and(is_saved)) {
        let (own, node_key) = (folder.cluster_certificate(&master)?, folder.node_key(&master)?);
        folder.save_former_cluster(&FormerCluster {
            cluster_id: old.cluster_id.clone(),
            peer_name: own_peer_name(&old.cluster_id, &own)?,
            recovered_at: SystemClock.now(),
            recovered_in: SystemHost.now().ok().map(Boot::from),
            applied: account.applied,
            members: former_members,
            refusal: None,
            certificate: Some(FormerCertificate::seal(&node_key, folder.root_pem()?, own)?),
        })?;
    }
    let cluster_id = folder.begin_recovery(&marked_if(rehearsal, new_cluster_id()?))?;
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
    let trust =
        reinitialize_cluster(&config, &folder, &datadir, &master, &node, None, event).await?;
    folder.finish_recovery(&node)?;
    let root_certificate = folder.root_certificate();
    Ok(Recovered {
        cluster_id,
        rehearsal,
        node_id,
        name,
        root_certificate,
        trust,
        survivor: account,
    })
}

fn other_members(state: &State, me: u64) -> (Vec<OtherMember>, Vec<FormerMember>) {
    let sites = state.sites();
    let members = state.cluster_members().iter().filter(|(id, _)| **id != me);
    let described = members.map(|(&id, member)| {
        let other = OtherMember {
            name: member.name.clone(),
            votes: member.role == MemberRole::Voter
                && !sites.is_some_and(|sites| sites.is_passive(id)),
            site: sites.and_then(|sites| sites.voters.get(&id).cloned()),
            api_url: member.api_url.clone(),
            answers: is_listening(&member.peer_address) || accepts_connections(&member.api_url),
        };
        (
            other,
            FormerMember {
                id,
                name: member.name.clone(),
                peer_address: member.peer_address.clone(),
                node_key: Some(member.node_key),
            },
        )
    });
    described.unzip()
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
