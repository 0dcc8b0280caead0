//! Applies the leader's `[history]` settings to the journal: empties the trash, and deletes old deltas. An undo is
//! refused after `undo_days` even before its trash is deleted.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::{Control, Job, Next, Retention, Scope, Spec};
use conclave_domain::model::command::Command;
use conclave_domain::model::journal::JournalCommand;
use conclave_domain::types::time::LogIndex;
use conclave_storage::{StorageError, View};

use crate::config::HistoryConfig;
use crate::running_node::member::Member;
use crate::running_node::settings::{UNTIL_REPORTED, retention_config};

/// How soon the settings apply after the cluster has reached the feature level of the journal.
const UNTIL_ENABLED: Duration = Duration::from_secs(1);

pub(super) struct JournalExpiry(pub(super) Arc<dyn Member>);

impl Job for JournalExpiry {
    const SPEC: Spec = Spec::new(
        "journal-retention",
        Scope::WritingLeader,
        "Fix the cause. Until then, deleted values stay in the trash.",
    )
    .every(Duration::from_mins(30));

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let state = control.state().clone();
        if state.read(|view| view.state.retention().is_none()) {
            return Ok(Next::After(UNTIL_ENABLED));
        }
        let Some(config) = retention_config(&*self.0, control, "history")? else {
            return Ok(Next::After(UNTIL_REPORTED));
        };
        let time = control.clock().retention().await?;
        let due = control.blocking(move || {
            let due = state.read(|view| due_command(view, &config.history, &time));
            due.context(Exit::Fault, "journal")
        });
        if let Some(command) = due.await? {
            control.commit(Command::Journal(command)).await?;
        }
        Ok(Next::Idle)
    }
}

fn due_command(
    view: &View<'_>,
    config: &HistoryConfig,
    time: &Retention,
) -> Result<Option<JournalCommand>, StorageError> {
    let Some(kept) = view.state.retention() else { return Ok(None) };
    let mut newest_first = Vec::new();
    view.journal().summaries(kept.deltas_after, LogIndex(u64::MAX), |summary| {
        newest_first.push((summary.index, summary.at));
        Ok(ControlFlow::Continue(()))
    })?;
    let last_expired = |period| {
        let (cutoff, entries) = (time.cutoff(period), newest_first.iter().rev());
        let expired = entries.take_while(|(index, at)| cutoff.covers_entry(*index, *at));
        expired.last().map(|(index, _)| *index)
    };
    let undo_days = config.undo_days;
    let excess = newest_first.get(config.entries_max).map(|(index, _)| *index);
    let deltas_through = last_expired(config.retention).max(excess);
    let trash_through = last_expired(Duration::from_hours(24) * undo_days)
        .filter(|index| *index > kept.trash_after);
    let is_due = deltas_through.is_some() || trash_through.is_some() || undo_days != kept.undo_days;
    Ok(is_due.then_some(JournalCommand::Expire { deltas_through, trash_through, undo_days }))
}
