//! Compresses and indexes this member's copy of the audit chain; see [`conclave_storage::audit`].

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_storage::{StateStore, StorageError};
use metrics::gauge;
use tokio::time::sleep;

use crate::process::cadence::next_round;
use crate::process::metrics::AUDIT_UNINDEXED;
use crate::running_node::RunningNode;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_mins(1);
/// The blocks of a backlog of this many segments, as after an upgrade, are in files that the database rarely rewrites.
const BACKLOG_STEPS: usize = 32;

/// Compacts the chain as long as the node runs.
pub async fn compact_audit_chain(node: Arc<RunningNode>) {
    let state = &node.core.state;
    let mut compacted_at = None;
    loop {
        let applied = Some(state.applied_index());
        if applied != compacted_at {
            if let Err(failure) = catch_up(state).await {
                tracing::error!(error = %failure, "audit.compact failed; will retry");
                sleep(RETRY_INTERVAL).await;
                continue;
            }
            compacted_at = applied;
        }
        next_round(CHECK_INTERVAL).await;
    }
}

async fn catch_up(state: &StateStore) -> Result<(), Failure> {
    let mut steps = 0;
    while run_blocking(state, step).await? {
        steps += 1;
    }
    if steps >= BACKLOG_STEPS {
        run_blocking(state, StateStore::release_audit_blocks).await?;
    }
    Ok(())
}

fn step(state: &StateStore) -> Result<bool, StorageError> {
    let unindexed = state.read(|view| view.audit_chain().tail())?.count();
    gauge!(AUDIT_UNINDEXED).set(u32::try_from(unindexed).unwrap_or(u32::MAX));
    state.compact_audit_chain()
}

async fn run_blocking<T: Send + 'static>(
    state: &StateStore,
    work: fn(&StateStore) -> Result<T, StorageError>,
) -> Result<T, Failure> {
    const ACTION: &str = "cannot compact the audit chain";
    let state = state.clone();
    let result = tokio::task::spawn_blocking(move || work(&state)).await;
    result.context(Exit::Failed, ACTION)?.context(Exit::Fault, ACTION)
}
