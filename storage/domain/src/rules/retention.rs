//! Sets the time by which data is deleted, and deletes old history.

use crate::model::effect::Row;
use crate::model::outcome::{Outcome, Rejection, reason};
use crate::model::retention_time::{RetentionTime, RetentionTimeCommand};
use crate::rules::context::{Decision, DecisionContext};
use crate::rules::writer::EffectWriter;

impl DecisionContext<'_> {
    /// It has no event, because it would fill the history of an idle cluster.
    pub(crate) fn set_retention_time(&self) -> Decision {
        self.require_node("set the retention time")?;
        Ok((Vec::new(), Outcome::Done))
    }

    /// Only validates the command. History is not part of the state; storage deletes it afterwards.
    pub(crate) fn forget_history(&self, before: u64) -> Decision {
        self.require_node("forget history")?;
        if before > self.index.0 {
            let reason = reason::entry_in_future(before, self.index.0);
            return Err(Rejection::Invalid(reason));
        }
        Ok((Vec::new(), Outcome::Done))
    }
}

impl EffectWriter<'_> {
    pub(crate) fn retention_time_set(&mut self, command: &RetentionTimeCommand) {
        let row = RetentionTime::after(self.state.retention_time().map(AsRef::as_ref), command);
        self.put(Row::RetentionTime(Box::new(row)));
    }
}
