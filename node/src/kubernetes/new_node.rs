//! Sets up the data directory of a pod before its server starts. After a failure, Kubernetes runs this again.

use std::time::Duration;

use conclave_common::exit::Failure;
use conclave_server::cluster::join;
use conclave_server::config::{Config, SettingDifference};
use conclave_server::data_dir::NodeDir;
use conclave_server::membership::seed::Seed;
use conclave_server::setup::bootstrap;
use tokio::time::{sleep, timeout};

use super::seed_secret::{POLL_EVERY, SeedSecret};
use super::siblings::{Sibling, may_create_cluster};

const WITHDRAW_TIMEOUT: Duration = Duration::from_secs(10);

/// Creates or joins the cluster, unless the data directory has a node.
pub(crate) async fn set_up(
    config: &Config,
    secret: &SeedSecret,
    is_first_voter: bool,
    siblings: &[Sibling],
) -> Result<(), Failure> {
    if NodeDir::new(&config.node.data).is_set_up() {
        // A request from a start on an empty volume would make the leader remove this member. The node
        // must start without the API server, too.
        let withdrawn = timeout(WITHDRAW_TIMEOUT, secret.delete_seed(&config.node.name)).await;
        if !matches!(withdrawn, Ok(Ok(()))) {
            tracing::warn!("kubernetes.withdrawing requests for a seed failed");
        }
        return Ok(());
    }
    // A first voter that has lost its volume must not create a second cluster.
    if is_first_voter && may_create_cluster(&config.node.name, secret, siblings).await? {
        let created = bootstrap::init(config, None, None, None).await?;
        tracing::info!(cluster = created.cluster_id, "kubernetes.cluster_created");
        return Ok(());
    }
    let seed = wait_for_seed(secret, &config.node.name).await?;
    // Before the join: after it, a failure to delete would never be tried again.
    secret.delete_seed(&config.node.name).await?;
    let joined = join::join(config, &seed, None).await?;
    tracing::info!(cluster = joined.cluster_id, "kubernetes.joined");
    for SettingDifference { key, local, cluster } in joined.differing_settings.iter().flatten() {
        tracing::warn!(key, local, cluster, "kubernetes.setting_differs");
    }
    Ok(())
}

async fn wait_for_seed(secret: &SeedSecret, name: &str) -> Result<Seed, Failure> {
    tracing::info!("kubernetes.waiting for a seed from the leader");
    loop {
        let entries = secret.read().await?;
        if let Some(seed) = entries.seed(name) {
            return Ok(seed);
        }
        if !entries.has_request(name) {
            secret.request_seed(name).await?;
        }
        sleep(POLL_EVERY).await;
    }
}
