//! Makes a node the only member of a cluster with a new id, for `restore` and `recover`. Its disk
//! was prepared before ([`conclave_raft::reinitialize`]). Here the node runs for a moment, removes all
//! other members, and issues its certificate for the new cluster.
//!
//! The root and intermediate certificates stay, so nothing changes for clients. Nodes of the old
//! cluster cannot connect: their certificates and their handshakes name its id.

use std::time::Duration;

use conclave_api_core::audit::{Durability, Spool};
use conclave_common::clock::SystemClock;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::cluster_ca::CLUSTER_CERT;
use conclave_domain::command::Command;
use conclave_domain::digest::hex;
use conclave_domain::state::State;
use conclave_domain::time::Clock;
use conclave_storage::Datadir;
use conclave_storage::seal::MasterKey;
use tokio::time::timeout;

use crate::audit::events::ClusterAuditEvent;
use crate::cluster_ca::issuer::{ClusterIssuer, NewCertificate};
use crate::cluster_ca::node_names::check_new_cluster;
use crate::cluster_ca::plan;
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

/// Runs the node until it is the only member of its cluster. Can be repeated. The data directory
/// then has the new certificate, and the spool the audit record.
///
/// # Errors
/// When a step fails; the other files in the directory are unchanged then.
pub async fn reinitialize_cluster(
    config: &Config,
    folder: &NodeDir,
    datadir: &Datadir,
    master: &MasterKey,
    node: &NodeFile,
    event: ClusterAuditEvent,
) -> Result<(), Failure> {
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
        let certificate = issue_cluster_certificate(config, &core, &node.cluster_id).await?;
        // Written before the node serves anybody; it reaches the chain like any other record.
        spool.start_after(core.state.read(|view| view.state.last_audit_sequence(id)));
        spool
            .append(&[event.into_record(SystemClock.now())])
            .await
            .context(Exit::Fault, "audit record")?;
        Ok::<_, Failure>((core.state.read(|view| plan::roots_pem(view.state)), certificate))
    };
    let founded = timeout(DEADLINE, founding).await.unwrap_or_else(|_elapsed| {
        Err(Failure::new(
            Exit::Failed,
            format!("initializing the cluster took longer than {DEADLINE:?}"),
        ))
    });
    core.stop().await;
    let (roots_pem, certificate) = founded?;
    folder.replace_certificates(master, &roots_pem, certificate.issued())
}

/// Issues this node's certificate for the new cluster.
async fn issue_cluster_certificate(
    config: &Config,
    core: &Core,
    cluster_id: &str,
) -> Result<NewCertificate, Failure> {
    let cipher = core.keys.cipher();
    let cipher = cipher.ok_or_else(|| {
        Failure::new(Exit::Fault, "the state has no keyring, so it cannot be decrypted")
    })?;
    let certificate = core.state.read(|view| {
        let now = SystemClock.now();
        ClusterIssuer { cluster_id, state: view.state, cipher: &cipher, now }
            .next_generation(CLUSTER_CERT, &config.tls.names)
    });
    let certificate = certificate.context(Exit::Failed, "certificate of the new cluster")?;
    let sealed =
        certificate.seal(&cipher).context(Exit::Failed, "certificate of the new cluster")?;
    core.control.commit(Command::InstallCertificates { certificates: vec![sealed] }).await?;
    Ok(certificate)
}
