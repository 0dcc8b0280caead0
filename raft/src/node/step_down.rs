//! Ends this node's leadership or candidacy. The engine has no call for that, so it is made to vote for nobody.

use openraft::errors::{Fatal, RaftError};

use super::RaftNode;
use crate::adapter::convert;
use crate::engine::types::{EngineLogId, TypeConfig};
use crate::wire::latest::{LogId, Vote, VoteRequest};
use crate::wire::node_info::NOBODY;

impl RaftNode {
    /// Returns the end of the log.
    pub(crate) async fn step_down(&self) -> Result<Option<EngineLogId>, RaftError<TypeConfig>> {
        loop {
            let vote = Vote { committed: false, ..self.next_vote(0).await? };
            let last = Some(LogId { term: u64::MAX, index: 0 });
            let ballot = VoteRequest { vote, last, transfer: true };
            let response = self.vote(ballot).await?;
            if response.vote_granted {
                return Ok(response.last_log_id);
            }
        }
    }

    /// The vote of an imaginary leader that outranks every earlier one.
    pub(crate) async fn next_vote(&self, term_min: u64) -> Result<Vote, Fatal<TypeConfig>> {
        let term = self.engine.with_raft_state(|state| convert::term(state.vote_ref())).await?;
        Ok(Vote { term: term_min.max(term + 1), node: NOBODY, committed: true })
    }
}
