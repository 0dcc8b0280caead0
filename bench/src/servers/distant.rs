//! Puts a delaying relay in front of the peer port of each member. Clients still connect directly.
//!
//! The relays run on the caller's runtime, which must therefore not block during a measurement.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use conclave::dev::DevCluster;
use conclave_toolbox::relay::{self, Relay};

use super::conclave::{ApiClient, pids, server_error};
use super::link::Link;
use super::running::{BenchConfig, RunningServer};
use super::{etcd, wait};
use crate::error::BenchError;
use crate::util::scratch::ScratchDir;

const PEER_SECTION: &str = "[peer]\n";

/// Starts etcd, whose members are connected for as long as the links exist.
pub(crate) async fn start_etcd(
    setting: BenchConfig,
    round_trip_ms: u64,
    scratch: &ScratchDir,
) -> Result<(RunningServer, Vec<Link>), BenchError> {
    let mut links = Vec::new();
    let server = etcd::start_advertising(setting, scratch, async |member| {
        let link = Link::start(member, Duration::from_millis(round_trip_ms) / 2).await?;
        let address = link.address;
        links.push(link);
        Ok(address)
    })
    .await?;
    Ok((server, links))
}

/// Moves the nodes of a running cluster behind relays. They are connected for as long as the relays exist.
pub(crate) async fn move_apart(
    cluster: &DevCluster,
    round_trip_ms: u64,
) -> Result<Vec<Relay>, BenchError> {
    let mut relays = Vec::new();
    for node in 0..cluster.len() {
        relays.push(advertise_relay(cluster, node, round_trip_ms).await?);
    }
    let addresses: Vec<String> = relays.iter().map(|relay| relay.address.to_string()).collect();
    restart(cluster).await?;
    for node in 0..cluster.len() {
        wait::until("record the addresses of the relays", async || {
            let status = cluster.status(node).await;
            Ok(status.is_ok_and(|status| {
                status.members.iter().all(|member| addresses.contains(&member.peer_address))
            }))
        })
        .await?;
    }
    // The connections that announced the move bypass the relays.
    restart(cluster).await?;
    Ok(relays)
}

async fn advertise_relay(
    cluster: &DevCluster,
    node: usize,
    round_trip_ms: u64,
) -> Result<Relay, BenchError> {
    let file = cluster.data_dir(node).with_file_name("conclave.toml");
    let config = fs::read_to_string(&file).map_err(BenchError::path("read", &file))?;
    let listen: SocketAddr = config
        .split_once(PEER_SECTION)
        .and_then(|(_, section)| section.split('"').nth(1)?.parse().ok())
        .ok_or_else(|| server_error(&format!("has no peer.listen in {}", file.display())))?;
    let link = relay::Link::distant(round_trip_ms, 0);
    let relay = Relay::start((Ipv4Addr::LOCALHOST, 0).into(), listen, move |_| link).await;
    let relay = relay.map_err(BenchError::io("cannot listen"))?;
    let section = format!("{PEER_SECTION}advertise = \"{}\"\n", relay.address);
    fs::write(&file, config.replace(PEER_SECTION, &section))
        .map_err(BenchError::path("write", &file))?;
    Ok(relay)
}

/// Returns when the new leader accepts a login.
async fn restart(cluster: &DevCluster) -> Result<(), BenchError> {
    let nodes: Vec<usize> = (0..cluster.len()).collect();
    for &node in &nodes {
        cluster.kill(node).await.map_err(|failure| server_error(&failure))?;
    }
    for &node in &nodes {
        cluster.launch(node).map_err(|failure| server_error(&failure))?;
    }
    wait::until("serve after a restart", async || {
        pids(cluster, &nodes)?;
        let Ok(leader) = ApiClient::of_leader(cluster).await else { return Ok(false) };
        Ok(leader.log_in("admin", cluster.admin_key()).await.is_ok())
    })
    .await
}
