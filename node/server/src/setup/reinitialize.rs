//! Makes a node the only member of a cluster with a new id, for `restore` and `recover`. Its disk
//! was prepared before ([`conclave_raft::reinitialize`]). Here the node runs for a moment, removes all
//! other members, and issues its certificate for the new cluster.
//!
//! The root and intermediate certificates stay while they are valid ([`repair`]). Nodes of the old
//! cluster cannot connect: their certificates and their handshakes name its id.

use std::time::Duration;

use conclave_api_core::audit::{Durability, Spool};
use conclave_common::clock::{SystemClock, format_time};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::model::cluster_ca::CLUSTER_CERT;
use conclave_domain::model::command::Command;
use conclave_domain::state::State;
use conclave_domain::types::digest::hex;
use conclave_domain::types::time::{Clock, Timestamp};
use conclave_storage::Datadir;
use conclave_storage::seal::{Cipher, MasterKey};
use tokio::time::timeout;

use crate::audit::events::ClusterAuditEvent;
use crate::cluster::certificates::install;
use crate::cluster_ca::issuer::{ClusterIssuer, NewCertificate};
use crate::cluster_ca::node_names::check_new_cluster;
use crate::cluster_ca::plan;
use crate::cluster_ca::repair::{self, ClientTrust};
use crate::config::Config;
use crate::data_dir::{NodeDir, NodeFile};
use crate::membership::members::{voter_in_log, voter_info};
use crate::running_node::Core;

/// How long the election and the commands may take.
const DEADLINE: Duration = Duration::from_mins(1);

/// A new, random cluster id.
///
/// # Errors
/// When the system has no randomness.
pub fn new_cluster_id() -> Result<String, Failure> {
    let mut cluster = [0; 16];
    aws_lc_rs::rand::fill(&mut cluster).context(Exit::Fault, "randomness")?;
    Ok(hex(&cluster))
}

/// Refuses before anything is changed if the CA in `state` cannot issue this node's certificate.
///
/// # Errors
/// The text says which name the CA must permit.
pub fn ensure_certificate_can_be_issued(config: &Config, state: &State) -> Result<(), Failure> {
    let hosts =
        [config.tls.names.clone(), plan::hosts(&config.api.url, &config.peer.advertise)].concat();
    check_new_cluster(state, &new_cluster_id()?, &hosts, SystemClock.now())
        .context(Exit::Refused, "the cluster's CA cannot issue a certificate for this node")
}

/// What the operator should know before the root is replaced, because a wrong clock may be the only reason.
pub fn new_root_warning(state: &State) -> Option<String> {
    let now = SystemClock.now();
    repair::replaces_root(state, now).then(|| {
        format!(
            "warning: the cluster's CA is not valid at {}, so clients will need a new root \
             certificate. If that time is wrong, correct this machine's clock first.",
            format_time(now)
        )
    })
}

/// Runs the node until it is the only member of its cluster. Can be repeated. The data directory
/// then has the new certificate, and the spool the audit record. `first` is committed before anything is issued.
///
/// # Errors
/// When a step fails; the other files in the directory are unchanged then.
pub async fn reinitialize_cluster(
    config: &Config,
    folder: &NodeDir,
    datadir: &Datadir,
    master: &MasterKey,
    node: &NodeFile,
    first: Option<Command>,
    event: ClusterAuditEvent,
) -> Result<ClientTrust, Failure> {
    let former_roots = folder.root_pem()?;
    let spool = Spool::open(&datadir.audit_dir(), Durability::Disk, SystemClock.now())
        .context(Exit::Fault, "audit spool")?;
    let info = voter_info(config, folder.node_key(master)?.public_key());
    let core = Core::start(config, node, datadir, master, None).await?;
    let founding = async {
        let id = node.node_id;
        core.raft
            .wait_leader(DEADLINE, |leader| leader == Some(id))
            .await
            .context(Exit::Failed, "first election")?;
        let member = voter_in_log(info);
        core.control.commit(Command::RefoundCluster { node: id, member }).await?;
        if let Some(command) = first {
            core.control.commit(command).await?;
        }
        let now = SystemClock.now();
        let replaces_root = core.state.read(|view| repair::replaces_root(view.state, now));
        let certificate = issue_cluster_certificate(config, &core, &node.cluster_id, now).await?;
        let trust = core.state.read(|view| {
            // An interrupted attempt may have replaced the root.
            let root =
                plan::active_root(view.state).and_then(|key| view.state.certificate_by_key(key));
            let is_known =
                root.is_some_and(|root| former_roots.contains(&root.certificate.chain_pem));
            ClientTrust::new(view.state, replaces_root || !is_known, now)
        });
        // Written before the node serves anybody; it reaches the chain like any other record.
        spool.start_after(core.state.read(|view| view.state.last_audit_sequence(id)));
        spool
            .append(&[event.into_record(SystemClock.now())])
            .await
            .context(Exit::Fault, "audit record")?;
        Ok::<_, Failure>((core.state.read(|view| plan::roots_pem(view.state)), certificate, trust))
    };
    let founded = timeout(DEADLINE, founding).await.unwrap_or_else(|_elapsed| {
        Err(Failure::new(
            Exit::Failed,
            format!("initializing the cluster took longer than {DEADLINE:?}"),
        ))
    });
    core.stop().await;
    let (roots_pem, certificate, trust) = founded?;
    folder.replace_certificates(master, &roots_pem, certificate.issued())?;
    Ok(trust)
}

/// Issues this node's certificate for the new cluster.
async fn issue_cluster_certificate(
    config: &Config,
    core: &Core,
    cluster_id: &str,
    now: Timestamp,
) -> Result<NewCertificate, Failure> {
    let cipher = core.keys.cipher();
    let cipher = cipher.ok_or_else(|| {
        Failure::new(Exit::Fault, "the state has no keyring, so it cannot be decrypted")
    })?;
    repair_ca(core, &cipher, cluster_id, now).await?;
    let certificate = core.state.read(|view| {
        ClusterIssuer { cluster_id, state: view.state, cipher: &cipher, now }
            .next_generation(CLUSTER_CERT, &config.tls.names)
    });
    let certificate = certificate.context(Exit::Failed, "certificate of the new cluster")?;
    install(&core.control, &cipher, std::slice::from_ref(&certificate)).await?;
    Ok(certificate)
}

async fn repair_ca(
    core: &Core,
    cipher: &Cipher,
    cluster_id: &str,
    now: Timestamp,
) -> Result<(), Failure> {
    for _ in 0..repair::STEPS_MAX {
        let issued = core.state.read(|view| {
            let step = repair::next_step(view.state, now)?;
            Some(ClusterIssuer { cluster_id, state: view.state, cipher, now }.for_step(&step, &[]))
        });
        let Some(issued) = issued else { break };
        let issued = issued.context(Exit::Failed, "CA of the new cluster")?;
        install(&core.control, cipher, &issued).await?;
    }
    Ok(())
}
