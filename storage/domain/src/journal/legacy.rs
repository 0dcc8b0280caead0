//! What only earlier feature levels need: the authority of the first undo, and the upgrade of the trash for KV paths.

use std::collections::{BTreeMap, BTreeSet};

use super::archive::Archive;
use super::delta::{Delta, RowChange, Summary};
use super::rows::{declaring_policy, subject};
use crate::access::rbac::root_policy;
use crate::model::command::Command;
use crate::model::effect::{Effect, Row, RowKey};
use crate::model::feature_level::VAULT_MIGRATION;
use crate::model::kv::{KvHistory, KvPath, KvTrash, KvTrashedValue};
use crate::model::records::{SecretVersion, Version};
use crate::state::State;
use crate::types::id::ResourceId;
use crate::types::time::Timestamp;

type Records = BTreeMap<Version, SecretVersion>;

impl Delta {
    /// As [`Self::governor`] below [`crate::model::feature_level::REVOCATION`], where a policy counts as the same
    /// incarnation if it is not newer than `at`.
    pub(super) fn governing_policy(
        &self,
        state: &State,
        row: &Row,
        at: Timestamp,
    ) -> Option<ResourceId> {
        let id = subject(row)?;
        let declarer = |id: &ResourceId| match self.find(&RowKey::Resource(id.clone())) {
            Some(change) => declaring_policy(change.rows().next()?),
            None => state.resource(id)?.policy.as_ref(),
        };
        let is_attached = matches!(row, Row::Credential(..) | Row::SecretVersion(..));
        let first = if is_attached { declarer(id) } else { declaring_policy(row) };
        // A policy is declared by one with a shorter ID, or by root, so the search ends.
        let mut policies = std::iter::successors(first, |policy| {
            declarer(policy).filter(|outer| outer.identifier().len() < policy.identifier().len())
        });
        let found =
            policies.find(|policy| state.resource(policy).is_some_and(|row| row.created_at <= at));
        Some(found.cloned().unwrap_or_else(|| root_policy(id.account())))
    }

    /// The governing policies of all rows.
    pub(super) fn governing_policies(&self, state: &State, at: Timestamp) -> BTreeSet<ResourceId> {
        // Rows with the same declaring policy and account have the same result.
        let mut previous = None;
        let rows = self.changes.iter().flat_map(RowChange::rows).filter(|&row| {
            let origin = declaring_policy(row).zip(subject(row).map(ResourceId::account));
            origin.is_none_or(|origin| previous.replace(origin) != Some(origin))
        });
        rows.filter_map(|row| self.governing_policy(state, row, at)).collect()
    }
}

/// Whether a command takes the state to the level that keeps [`KvTrash`] rows, or beyond it.
pub(crate) fn is_kv_upgrade(state: &State, command: &Command) -> bool {
    state.feature_level() < VAULT_MIGRATION
        && matches!(command, Command::RaiseLevel { level } if *level >= VAULT_MIGRATION)
}

/// Links the paths to the values that were in the trash before that level.
///
/// The deletion of a variable used to erase its key from the history, so only the times tell which versions had a value:
/// the rows of one log entry have the same time. Times are compared only for equality, so a wrong clock does no harm.
pub(crate) fn link_kv_trash<A: Archive>(
    state: &State,
    archive: &A,
) -> Result<Vec<Effect>, A::Error> {
    let Some(retention) = state.retention().filter(|_| state.uses_kv()) else {
        return Ok(Vec::new());
    };
    let has_values = |summary: &Summary| summary.trashed_secrets > 0;
    let entries = archive.changes_after(retention.trash_after, &has_values, &BTreeSet::new())?;
    let mut paths = BTreeMap::<KvPath, KvTrash>::new();
    for (entry, ..) in entries.into_iter().rev() {
        let Some(summary) = archive.summary(entry)? else { continue };
        for (id, records) in variables(archive.trash(entry)?) {
            let Some((path, _)) = KvPath::of(&id) else { continue };
            let Some(stored) = state.kv_history(&path) else { continue };
            let Some(contents) = contents(stored, &records, summary.at) else { continue };
            let KvTrash(values) = paths.entry(path).or_default();
            for (&version, _) in records.iter().filter(|(_, record)| record.is_stored()) {
                let holders: BTreeSet<u32> = (stored.versions.iter().zip(&contents))
                    .filter_map(|(one, value)| (*value == Some(version)).then_some(one.number))
                    .collect();
                if !holders.is_empty() {
                    values.push(KvTrashedValue { entry, variable: id.clone(), version, holders });
                }
            }
        }
    }
    let linked = paths.into_iter().filter(|(_, trash)| !trash.0.is_empty());
    Ok(linked.map(|(path, trash)| Effect::put(Row::KvTrash(path, trash))).collect())
}

fn variables(trash: Vec<Row>) -> BTreeMap<ResourceId, Records> {
    let mut variables = BTreeMap::<ResourceId, Records>::new();
    for row in trash {
        if let Row::SecretVersion(id, version, record) = row {
            variables.entry(id).or_default().insert(version, record);
        }
    }
    variables
}

/// For each version of a path, the version of a deleted variable that it contained. `None` if no version precedes the
/// deletion, or if the times are ambiguous. The values then stay in the trash until it expires.
fn contents(
    history: &KvHistory,
    records: &Records,
    deleted_at: Timestamp,
) -> Option<Vec<Option<Version>>> {
    let written_at = |time: Timestamp| -> Vec<usize> {
        let versions = history.versions.iter().enumerate();
        versions.filter(|(_, one)| one.created_at == time).map(|(position, _)| position).collect()
    };
    let [mut end] = written_at(deleted_at)[..] else { return None };
    let mut contents = vec![None; history.versions.len()];
    for (version, record) in records.iter().rev() {
        let start = match written_at(record.created_at)[..] {
            // The value is older than the oldest version that is kept.
            [] => 0,
            [start] if start < end => start,
            _ => return None,
        };
        contents[start..end].fill((!record.is_removed()).then_some(*version));
        end = start;
        if end == 0 {
            break;
        }
    }
    Some(contents)
}
