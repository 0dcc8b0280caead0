//! Runs [`conclave_raft::repair`] before a node starts, and meanwhile tells clients and operators about it.

use std::net::SocketAddr;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_raft::{Quic, QuicSettings, Transport as _};
use conclave_storage::datadir::damage::saved_finding;
use conclave_storage::disk::RealDisk;
use conclave_storage::seal::MasterKey;
use conclave_storage::{Datadir, FailPoints, StorageError};

use super::peer_credentials::peer_credentials;
use super::sealed_server::SealedServer;
use crate::config::Config;
use crate::data_dir::NodeDir;
use crate::membership::members::KnownMemberRecord;
use crate::process::systemd;

/// What preceded the start of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Repair {
    NotNeeded,
    Done,
    /// An earlier process has reported damage that the verification did not find.
    NothingFound,
}

/// The damage that this or an earlier process has found, unless it was repaired.
pub(crate) fn pending_damage(config: &Config) -> Option<String> {
    saved_finding(&RealDisk, &config.node.data).ok().flatten()
}

pub(crate) async fn repair_if_damaged(
    config: &Config,
    master: &MasterKey,
) -> Result<Repair, Failure> {
    let Some(finding) = pending_damage(config) else { return Ok(Repair::NotNeeded) };
    let folder = NodeDir::new(&config.node.data);
    let node = folder.read_node(&config.node.name)?;
    let datadir = Datadir::open(&config.node.data, FailPoints::new());
    let datadir = datadir.context(Exit::Fault, "data directory")?;
    let (tls, identity) = peer_credentials(&folder, &node, master)?;
    // Not the peer port, which must be free as soon as the repair has finished.
    let settings = QuicSettings::temporary(SocketAddr::new(config.peer.listen.ip(), 0));
    let quic = Quic::bind(settings.context(Exit::Failed, "repair")?, &tls, identity);
    let quic = quic.context(Exit::Configuration, "peer.listen")?;
    let mut raft_config = config.raft.raft_config(node.node_id);
    raft_config.known_members =
        folder.voters(&node).iter().filter_map(KnownMemberRecord::to_known).collect();

    let server = SealedServer::open_for_repair(config, finding).await?;
    systemd::notify_repairing();
    let repaired = conclave_raft::repair(&datadir, &raft_config, &quic).await;
    tokio::join!(quic.close(), server.close());
    // Without its list of voters, the node cannot tell that it has the only copy.
    let repaired = match repaired {
        Err(StorageError::OnlyCopyDamaged(damage)) if folder.saved_voters().is_none() => {
            Err(StorageError::Unrepairable(damage))
        }
        other => other,
    };
    Ok(if repaired.context(Exit::Fault, "storage")? { Repair::Done } else { Repair::NothingFound })
}
