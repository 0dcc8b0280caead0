//! Deletes the history that is older or longer than the `[history]` settings allow.

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_domain::model::command::Command;
use conclave_domain::model::feature_level;

use crate::config::HistoryConfig;
use crate::running_node::member::Member;
use crate::running_node::settings::{UNTIL_REPORTED, retention_config};

pub(super) struct HistoryRetention(pub(super) Arc<dyn Member>);

impl Job for HistoryRetention {
    // A round takes a second for a million entries.
    const SPEC: Spec = Spec::new(
        "history-retention",
        Scope::WritingLeader,
        "Fix the cause. Until then, the history grows.",
    )
    .every(Duration::from_mins(30));

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let state = control.state().clone();
        if state.read(|view| view.state.feature_level()) < feature_level::HISTORY_RETENTION {
            return Ok(Next::Idle);
        }
        let Some(config) = retention_config(&*self.0, control, "history")? else {
            return Ok(Next::After(UNTIL_REPORTED));
        };
        let HistoryConfig { retention, entries_max, .. } = config.history;
        let cutoff = control.clock().retention().await?.cutoff(retention);
        let oldest = control.blocking(move || {
            state.oldest_history_to_keep(cutoff, entries_max).context(Exit::Fault, "history")
        });
        if let Some(before) = oldest.await? {
            control.commit(Command::ForgetHistory { before }).await?;
            tracing::info!(before, "history.forgotten");
        }
        Ok(Next::Idle)
    }
}
