//! Says what a change of settings would delete.

use std::ops::ControlFlow;
use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::types::time::LogIndex;

use crate::audit::expiry;
use crate::backup_store::count_expired;
use crate::config::{Config, settings};
use crate::running_node::RunningNode;

/// A store that hangs must not prevent the change.
const COUNT_DEADLINE: Duration = Duration::from_secs(10);

/// One sentence for each limit that keeps less in `new`.
pub(super) async fn describe(node: &RunningNode, old: &Config, new: &Config) -> Vec<String> {
    let mut sentences = Vec::new();
    for setting in settings().filter(|setting| setting.limits_deletion()) {
        let (key, value) = (setting.key, new.value_of(setting.key));
        // An ignored value has suspended the deletion.
        let has_resumed = old.ignored_keys().contains(&key) && setting.retention(value) < u64::MAX;
        if has_resumed || setting.retention(value) < setting.retention(old.value_of(key)) {
            let effect = match tokio::time::timeout(COUNT_DEADLINE, effect(node, key, new)).await {
                Ok(Ok(effect)) => effect,
                Ok(Err(failure)) => {
                    format!("more is deleted, but it cannot be counted ({failure})")
                }
                Err(_) => "more is deleted, but it could not be counted in time".to_owned(),
            };
            sentences.push(format!("With {key} = {}, {effect}.", setting.show(value)));
        }
    }
    sentences
}

async fn effect(node: &RunningNode, key: &str, new: &Config) -> Result<String, Failure> {
    let (control, state) = (&node.core.control, node.core.state.clone());
    let history = new.history.clone();
    Ok(match (key, new.audit.retention, &new.backup) {
        ("audit.retention_days", Some(period), _) => {
            let cutoff = control.clock().retention().await?.cutoff(period);
            let count = control
                .blocking(move || state.read(|view| expiry::estimate(view.audit_chain(), cutoff)))
                .await?;
            let fate = if new.audit.archive { "archived and deleted" } else { "deleted" };
            format!(
                "about {count} audit records are {fate} now, and the others as they reach that age"
            )
        }
        ("audit.archive", ..) => "expired audit records are deleted without an archive".to_owned(),
        ("history.retention_days" | "history.entries_max", ..) => {
            let cutoff = control.clock().retention().await?.cutoff(history.retention);
            let count = control.blocking(move || {
                let before = state.oldest_history_to_keep(cutoff, history.entries_max);
                before
                    .and_then(|before| state.count_history_before(before.unwrap_or(0)))
                    .context(Exit::Fault, "history")
            });
            format!(
                "{} history entries are deleted now, and their changes cannot be undone",
                count.await?
            )
        }
        ("history.undo_days", ..) => {
            let cutoff = control
                .clock()
                .retention()
                .await?
                .cutoff(Duration::from_hours(24) * history.undo_days);
            let count = control.blocking(move || {
                state.read(|view| {
                    let (Some(kept), mut count) = (view.state.retention(), 0) else { return Ok(0) };
                    let visited =
                        view.journal().summaries(kept.trash_after, LogIndex(u64::MAX), |entry| {
                            if entry.is_reversible && cutoff.covers_entry(entry.index, entry.at) {
                                count += entry.trashed_secrets;
                            }
                            Ok(ControlFlow::Continue(()))
                        });
                    visited.map(|()| count).context(Exit::Fault, "journal")
                })
            });
            format!(
                "older changes cannot be undone, and the values of {} secrets are deleted from the trash now",
                count.await?
            )
        }
        ("backup.keep" | "backup.keep_days", _, Some(backup)) => {
            let count = count_expired(node, backup.clone()).await?;
            format!(
                "at least {count} backups are deleted from the store of {} after the next backup",
                new.node.name
            )
        }
        ("backup.keep" | "backup.keep_days", ..) => {
            "the members that have a backup store delete more backups".to_owned()
        }
        ("cluster.remove_dead_after_s" | "cluster.voters_min", ..) => {
            "the leader removes unreachable members that it would have kept".to_owned()
        }
        _ => "more is deleted".to_owned(),
    })
}
