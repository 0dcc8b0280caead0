//! Keeps the committed log, which the members purge, and the replies that clients have received.
//!
//! It covers only the first timeline, because the log of a promoted site begins with a snapshot.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use conclave_domain::model::command::Envelope;
use conclave_raft::{CommittedCommand, RaftHandle};
use conclave_storage::{LogRecord, LogStore, StateStore};

/// Longer than any simulation.
const IDLE_MAX: Duration = Duration::from_hours(24);

#[derive(Default)]
pub(super) struct Recording {
    /// From the first entry on, without gaps.
    pub(super) entries: RefCell<Vec<LogRecord>>,
    pub(super) replies: RefCell<Vec<(Envelope, CommittedCommand)>>,
}

impl Recording {
    pub(super) fn covers(member: &RaftHandle) -> bool {
        member.timeline_report().timeline.id.number == 0
    }

    /// Copies each entry that this process is the first to apply.
    pub(super) async fn follow(self: Rc<Self>, raft: RaftHandle, log: LogStore, state: StateStore) {
        loop {
            self.catch_up(&raft, &log, &state);
            if raft.wait_applied(raft.applied_index() + 1, IDLE_MAX).await.is_err() {
                return;
            }
        }
    }

    pub(super) fn catch_up(&self, raft: &RaftHandle, log: &LogStore, state: &StateStore) {
        let mut entries = self.entries.borrow_mut();
        let next = entries.len() as u64 + 1;
        // A log that does not lead to the applied entry is about to be replaced by a snapshot.
        if let Some(applied) = state.applied().filter(|mark| mark.index >= next)
            && Self::covers(raft)
            && let Ok(records) = log.read(next..applied.index + 1, usize::MAX)
            && records.first().is_some_and(|first| first.index == next)
            && records.last().is_some_and(|last| last.log_id == applied.log_id)
        {
            entries.extend(records);
        }
    }
}
