//! Decides whether the first voter may create a cluster: only if every other pod confirms that its volume is empty.
//!
//! A request for a seed is that confirmation. A pod that is sealed, starting or unreachable makes none, so it is never
//! mistaken for an empty one.

use std::str::FromStr;

use conclave_common::exit::Failure;
use tokio::time::sleep;

use super::seed_secret::{POLL_EVERY, SeedSecret};

/// A pod of the release, and the Secret in which it requests its seed.
#[derive(Debug, Clone)]
pub(crate) struct Sibling {
    secret: String,
    name: String,
}

impl FromStr for Sibling {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (secret, name) = text
            .split_once('/')
            .filter(|(secret, name)| !secret.is_empty() && !name.is_empty())
            .ok_or("specify the names of a Secret and a node, separated by a slash")?;
        Ok(Self { secret: secret.to_owned(), name: name.to_owned() })
    }
}

/// Waits until all siblings are empty (true), or a leader has recorded its cluster in `own_secret` (false).
pub(super) async fn may_create_cluster(
    own_name: &str,
    own_secret: &SeedSecret,
    siblings: &[Sibling],
) -> Result<bool, Failure> {
    if own_secret.read().await?.cluster_id().is_some() {
        return Ok(false);
    }
    let mut others = Vec::new();
    for Sibling { secret, name } in siblings.iter().filter(|sibling| sibling.name != own_name) {
        let secret = SeedSecret::in_pod(secret)?;
        // The request may predate a restored volume. A pod that is still empty repeats it.
        secret.delete_seed(name).await?;
        others.push((name, secret));
    }
    let mut logged = Vec::new();
    loop {
        let mut unconfirmed = Vec::new();
        for (name, secret) in &others {
            if !secret.read().await?.has_request(name) {
                unconfirmed.push(name.as_str());
            }
        }
        if own_secret.read().await?.cluster_id().is_some() {
            return Ok(false);
        }
        if unconfirmed.is_empty() {
            return Ok(true);
        }
        if unconfirmed != logged {
            tracing::info!(
                pods = unconfirmed.join(","),
                "kubernetes.waiting for the other pods to report an empty volume or elect a leader"
            );
            logged = unconfirmed;
        }
        sleep(POLL_EVERY).await;
    }
}
