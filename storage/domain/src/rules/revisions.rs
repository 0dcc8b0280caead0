//! Updates the revision of an account whenever its policy changes.

use std::collections::BTreeSet;

use crate::model::effect::{Effect, Row, RowKey};
use crate::model::records::{Account, Revision};
use crate::rules::writer::EffectWriter;
use crate::state::State;
use crate::types::id::AccountName;
use crate::types::time::{LogIndex, Timestamp};

impl EffectWriter<'_> {
    /// Updates the revision of each account whose roles, resources, memberships, permissions or
    /// annotations the effects touch. The revision is the log index, so an entry with a thousand
    /// events writes the account once. It never decreases, even if a restored cluster starts a new
    /// log.
    pub(crate) fn update_revisions(&mut self) {
        let mut touched = BTreeSet::new();
        for effect in &self.effects {
            touched.extend(match effect {
                Effect::Put(row) => row.revised_accounts(),
                Effect::Delete(key) => key.revised_accounts(),
            });
        }
        let state = self.state;
        let is_gone = |name: &AccountName| {
            let last = self.effects.last();
            matches!(last, Some(Effect::Delete(RowKey::Account(gone))) if gone == name)
        };
        let moved: Vec<Row> = touched
            .into_iter()
            .flatten()
            .filter(|name| !is_gone(name))
            .filter_map(|name| state.account(name).map(|account| (name, account)))
            .filter(|(_, account)| account.revision != Revision(self.index.0))
            .map(|(name, account)| {
                let revision = Revision(self.index.0.max(account.revision.0 + 1));
                Row::Account(name.clone(), Account { revision, ..account.clone() })
            })
            .collect();
        self.extend(moved.into_iter().map(Effect::put));
    }
}

/// Appends the new revisions to writes that were planned without events.
pub(crate) fn with_revisions(
    state: &State,
    index: LogIndex,
    at: Timestamp,
    effects: Vec<Effect>,
) -> Vec<Effect> {
    let mut writer = EffectWriter { state, index, at, effects };
    writer.update_revisions();
    writer.effects
}
