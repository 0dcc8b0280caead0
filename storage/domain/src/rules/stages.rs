//! Decides the commands that add and discard the parts of a staged change.

use super::context::{Decision, DecisionContext};
use crate::model::outcome::{Outcome, Rejection, reason};
use crate::model::stage::StageCommand;

/// Most bytes of all parts together. Every member keeps them in memory.
pub const STAGED_BYTES_MAX: usize = 256 << 20;

impl DecisionContext<'_> {
    /// Permissions are checked by the commit, which only [`crate::stage`] can execute.
    pub(super) fn change_stage(&self, command: &StageCommand) -> Decision {
        match command {
            StageCommand::Add(_, _, part) => {
                let staged = self.state.staged_parts().map(|(_, staged)| staged.part.0.len());
                if staged.sum::<usize>() + part.0.len() > STAGED_BYTES_MAX {
                    return Err(Rejection::Invalid(reason::stages_full(STAGED_BYTES_MAX >> 20)));
                }
            }
            StageCommand::Commit(_) => return Err(Rejection::Invalid(reason::no_journal())),
            StageCommand::Discard(_) => {}
        }
        Ok((Vec::new(), Outcome::Done))
    }
}
