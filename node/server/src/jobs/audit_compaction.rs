//! Compresses, indexes and seals this member's copy of the audit chain; see [`conclave_storage::audit`].

use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_storage::{StateStore, StorageError};
use metrics::gauge;

use crate::process::metrics::AUDIT_UNINDEXED;

const ACTION: &str = "cannot compact the audit chain";
/// The rows of a backlog of this many steps, as after an upgrade, are in files that the database rarely rewrites.
const BACKLOG_STEPS: usize = 64;
/// Limits the records that are on disk twice to about half a GiB.
const UNRELEASED_STEPS_MAX: usize = 1024;
const SNAPSHOT_DEADLINE: Duration = Duration::from_mins(10);

#[derive(Default)]
pub(super) struct AuditCompaction {
    /// The entry at which nothing was left to do.
    compacted_at: Option<u64>,
    /// The steps since then, or since their rows were released.
    steps: usize,
}

impl Job for AuditCompaction {
    const SPEC: Spec = Spec::new(
        "audit-compaction",
        Scope::Member,
        "Check the member's disk and log. Until then, its audit trail needs more space, and \
         searches are slower.",
    )
    .every(Duration::from_secs(1))
    .retry(Duration::from_mins(1), Duration::from_mins(1))
    .logs_as("audit.compact failed");

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let applied = Some(control.state().applied_index());
        if applied == self.compacted_at {
            return Ok(Next::Idle);
        }
        let state = control.state().clone();
        let is_full = control.raft().is_disk_full();
        let step = move || step(&state, is_full).context(Exit::Fault, ACTION);
        let was_due = control.blocking(step).await?;
        self.steps += usize::from(was_due);
        if self.steps >= if was_due { UNRELEASED_STEPS_MAX } else { BACKLOG_STEPS } {
            let state = control.state().clone();
            control
                .blocking(move || state.release_audit_rows().context(Exit::Fault, ACTION))
                .await?;
            // The previous one has links to the old files.
            control
                .raft()
                .create_snapshot(SNAPSHOT_DEADLINE)
                .await
                .context(Exit::Failed, ACTION)?;
            self.steps = 0;
        }
        if was_due {
            return Ok(Next::After(Duration::ZERO));
        }
        *self = Self { compacted_at: applied.filter(|_| !is_full), steps: 0 };
        Ok(Next::Idle)
    }
}

fn step(state: &StateStore, is_disk_full: bool) -> Result<bool, StorageError> {
    let unindexed = state.read(|view| view.audit_chain().tail())?.count();
    gauge!(AUDIT_UNINDEXED).set(u32::try_from(unindexed).unwrap_or(u32::MAX));
    let was_due = !is_disk_full && state.compact_audit_chain()?;
    if !was_due {
        state.remove_unused_segments()?;
    }
    Ok(was_due)
}
