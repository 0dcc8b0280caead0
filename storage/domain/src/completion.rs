//! Completes the removals of a plan, so that nobody can hold up a deletion by changing the contents of what is deleted.
//!
//! A plan lists every row that it expects to remove, but only those that the request names are binding. The others
//! are a forecast, which is corrected here to what depends on the named rows at the plan's place in the log.
#![expect(clippy::wildcard_enum_match_arm, reason = "each match selects the removals")]

use std::collections::BTreeSet;

use crate::access::folder;
use crate::journal::rows::declaring_policy;
use crate::model::command::{Command, LoadMode};
use crate::model::effect::{Effect, RowKey};
use crate::model::event::Event;
use crate::model::facet::Facet;
use crate::model::precondition::{PlanReads, Precondition, Query, Removals};
use crate::model::removal::{removal_event, removed_row};
use crate::rules::{evolve, kv};
use crate::state::{KV_ANNOTATION, State};
use crate::types::id::{Id, ResourceId};
use crate::types::time::{LogIndex, Timestamp};

/// The records below the path of a policy. The keys of a mount above it are not a part of its branch.
pub fn branch_contents(state: &State, policy: &ResourceId) -> Vec<ResourceId> {
    let prefix = format!("{}/", policy.identifier());
    let is_above = |mount: ResourceId| mount.identifier().len() < policy.identifier().len();
    let below = state.resources_with_prefix(policy.account(), &prefix).map(|(id, _)| id);
    below.filter(|id| !kv::heir(state, id).is_some_and(is_above)).cloned().collect()
}

/// A plan whose removals must be completed.
pub(crate) struct Completion<'a> {
    reads: &'a PlanReads,
    removals: &'a Removals,
    /// The policy of a load.
    target: Option<&'a ResourceId>,
    is_replacement: bool,
}

impl<'a> Completion<'a> {
    pub(crate) fn of(command: &'a Command) -> Option<Self> {
        let Precondition::Reads(reads) = command.precondition()? else { return None };
        let (target, is_replacement) = match command {
            Command::LoadPolicy { policy, mode, .. } => (Some(policy), *mode == LoadMode::Replace),
            _ => (None, false),
        };
        Some(Self { reads, removals: reads.removals.as_ref()?, target, is_replacement })
    }

    /// The records that the plan removes without naming them, apart from their contents. `None` if there are clearly
    /// more than `limit` rows.
    pub(crate) fn unnamed_records(&self, state: &State, limit: usize) -> Option<Vec<Id>> {
        let mut records = Vec::new();
        if let Some(policy) = self.replaced() {
            // It has a query for each row that it keeps.
            if state.declares_more_than(policy, limit + self.reads.queries.len()) {
                return None;
            }
            records = state.declared_by(policy).resources;
            records.retain(|id| !self.reads.names(&RowKey::Resource(id.clone())));
        }
        if let Some(branch) = &self.removals.branch {
            let prefix = format!("{}/", branch.identifier());
            let below = state.resources_with_prefix(branch.account(), &prefix);
            records.extend(below.take(limit + 1).map(|(id, _)| id.clone()));
        }
        (records.len() <= limit).then_some(records)
    }

    fn replaced(&self) -> Option<&'a ResourceId> {
        self.target.filter(|_| self.is_replacement)
    }

    /// Applies the planned events, and returns those that describe the result.
    pub(crate) fn write(
        &self,
        state: &mut State,
        entry: (LogIndex, Timestamp),
        mut planned: Vec<Event>,
        effects: &mut Vec<Effect>,
    ) -> Vec<Event> {
        let before = state.clone();
        let mut writer = Writer { state, entry, effects, removed: BTreeSet::new() };
        let version = planned.pop_if(|event| matches!(event, Event::PolicyLoaded { .. }));

        // A replacement has read each row that its text declares, and has listed the others that it has read.
        let is_unread = |row: &RowKey| !self.reads.names(row);
        let declared = self.replaced().map_or_default(|policy| before.declared_by(policy));
        writer.remove(declared.resources.into_iter().rev().map(RowKey::Resource).filter(is_unread));
        let grants =
            declared.memberships.into_iter().filter(|key| !key.ownership).map(RowKey::Membership);
        let permits = declared.permissions.into_iter().map(RowKey::Permission);
        let annotations =
            declared.annotations.into_iter().map(|(id, name)| RowKey::Annotation(id, name));
        // It does not list those that it expects to go with a record, but that record may have been saved meanwhile.
        let listed: BTreeSet<_> = planned.iter().filter_map(removed_row).collect();
        let is_mount =
            |row: &RowKey| matches!(row, RowKey::Annotation(_, name) if name == KV_ANNOTATION);
        let (implied, others): (Vec<_>, Vec<_>) = grants
            .chain(permits)
            .chain(annotations)
            .partition(|row| is_implied(row, &listed) && !is_mount(row));
        writer.remove(implied);
        for event in &planned {
            match removed_row(event) {
                Some(row) if self.is_binding(writer.state, &row) => writer.remove([row]),
                Some(_) => {}
                None => writer.write(event),
            }
        }
        writer.remove(others.into_iter().filter(is_unread));

        if let Some(branch) = &self.removals.branch {
            writer.remove(branch_contents(&before, branch).into_iter().map(RowKey::Resource));
        }
        let ending = writer.removed.iter().flat_map(|row| match row {
            RowKey::Resource(id) => {
                folder::permits_ending_with(&before, id, |one| has_record(&writer.removed, one))
            }
            _ => Vec::new(),
        });
        let ending: Vec<_> =
            ending.filter(|key| !self.removals.kept_permits.contains(key)).collect();
        writer.remove(ending.into_iter().map(RowKey::Permission));

        writer.correct(&mut planned, &listed);
        planned.extend(version.inspect(|version| writer.write(version)));
        planned
    }

    /// Apart from the records that it deletes by name, a load directly removes only rows of its own policy.
    fn is_binding(&self, state: &State, row: &RowKey) -> bool {
        match row {
            RowKey::Resource(id) if self.removals.records.contains(id) => true,
            RowKey::Resource(_) if !self.is_replacement => false,
            _ => {
                self.reads.names(row)
                    && state.row(row).as_ref().and_then(declaring_policy) == self.target
            }
        }
    }
}

impl PlanReads {
    /// Whether a query names this row or one of its facets.
    fn names(&self, row: &RowKey) -> bool {
        let has = |query| self.queries.binary_search(&query).is_ok();
        let has_facet = |(facet, id): (Facet, &Id)| {
            let is_before = |query: &Query| matches!(query, Query::Facets(one, _) if one < id);
            let found = self.queries.get(self.queries.partition_point(is_before));
            matches!(found, Some(Query::Facets(one, facets)) if one == id && facets.contains(facet))
        };
        matches!(row, RowKey::Membership(key) if has(Query::Membership(key.clone())))
            || matches!(row, RowKey::Permission(key) if has(Query::Permission(key.clone())))
            || row.facets().into_iter().flatten().any(has_facet)
    }
}

struct Writer<'a> {
    state: &'a mut State,
    entry: (LogIndex, Timestamp),
    effects: &'a mut Vec<Effect>,
    removed: BTreeSet<RowKey>,
}

impl Writer<'_> {
    fn write(&mut self, event: &Event) {
        let writes = evolve(self.state, self.entry.0, self.entry.1, event);
        self.state.apply_all(writes, self.effects);
    }

    fn remove(&mut self, rows: impl IntoIterator<Item = RowKey>) {
        for row in rows {
            let Some(event) = self.state.row(&row).and_then(|_| removal_event(&row)) else {
                continue;
            };
            let first = self.effects.len();
            self.write(&event);
            let mut annotations = Vec::new();
            for effect in &self.effects[first..] {
                let Effect::Delete(key) = effect else { continue };
                self.removed.insert(key.clone());
                // The removal of an annotation has consequences for a record that stays.
                if *key != row
                    && matches!(key, RowKey::Annotation(id, _) if self.state.resource(id).is_some())
                {
                    annotations.extend(removal_event(key));
                }
            }
            for event in &annotations {
                self.write(event);
            }
        }
    }

    /// Drops the removals that have not happened, and adds those that were not foreseen.
    fn correct(&self, events: &mut Vec<Event>, listed: &BTreeSet<RowKey>) {
        events.retain(|event| removed_row(event).is_none_or(|row| self.removed.contains(&row)));
        for row in self.removed.difference(listed).filter(|row| !is_implied(row, &self.removed)) {
            events.extend(removal_event(row));
            if let RowKey::Resource(id) = row
                && id.kind().is_role()
            {
                events.push(Event::RoleRemoved { role: id.clone() });
            }
        }
    }
}

fn has_record(rows: &BTreeSet<RowKey>, id: &Id) -> bool {
    rows.contains(&RowKey::Resource(id.clone()))
}

/// Whether a row is a part of one of the removed records.
fn is_implied(row: &RowKey, removed: &BTreeSet<RowKey>) -> bool {
    let is_removed = |id| has_record(removed, id);
    match row {
        RowKey::Membership(key) => {
            key.ownership || is_removed(&key.role) || is_removed(&key.member)
        }
        RowKey::Permission(key) => is_removed(&key.role) || is_removed(&key.resource),
        RowKey::Annotation(id, _) => is_removed(id),
        _ => false,
    }
}
