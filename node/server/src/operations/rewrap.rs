//! Changes the master key, or the unseal method, of a running node: seals all its files again as
//! the configuration file says now. Requests are not interrupted.

use std::time::Duration;

use super::call::{Call, Outcome, Perform};
use super::keys;
use conclave_common::exit::{Exit, Failure};
use conclave_operations::results::{Done, ShareProgress};
use conclave_operations::{PrivateText, Rewrap, Unseal, UnsealWithShare};
use conclave_storage::seal::Secret;
use tokio::time::timeout;

use crate::config::{Config, UnsealConfig};
use crate::running_node::RunningNode;
use crate::unseal::sealing::{create_master_key, create_master_key_for_shares};
use crate::unseal::{RecoveryKey, SealConfig, ShareCollection};

/// A node must be able to change its method while the others are sealed.
const BARRIER_DEADLINE: Duration = Duration::from_secs(2);

/// Only a node that is unsealed already gets here.
impl Perform for Unseal {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        call.note("name", &call.node.identity.name);
        Ok(Done {})
    }
}

impl Perform for UnsealWithShare {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        call.note("name", &call.node.identity.name);
        Ok(ShareProgress::default())
    }
}

/// Reads the section `[unseal]` again and seals the node's files with the master key it leads to. After a failure, the
/// old key stays valid.
impl Perform for Rewrap {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let node = call.node;
        let (key, method) = (node.master_key().id(), node.config().unseal.to_string());
        let after = change(node, self).await?;
        tracing::info!(from = key, to = node.master_key().id(), unseal = after, "keys.rewrap");
        call.note("from", method);
        call.note("to", after);
        keys::status(call).await
    }
}

async fn change(node: &RunningNode, Rewrap { secret, shares }: Rewrap) -> Result<String, Failure> {
    let file = node.config().file.clone();
    let written = Config::load(&file)?;
    let new_secret = secret.map(|secret| Secret::new(secret.expose().as_bytes().to_vec()));
    let (master, sealing) = if written.unseal == UnsealConfig::Shares {
        create_master_key_for_shares(&combine(node, &shares)?)?
    } else {
        create_master_key(&written, new_secret).await?
    };
    if master.id() == node.master_key().id() {
        let text = format!(
            "{} provides the current master key ({}); configure a different key in \
             node.master_key_file or [unseal] first",
            file.display(),
            master.id()
        );
        return Err(Failure::new(Exit::Refused, text));
    }
    // The set in the file may just have been replaced. Without a leader, the state may be the older one.
    let is_current =
        matches!(timeout(BARRIER_DEADLINE, node.core.raft.read_barrier()).await, Ok(Ok(_)));
    // It reads, writes and syncs files, and would block other tasks of this thread.
    tokio::task::block_in_place(|| {
        node.replace_master_key(master, |old, new| {
            let of_state = node.core.state.read(|view| view.state.recovery_set().cloned());
            // This operation also repairs a damaged file.
            let earlier = node.dir.seal_config().unwrap_or_else(|_| SealConfig::by_key());
            let (of_file, sealing) = (earlier.recovery_set(), sealing.succeeding(&earlier));
            let set = if is_current { of_state.or(of_file) } else { of_file.or(of_state) };
            let sealing = match set {
                Some(set) => sealing.covered_by(&set, new)?,
                None => sealing,
            };
            node.dir.reseal(old, new, &sealing)
        })?;
        // The key has changed either way, and the job reports a file that cannot be read.
        drop(node.publish_coverage());
        Ok::<_, Failure>(())
    })?;
    node.reconfigure(None, |now| Some(now.with_unsealing_of(&written)))?;
    Ok(written.unseal.to_string())
}

fn combine(node: &RunningNode, shares: &[PrivateText]) -> Result<RecoveryKey, Failure> {
    let mut collection = ShareCollection::new(node.dir.recovery_set()?);
    for share in shares {
        collection.add(share.expose()).map_err(|error| Failure::new(Exit::Refused, error))?;
    }
    collection.key()
}
