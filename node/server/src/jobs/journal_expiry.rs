//! Applies the leader's `[history]` settings to the journal: empties the trash, and deletes old deltas. An undo is
//! refused after `undo_days` even before its trash is deleted.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use conclave_common::clock::SystemClock;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::command::Command;
use conclave_domain::journal_types::JournalCommand;
use conclave_domain::time::{Clock, LogIndex, Timestamp};
use conclave_storage::{StorageError, View};
use tokio::time::Instant;

use crate::cluster::propose::propose;
use crate::config::HistoryConfig;
use crate::process::cadence::next_round;
use crate::running_node::RunningNode;

/// How often the leader checks whether its settings are in effect.
const EVERY: Duration = Duration::from_secs(1);
/// How often it reads all summaries while the settings stay the same.
const SCAN_EVERY: Duration = Duration::from_mins(30);

/// Runs as long as the node.
pub async fn expire_journal(node: Arc<RunningNode>) {
    let mut last_scan: Option<(Instant, HistoryConfig)> = None;
    loop {
        next_round(EVERY).await;
        let undo_days = node.core.state.read(|view| Some(view.state.retention()?.undo_days));
        let Some(undo_days) = undo_days.filter(|_| node.core.raft.is_leader()) else { continue };
        let config = node.config().history.clone();
        let is_recent = last_scan
            .as_ref()
            .is_some_and(|(at, used)| at.elapsed() < SCAN_EVERY && *used == config);
        if is_recent && undo_days == config.undo_days {
            continue;
        }
        match expire(&node, config.clone()).await {
            Ok(()) => last_scan = Some((Instant::now(), config)),
            Err(error) => tracing::debug!(%error, "sweep.journal failed; will retry"),
        }
    }
}

async fn expire(node: &RunningNode, config: HistoryConfig) -> Result<(), Failure> {
    let (state, now) = (node.core.state.clone(), SystemClock.now());
    let due =
        tokio::task::spawn_blocking(move || state.read(|view| due_command(view, &config, now)));
    if let Some(command) =
        due.await.context(Exit::Failed, "journal")?.context(Exit::Fault, "journal")?
    {
        propose(&node.core.raft, Command::Journal(command)).await?;
    }
    Ok(())
}

fn due_command(
    view: &View<'_>,
    config: &HistoryConfig,
    now: Timestamp,
) -> Result<Option<JournalCommand>, StorageError> {
    let Some(kept) = view.state.retention() else { return Ok(None) };
    let mut entries = Vec::new();
    view.journal().summaries(kept.deltas_after, LogIndex(u64::MAX), |summary| {
        entries.push((summary.index, summary.at));
        Ok(ControlFlow::Continue(()))
    })?;
    let undo_days = config.undo_days;
    let excess = entries.get(config.entries_max).map(|(index, _)| *index);
    let deltas_through = last_expired(&entries, config.retention, now).max(excess);
    let trash_through = last_expired(&entries, Duration::from_hours(24) * undo_days, now)
        .filter(|index| *index > kept.trash_after);
    let is_due = deltas_through.is_some() || trash_through.is_some() || undo_days != kept.undo_days;
    Ok(is_due.then_some(JournalCommand::Expire { deltas_through, trash_through, undo_days }))
}

/// `entries` are newest first. Their times come from the clocks of different nodes, and one wrong time must neither
/// expire the entries before it nor keep those after it.
fn last_expired(
    entries: &[(LogIndex, Timestamp)],
    ttl: Duration,
    now: Timestamp,
) -> Option<LogIndex> {
    let past = entries.iter().rev().filter(|(_, at)| *at <= now);
    past.take_while(|(_, at)| *at < now.before(ttl)).last().map(|(index, _)| *index)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_expire_oldest_first_despite_wrong_clocks() {
        let expired = |times: [i64; 3]| {
            let entries = [2, 1, 0].map(|at: usize| (LogIndex(at as u64), Timestamp(times[at])));
            last_expired(&entries, Duration::from_millis(50), Timestamp(100)).map(|index| index.0)
        };
        assert_eq!(expired([10, 49, 50]), Some(1));
        assert_eq!(expired([60, 0, 70]), None);
        assert_eq!(expired([900, 20, 70]), Some(1));
    }
}
