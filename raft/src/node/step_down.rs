//! Ends this node's leadership or candidacy. The engine has no call for that, so it is made to vote for nobody.

use openraft::errors::{Fatal, RaftError};
use openraft::raft::VoteResponse;

use super::RaftNode;
use crate::adapter::convert;
use crate::engine::types::{EngineLogId, TypeConfig};
use crate::wire::latest::{LogId, Vote, VoteRequest};
use crate::wire::node_info::NOBODY;

impl RaftNode {
    /// Returns the end of the log.
    pub(crate) async fn step_down(&self) -> Result<Option<EngineLogId>, RaftError<TypeConfig>> {
        loop {
            let response = self.vote_for_nobody(0, true).await?;
            if response.vote_granted {
                return Ok(response.last_log_id);
            }
        }
    }

    /// Moves to a later term. Unless it is a `transfer` to the next one, this is refused while a leader has its lease.
    pub(crate) async fn vote_for_nobody(
        &self,
        term_min: u64,
        transfer: bool,
    ) -> Result<VoteResponse<TypeConfig>, RaftError<TypeConfig>> {
        let vote = Vote { committed: false, ..self.next_vote(term_min).await? };
        let last = Some(LogId { term: u64::MAX, index: 0 });
        self.vote(VoteRequest { vote, last, transfer }).await
    }

    /// The vote of an imaginary leader that outranks every earlier one.
    pub(crate) async fn next_vote(&self, term_min: u64) -> Result<Vote, Fatal<TypeConfig>> {
        let term = self.engine.with_raft_state(|state| convert::term(state.vote_ref())).await?;
        Ok(Vote { term: term_min.max(term + 1), node: NOBODY, committed: true })
    }
}
