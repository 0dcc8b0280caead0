//! Changes the master key, or the unseal method, of a running node: seals all its files again as
//! the configuration file says now. Requests are not interrupted.

use conclave_common::exit::{Exit, Failure};
use conclave_storage::seal::Secret;

use crate::admin::protocol::PrivateText;
use crate::audit::events::{self, ClusterAuditEvent};
use crate::config::Config;
use crate::running_node::RunningNode;
use crate::unseal::sealing::create_master_key;

/// Reads the section `[unseal]` again and seals the node's files with the master key it leads to.
/// `secret` is set if only the caller can read it.
///
/// # Errors
/// Why it failed; the old key then stays valid.
pub async fn rewrap(node: &RunningNode, secret: Option<PrivateText>) -> Result<(), Failure> {
    let before = (node.master_key().id(), node.config().unseal.to_string());
    let result = change(node, secret).await;
    let subject = match &result {
        Ok(after) => vec![("from", before.1), ("to", after.clone())],
        Err(_) => Vec::new(),
    };
    let event = ClusterAuditEvent {
        operation: "rewrap-master-key",
        subject,
        client_ip: String::new(),
        message: "the operator changed the node's master key".to_owned(),
        error: result.as_ref().err().map(|failure| failure.message.clone()),
    };
    events::record(&node.core.control, event).await;
    let now = node.master_key().id();
    result.map(|after| {
        tracing::info!(from = before.0, to = now, unseal = after, "keys.rewrap");
    })
}

async fn change(node: &RunningNode, secret: Option<PrivateText>) -> Result<String, Failure> {
    let file = node.config().file.clone();
    let written = Config::load(&file)?;
    let new_secret = secret.map(|secret| Secret::new(secret.expose().as_bytes().to_vec()));
    let (master, sealing) = create_master_key(&written, new_secret).await?;
    let unseal = written.unseal;
    if master.id() == node.master_key().id() {
        let text = format!(
            "{} provides the current master key ({}); configure a different key in the [unseal] \
             section first",
            file.display(),
            master.id()
        );
        return Err(Failure::new(Exit::Refused, text));
    }
    // It reads, writes and syncs files, and would block other tasks of this thread.
    tokio::task::block_in_place(|| {
        node.replace_master_key(master, |old, new| node.dir.reseal(old, new, &sealing))
    })?;
    let after = unseal.to_string();
    node.update_config(|config| config.unseal = unseal);
    Ok(after)
}
