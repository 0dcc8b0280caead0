//! The queries of [`crate::stage`].

use std::collections::HashSet;

use super::{Handle, State};
use crate::model::facet::Facet;
use crate::model::stage::{StageId, StagedPart};
use crate::model::tables::rows::Table;
use crate::types::id::Id;

impl State {
    /// The parts of all stages, sorted by stage and number.
    pub fn staged_parts(&self) -> impl Iterator<Item = (&(StageId, u32), &StagedPart)> {
        self.table(Table::StagedPart).staged_parts.iter()
    }

    /// The parts of one stage, sorted by number.
    pub fn parts_of(&self, stage: StageId) -> impl Iterator<Item = (u32, &StagedPart)> {
        let parts =
            self.table(Table::StagedPart).staged_parts.range((stage, 0)..=(stage, u32::MAX));
        parts.map(|((_, number), part)| (*number, part))
    }

    /// Whether a stage has any part.
    pub fn has_stage(&self, stage: StageId) -> bool {
        self.parts_of(stage).next().is_some()
    }

    /// Whether a policy has declared more than `limit` rows of one kind.
    pub(crate) fn declares_more_than(&self, policy: &Id, limit: usize) -> bool {
        let data =
            self.slot_for(Facet::Declared, policy).and_then(|slot| slot.policy_data.as_ref());
        data.is_some_and(|data| {
            data.resources.len().max(data.memberships.len()).max(data.permitted_resources.len())
                > limit
        })
    }

    /// Estimates whether removing these records would remove more than `limit` rows. It visits at most that many.
    pub(crate) fn removal_exceeds<'a>(
        &self,
        ids: impl Iterator<Item = &'a Id>,
        limit: usize,
    ) -> bool {
        self.note_tables(&Table::ROWS);
        let (mut seen, mut rows) = (HashSet::new(), 0);
        let mut pending: Vec<Handle> =
            ids.filter_map(|id| self.slots.find(id)).filter(|one| seen.insert(*one)).collect();
        while let Some(handle) = pending.pop() {
            let slot = &self.slots[handle];
            rows += 1 + slot.permissions.len() + slot.annotations.len();
            rows += self.slots.secret(handle).map_or(0, |secret| 2 * secret.versions.len());
            if let Some(role) = &slot.role_data {
                rows +=
                    role.members.len() + role.memberships.len() + role.permitted_resources.len();
            }
            if let Some(policy) = &slot.policy_data {
                rows += policy.memberships.len() + policy.permitted_resources.len();
            }
            let owned = slot.role_data.iter().map(|role| &role.owned_resources);
            for records in owned.chain(slot.policy_data.iter().map(|policy| &policy.resources)) {
                if records.len() > limit {
                    return true;
                }
                pending.extend(records.iter().filter(|record| seen.insert(*record)));
            }
            if rows + pending.len() > limit {
                return true;
            }
        }
        false
    }
}
