//! Lets callers that are in no hurry share one append.

use crate::node::waiting::{PendingProposal, WaitingList};

/// Proposals that the leader holds back until [`crate::RaftHandle::release_group`] is called.
#[derive(Default)]
pub struct ProposalGroup(pub(crate) WaitingList<PendingProposal>);

impl ProposalGroup {
    /// Waits until the group holds a proposal. Only one task may wait.
    pub async fn wait(&self) {
        self.0.wait_for(1).await;
    }
}
