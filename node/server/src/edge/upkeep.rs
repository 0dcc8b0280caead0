//! Renews the certificate of an edge, and looks after its disk.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::disk_space::StorageStatus;
use conclave_api_types::edge::EdgeCertificate;
use conclave_common::clock::SystemClock;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::types::time::Clock as _;
use tokio::task::block_in_place;
use tokio::time::sleep;

use super::node::EdgeNode;
use crate::cluster_ca::CertificateWithKey;
use crate::cluster_ca::tls::{server_certificates, validity};
use crate::data_dir::disk_space::DiskReserve;

const INTERVAL: Duration = Duration::from_secs(2);
/// The pause after a renewal or an attempt, so that a wrong clock cannot flood the log.
const RENEWAL_PAUSE: Duration = Duration::from_secs(30);
const RENEWAL_PAUSE_MAX: Duration = Duration::from_hours(1);
/// Requests release their views of withdrawn rows within this time.
const SCRUB_DELAY: Duration = Duration::from_secs(1);

pub(super) async fn keep_certificate(node: Arc<EdgeNode>) -> Infallible {
    let (mut moves, mut pause) = (0, RENEWAL_PAUSE);
    loop {
        let renewed = renew_if_due(&node, moves).await;
        node.note("certificate", renewed.as_ref().err().map(ToString::to_string));
        match renewed {
            Ok(false) => pause = RENEWAL_PAUSE,
            Ok(true) => {
                sleep(pause).await;
                pause = RENEWAL_PAUSE_MAX.min(pause * 2);
            }
            Err(_) => {
                moves += 1;
                sleep(RENEWAL_PAUSE / 3).await;
            }
        }
        sleep(INTERVAL).await;
    }
}

async fn renew_if_due(node: &EdgeNode, moves: usize) -> Result<bool, Failure> {
    let (current, now) = (node.dir.cluster_certificate(&node.master)?, SystemClock.now());
    let life = validity(&current)?;
    node.app.set_invalid_certificate(!life.contains(now));
    let Some(cluster) = node.profile().map(|profile| profile.cluster) else { return Ok(false) };
    if node.dir.root_pem()? != cluster.roots_pem {
        block_in_place(|| {
            node.dir.replace_certificates(&node.master, &cluster.roots_pem, &current)
        })?;
    }
    if now < life.renew_at(u16::MAX / 2) && current.certificate_pem.contains(&cluster.issuer_pem) {
        return Ok(false);
    }
    let issued = node.link.call(node.request(moves, "certificate", Vec::new())).await;
    let EdgeCertificate { chain, key, roots } =
        issued.context(Exit::Unavailable, "cannot renew it")?;
    let issued = CertificateWithKey { certificate_pem: chain, key_pem: key.0 };
    let presented = server_certificates(&issued, &[])?;
    block_in_place(|| node.dir.replace_certificates(&node.master, &roots, &issued))?;
    node.tls.replace(presented);
    node.app.set_invalid_certificate(!validity(&issued)?.contains(SystemClock.now()));
    tracing::info!("edge.certificate_renewed");
    Ok(true)
}

/// Returns only after a fault.
pub(super) async fn keep_disk(node: Arc<EdgeNode>) -> Failure {
    let mut reserve = DiskReserve::new(&node.config.node.data, node.config.node.disk_reserve);
    loop {
        let outcome = block_in_place(|| {
            let disk = reserve.adjust().context(Exit::Failed, "cannot check the disk space")?;
            node.app.spool.pause(disk.is_used_up);
            node.app.set_storage_status(StorageStatus { disk, writes_refused: None });
            node.freshness.save()?;
            if disk.is_low { Err(Failure::new(Exit::Failed, "it is nearly full")) } else { Ok(()) }
        });
        node.note("disk", outcome.err().map(|failure| failure.message));
        if let Some(finding) = node.app.state.damage_of_copy() {
            return Failure::new(
                Exit::Fault,
                format!("{finding}; restart the edge, which fetches its copy again"),
            );
        }
        sleep(INTERVAL).await;
    }
}

/// Removes withdrawn data from the files of the state. Returns only after a fault.
pub(super) async fn scrub(node: Arc<EdgeNode>) -> Failure {
    loop {
        node.remnants.notified().await;
        sleep(SCRUB_DELAY).await;
        if let Err(error) = block_in_place(|| node.app.state.scrub_copy()) {
            return Failure::new(Exit::Fault, format!("cannot delete withdrawn data: {error}"));
        }
    }
}
