//! Adds and discards the parts of a staged change.

use super::context::{Decision, DecisionContext};
use crate::model::effect::{Effect, Row, RowKey};
use crate::model::outcome::{Outcome, Rejection, reason};
use crate::model::stage::{StageCommand, StageId, StagedPart};
use crate::rules::writer::EffectWriter;
use crate::state::State;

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

impl EffectWriter<'_> {
    pub(crate) fn stage_changed(&mut self, command: &StageCommand) {
        match command {
            StageCommand::Add(stage_id, number, part) => {
                if self.state.parts_of(*stage_id).all(|(other, _)| other != *number) {
                    let part = StagedPart { index: self.index, part: part.clone() };
                    self.put(Row::StagedPart(*stage_id, *number, part));
                }
            }
            StageCommand::Discard(stage_id) => self.extend(discard_effects(self.state, *stage_id)),
            StageCommand::Commit(_) => {}
        }
    }
}

/// The writes that remove the parts of a stage.
pub(crate) fn discard_effects(state: &State, stage_id: StageId) -> Vec<Effect> {
    let keys = state.parts_of(stage_id).map(|(number, _)| RowKey::StagedPart(stage_id, number));
    keys.map(Effect::Delete).collect()
}
