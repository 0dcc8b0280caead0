//! Collects the effects of one event. Each feature adds the methods for its own events.

use crate::model::effect::{Effect, Row, RowKey};
use crate::state::State;
use crate::types::time::{LogIndex, Timestamp};

/// The input and the writes of one event. `state` is the state before it, so a write is not visible to later ones.
pub(super) struct EffectWriter<'a> {
    pub(super) state: &'a State,
    pub(super) index: LogIndex,
    pub(super) at: Timestamp,
    pub(super) effects: Vec<Effect>,
}

impl EffectWriter<'_> {
    pub(super) fn put(&mut self, row: Row) {
        self.effects.push(Effect::put(row));
    }

    pub(super) fn delete(&mut self, key: RowKey) {
        self.effects.push(Effect::Delete(key));
    }

    pub(super) fn extend(&mut self, effects: impl IntoIterator<Item = Effect>) {
        self.effects.extend(effects);
    }
}
