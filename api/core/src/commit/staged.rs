//! Proposes a large change in parts, has the members prepare it, and commits it. See [`conclave_domain::stage`].

use std::ops::ControlFlow;
use std::time::Duration;

use conclave_domain::journal::Origin;
use conclave_domain::model::command::{self, Command, Envelope};
use conclave_domain::model::feature_level;
use conclave_domain::model::journal::JournalCommand;
use conclave_domain::model::outcome::{self, Rejection, Reply, reason};
use conclave_domain::model::records::RequestId;
use conclave_domain::model::site::Promotion;
use conclave_domain::model::stage::{StageCommand, StageId};
use conclave_domain::stage::{self, PART_BYTES, Stage};
use conclave_domain::types::time::LogIndex;
use conclave_storage::{Readiness, StateStore, View};
use tokio::time::{Instant, timeout_at};

use super::entry::{CommitError, Sender, commit_entry};
use crate::blocking::off_runtime;
use crate::ports::{ProposeError, Proposer};
use crate::timeline::promotion;

/// The longest time for adding the parts of a change and preparing it.
pub const STAGING_TIME_MAX: Duration = conclave_raft::PREPARE_TIME_MAX;
/// A change within both limits delays other entries by less than 20 ms.
const SMALL_ROWS_MAX: usize = 2_000;
const SMALL_BYTES_MAX: usize = 1 << 20;
/// An undo searches the rows of later deletions, which is so many times faster than writing them.
const SEARCH_FACTOR: usize = 20;
/// It also reads the summary of every later change. This many take as long as a small change.
const SMALL_SUMMARIES_MAX: usize = 10_000;
/// A new leader discards all stages, and the change is then staged again.
const ATTEMPTS_MAX: usize = 3;
/// The time for each entry, even if planning has used up that of the request.
const ENTRY_TIME_MIN: Duration = Duration::from_secs(10);
const DISCARD_TIME_MAX: Duration = Duration::from_secs(2);

/// Whether a command is large enough to be staged, and all members support that.
pub(crate) fn is_staged(state: &StateStore, envelope: &Envelope) -> bool {
    let (_, command) = envelope.unwrapped();
    command.can_be_staged()
        && state.read(|view| view.state.feature_level()) >= feature_level::STAGED_CHANGES
        && (state.read(|view| has_many_rows(view, command))
            || command::codec::encode(envelope).len() > SMALL_BYTES_MAX)
}

fn has_many_rows(view: &View<'_>, command: &Command) -> bool {
    let Command::Journal(JournalCommand::Undo(entry)) = command else {
        return stage::writes_more_than(view.state, command, SMALL_ROWS_MAX);
    };
    let (before, mut rows, mut summaries, mut is_large) =
        (LogIndex(entry.0.saturating_sub(1)), 0, 0, false);
    // The undo itself reports a journal that cannot be read.
    let _unreadable = view.journal().summaries(before, view.applied, |summary| {
        let size = summary.added + summary.changed + summary.removed + 2 * summary.trashed_secrets;
        if summary.index == *entry {
            rows += size;
        } else if summary.removed > 0 || matches!(summary.origin, Origin::Undo(_)) {
            rows += size / SEARCH_FACTOR;
        }
        summaries += 1;
        is_large = rows > SMALL_ROWS_MAX || summaries > SMALL_SUMMARIES_MAX;
        Ok(if is_large { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    });
    is_large
}

/// One change on its way through the log.
pub(super) struct Staging<'a> {
    proposer: &'a dyn Proposer,
    state: &'a StateStore,
    envelope: &'a Envelope,
    sender: Sender<'a>,
    entry_time: Duration,
    ends_at: Instant,
    planned_in: Option<Promotion>,
}

impl<'a> Staging<'a> {
    pub(super) fn new(
        proposer: &'a dyn Proposer,
        state: &'a StateStore,
        envelope: &'a Envelope,
        sender: Sender<'a>,
        deadline: Instant,
    ) -> Self {
        let now = Instant::now();
        let entry_time = deadline.saturating_duration_since(now).max(ENTRY_TIME_MIN);
        let (ends_at, planned_in) =
            (now + STAGING_TIME_MAX, state.read(|view| promotion(view.state)));
        Self { proposer, state, envelope, sender, entry_time, ends_at, planned_in }
    }

    /// `is_in_doubt` says whether a commit may be on its way.
    pub(super) async fn commit(&self, is_in_doubt: &mut bool) -> Result<(u64, Reply), CommitError> {
        for _ in 0..ATTEMPTS_MAX {
            let at = self.sender.time_of(self.envelope);
            let stage = off_runtime(|| stage::split(self.envelope, at, PART_BYTES))?;
            let id = stage.id;
            let last = match self.add_parts(stage).await {
                Ok(last) => last,
                Err(error) => return Err(self.give_up(id, error).await),
            };
            if let Some(committed) = self.prepare_and_commit(id, last, is_in_doubt).await? {
                return Ok(committed);
            }
        }
        Err(CommitError::Interrupted(reason::stage_lost().into()))
    }

    /// Returns the index of the last part.
    async fn add_parts(&self, Stage { id, parts }: Stage) -> Result<u64, CommitError> {
        let mut last = 0;
        for (number, part) in (0..).zip(parts) {
            if Instant::now() >= self.ends_at {
                return Err(too_slow());
            }
            let add = self.envelope.with_body(Command::Stage(StageCommand::Add(id, number, part)));
            match self.propose(&add, &mut false).await? {
                (_, Err(Rejection::Invalid(why))) if why.is("stages_full") => {
                    return Err(CommitError::Interrupted(why.into()));
                }
                (index, _) => last = index,
            }
        }
        Ok(last)
    }

    /// Returns `None` if the change must be staged again.
    async fn prepare_and_commit(
        &self,
        id: StageId,
        last: u64,
        is_in_doubt: &mut bool,
    ) -> Result<Option<(u64, Reply)>, CommitError> {
        loop {
            match self.prepare(id, last, *is_in_doubt).await {
                // While a commit may be on its way, only the log can reject the change.
                Ok(Some(Readiness::Rejected(reply))) if !*is_in_doubt => {
                    self.discard(id).await;
                    let reply = outcome::codec::decode(&reply)
                        .map_err(|error| CommitError::UnreadableReply(error.to_string()))?;
                    return Ok(Some((last, reply)));
                }
                // A stage is also lost if the request has been executed, and then the commit returns its reply.
                Ok(Some(_)) => {}
                Ok(None) => {
                    self.discard(id).await;
                    return Ok(None);
                }
                Err(error) => return Err(self.give_up(id, error).await),
            }
            match self.propose(&self.commit_of(id), is_in_doubt).await {
                Err(CommitError::Propose(ProposeError::Deferred)) => {}
                Ok((_, Err(Rejection::Invalid(why)))) if why == reason::stage_lost() => {
                    return Ok(None);
                }
                committed => return committed.map(Some),
            }
        }
    }

    /// Returns `None` if the leader has changed.
    async fn prepare(
        &self,
        id: StageId,
        last: u64,
        is_in_doubt: bool,
    ) -> Result<Option<Readiness>, CommitError> {
        if Instant::now() >= self.ends_at {
            return Err(too_slow());
        }
        let readiness = timeout_at(self.ends_at, self.proposer.prepare_stage(id, last)).await;
        // The command may rely on a credential or an encryption key that the new timeline does not have.
        if self.state.read(|view| promotion(view.state)) != self.planned_in {
            return Err(ProposeError::OutcomeUnknown.into());
        }
        if !is_in_doubt {
            self.sender.check_present()?;
        }
        readiness.map_err(|_elapsed| too_slow())
    }

    async fn give_up(&self, id: StageId, error: CommitError) -> CommitError {
        self.discard(id).await;
        if error == ProposeError::OutcomeUnknown.into() {
            return CommitError::Interrupted(reason::stage_lost().into());
        }
        error
    }

    /// The audit records of a job are chained at the commit.
    fn commit_of(&self, stage: StageId) -> Envelope {
        let mut body = Command::Stage(StageCommand::Commit(stage));
        if let Command::WithAudit { node, records, .. } = &self.envelope.body {
            let (node, records) = (*node, records.clone());
            body = Command::WithAudit { node, records, command: Box::new(body) };
        }
        self.envelope.with_body(body)
    }

    /// If this fails, the leader discards the stage later.
    async fn discard(&self, stage: StageId) {
        let discard = self.envelope.with_body(Command::Stage(StageCommand::Discard(stage)));
        let discard = Envelope { request_id: RequestId(stage.0), ..discard };
        let deadline = Instant::now() + DISCARD_TIME_MAX;
        commit_entry(self.proposer, self.state, &discard, Sender::Node, deadline, &mut false)
            .await
            .ok();
    }

    async fn propose(
        &self,
        envelope: &Envelope,
        is_in_doubt: &mut bool,
    ) -> Result<(u64, Reply), CommitError> {
        let deadline = Instant::now() + self.entry_time;
        commit_entry(self.proposer, self.state, envelope, self.sender, deadline, is_in_doubt).await
    }
}

fn too_slow() -> CommitError {
    CommitError::Interrupted(format!(
        "the cluster could not prepare the change within {} seconds, so it has no effect; \
         try again, or split it into several smaller changes",
        STAGING_TIME_MAX.as_secs()
    ))
}
