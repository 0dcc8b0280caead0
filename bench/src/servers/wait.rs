//! Waits for the work that a cluster does in the background.

use std::time::Duration;

use conclave::dev::DevCluster;
use tokio::time::{Instant, sleep};

use super::conclave::{ApiClient, server_error};
use crate::error::BenchError;

const CHAIN_RECORDS: &str = "conclave_audit_chain_records";
pub(crate) const UNSHIPPED_RECORDS: &str = "conclave_audit_spool_lag_records";
pub(crate) const UNINDEXED_RECORDS: &str = "conclave_audit_unindexed_records";
const TIMEOUT: Duration = Duration::from_mins(10);
const POLL: Duration = Duration::from_millis(100);
/// A node updates [`UNINDEXED_RECORDS`] once per second.
const GAUGE_DELAY: Duration = Duration::from_millis(1100);
/// A node leaves its newest records unindexed until there are this many.
pub(crate) const INDEXED_AT_ONCE: f64 = 8192.0;

/// Polls until `is_done` returns true. `action` completes the sentence "conclave did not …".
pub(crate) async fn until(
    action: &str,
    mut is_done: impl AsyncFnMut() -> Result<bool, BenchError>,
) -> Result<(), BenchError> {
    let deadline = Instant::now() + TIMEOUT;
    while !is_done().await? {
        if Instant::now() >= deadline {
            return Err(server_error(&format!("did not {action} within {TIMEOUT:?}")));
        }
        sleep(POLL).await;
    }
    Ok(())
}

/// Waits until a new cluster has enabled all features of its version.
pub(crate) async fn for_highest_level(cluster: &DevCluster) -> Result<(), BenchError> {
    for node in 0..cluster.len() {
        until("reach its highest feature level", async || {
            let status = cluster.status(node).await.map_err(|failure| server_error(&failure))?;
            Ok(status.level >= status.level_max)
        })
        .await?;
    }
    Ok(())
}

/// Waits until all audit records are in the chain of every node, and indexed if the server has an index. Returns the
/// length of the chain.
pub(crate) async fn for_records(cluster: &DevCluster) -> Result<f64, BenchError> {
    let nodes = (0..cluster.len()).map(|node| ApiClient::of_node(cluster, node));
    let nodes = nodes.collect::<Result<Vec<_>, _>>()?;
    for node in &nodes {
        until("ship its audit records", async || {
            Ok(node.metrics([UNSHIPPED_RECORDS]).await? == [Some(0.0)])
        })
        .await?;
    }
    sleep(GAUGE_DELAY).await;
    let mut length = 0.0;
    for node in &nodes {
        let [records] = node.metrics([CHAIN_RECORDS]).await?;
        length = records.unwrap_or_default().max(length);
    }
    for node in &nodes {
        until("replicate and index its audit records", async || {
            let [records, unindexed] = node.metrics([CHAIN_RECORDS, UNINDEXED_RECORDS]).await?;
            Ok(records >= Some(length) && unindexed.is_none_or(|count| count < INDEXED_AT_ONCE))
        })
        .await?;
    }
    Ok(length)
}
