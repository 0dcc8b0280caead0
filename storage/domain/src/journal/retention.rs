//! Keeps the [`Retention`] row up to date.
#![expect(clippy::wildcard_enum_match_arm, reason = "the journal ignores most events")]

use crate::model::command::{Command, Envelope};
use crate::model::event::Event;
use crate::model::feature_level;
use crate::model::journal::{JournalEvent, Retention, UNDO_DAYS_DEFAULT};
use crate::model::kv::{KvEvent, VersionAction};
use crate::state::State;
use crate::types::time::LogIndex;

/// `None` if the row does not change.
pub(crate) fn next_retention(
    state: &State,
    index: LogIndex,
    envelope: &Envelope,
    events: &[Event],
) -> Option<Retention> {
    let Some(current) = state.retention() else {
        return (state.feature_level() >= feature_level::JOURNAL).then(|| Retention {
            history_after: index,
            deltas_after: index,
            deltas_since: envelope.at,
            trash_after: index,
            undo_days: UNDO_DAYS_DEFAULT,
            ..Retention::default()
        });
    };
    if let Command::ForgetHistory { before } = envelope.body {
        let history_after = current.history_after.max(LogIndex(before.saturating_sub(1)));
        return Some(Retention { history_after, ..current.clone() });
    }
    Some(match events.first()? {
        event if event.starts_timeline() => Retention { timeline_start: index, ..current.clone() },
        Event::Journal(JournalEvent::Undone(..)) => {
            Retention { last_undo: index, ..current.clone() }
        }
        Event::Journal(_) | Event::Kv(KvEvent::VersionsChanged(_, VersionAction::Destroy, _)) => {
            Retention { last_destroy: index, ..current.clone() }
        }
        Event::AccountDeleted { account } => {
            let mut next = current.clone();
            next.deleted_accounts.insert(account.clone(), index);
            next
        }
        _ => return None,
    })
}
