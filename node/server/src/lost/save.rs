//! Saves what a fenced node is about to lose. A repeated call writes only the files that are still missing.

use std::sync::Arc;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::types::digest::hex;
use conclave_raft::timeline::LostEntries;
use tokio::task::block_in_place;

use super::files::{BACKUP, LIST, LostDir};
use super::list::LostList;
use crate::audit::events::{self, ClusterAuditEvent};
use crate::backup::{self, Blocks};
use crate::running_node::RunningNode;

pub(super) async fn save(node: Arc<RunningNode>, entries: LostEntries) -> Result<(), Failure> {
    let dir = LostDir::new(&node.config().node);
    let [list_path, backup_path] =
        [LIST, BACKUP].map(|extension| dir.path(entries.timeline, extension));
    // The list comes first, because the snapshot for the backup allows the log to be purged.
    if !list_path.exists() {
        block_in_place(|| {
            let list = LostList::build(&node.core.state, &entries)
                .context(Exit::Fault, "cannot list the lost changes")?;
            dir.write_list(&list_path, &list)
        })?;
    }
    // A node that the replaced timeline has removed may never get that timeline's root key.
    if let Err(failure) = node.core.keys.current() {
        tracing::warn!(%failure, "site.lost: cannot back up the replaced state; only the list was saved");
    } else if !backup_path.exists() {
        let (_, info, writer) = backup::prepare(&node, None, false).await?;
        block_in_place(|| dir.write(&backup_path, info.bytes, Blocks::new(writer)))?;
    }
    // With quorum durability, the record is complete only after the node has rejoined.
    let event = audit_event(&node, &entries);
    tokio::spawn(async move { events::record(&node.core.control, event).await });
    Ok(())
}

/// Links the new audit chain to the end of the replaced one.
fn audit_event(node: &RunningNode, entries: &LostEntries) -> ClusterAuditEvent {
    let head = node.core.state.read(|view| view.state.audit_head());
    ClusterAuditEvent {
        operation: "save-lost-changes",
        subject: vec![
            ("index", entries.common.to_string()),
            ("last-record", head.last.to_string()),
            ("last-hash", hex(&head.hash.0)),
        ],
        client_ip: String::new(),
        message: format!(
            "{} saved its changes after index {} before joining timeline {}",
            node.identity.name, entries.common, entries.timeline.number
        ),
        error: None,
    }
}
