//! Sets up the data directory of a pod before its server starts. After a failure, Kubernetes runs this again.

use tokio::time::sleep;

use super::seed_secret::{POLL_EVERY, SeedSecret};
use crate::config::Config;
use crate::exit::Failure;
use crate::node_dir::NodeDir;
use crate::seed::Seed;
use crate::{bootstrap, join};

/// Creates or joins the cluster, unless the data directory has a node.
pub(crate) async fn set_up(
    config: &Config,
    secret: &SeedSecret,
    is_first_voter: bool,
) -> Result<(), Failure> {
    if NodeDir::new(&config.node.data).is_set_up() {
        return Ok(());
    }
    // A first voter that has lost its volume must not create a second cluster.
    if is_first_voter && secret.read().await?.cluster_id().is_none() {
        let created = bootstrap::init(config, None, None).await?;
        tracing::info!(cluster = created.cluster_id, "kubernetes.cluster_created");
        return Ok(());
    }
    let seed = wait_for_seed(secret, &config.node.name).await?;
    // Before the join: after it, a failure to delete would never be tried again.
    secret.delete_seed(&config.node.name).await?;
    let joined = join::join(config, &seed, None).await?;
    tracing::info!(cluster = joined.cluster_id, "kubernetes.joined");
    Ok(())
}

async fn wait_for_seed(secret: &SeedSecret, name: &str) -> Result<Seed, Failure> {
    tracing::info!("kubernetes.waiting for a seed from the leader");
    loop {
        let entries = secret.read().await?;
        if let Some(seed) = entries.seed(name) {
            return Ok(seed);
        }
        if !entries.requests().any(|requested| requested == name) {
            secret.request_seed(name).await?;
        }
        sleep(POLL_EVERY).await;
    }
}
