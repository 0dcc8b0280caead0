//! Proposes a command until its outcome is known. Requests, jobs and operators all commit through [`commit`].

mod entry;
mod staged;

use conclave_domain::model::command::Envelope;
use conclave_domain::model::outcome::Reply;
use conclave_storage::StateStore;
use tokio::time::Instant;

pub use self::entry::{CommitError, Sender};
pub use self::staged::STAGING_TIME_MAX;
use self::staged::Staging;
pub(crate) use self::staged::is_staged;
use crate::ports::{ProposeError, Proposer};

/// Returns the log index of the command and its reply. A large load, deletion or undo is staged, and can take
/// [`STAGING_TIME_MAX`] longer than the deadline allows.
pub async fn commit(
    proposer: &dyn Proposer,
    state: &StateStore,
    envelope: &Envelope,
    sender: Sender<'_>,
    deadline: Instant,
) -> Result<(u64, Reply), CommitError> {
    let needed = envelope.required_level();
    let present = state.read(|view| view.state.feature_level());
    if needed > present {
        return Err(CommitError::FeatureLevel { needed, present });
    }
    let mut is_in_doubt = false;
    let committed = if is_staged(state, envelope) {
        let staging = Staging::new(proposer, state, envelope, sender, deadline);
        Box::pin(staging.commit(&mut is_in_doubt)).await
    } else {
        entry::commit_entry(proposer, state, envelope, sender, deadline, &mut is_in_doubt).await
    };
    committed.map_err(|error| {
        // All other errors say that the command was not applied, which an earlier attempt may have been.
        let admits_effect =
            matches!(error, CommitError::Outdated { .. } | CommitError::UnreadableReply(_));
        if is_in_doubt && !admits_effect { ProposeError::OutcomeUnknown.into() } else { error }
    })
}
