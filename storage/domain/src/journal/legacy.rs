//! Links the paths to the values that were in the trash before the level that keeps [`KvTrash`] rows.
//!
//! The deletion of a variable used to erase its key from the history, so only the times tell which versions had a value:
//! the rows of one log entry have the same time. Times are compared only for equality, so a wrong clock does no harm.

use std::collections::{BTreeMap, BTreeSet};

use super::archive::Archive;
use super::delta::Summary;
use crate::model::command::Command;
use crate::model::effect::{Effect, Row};
use crate::model::feature_level::VAULT_MIGRATION;
use crate::model::kv::{KvHistory, KvPath, KvTrash, KvTrashedValue};
use crate::model::records::{SecretVersion, Version};
use crate::state::State;
use crate::types::id::ResourceId;
use crate::types::time::Timestamp;

type Records = BTreeMap<Version, SecretVersion>;

/// Whether a command takes the state to that level or beyond it.
pub(crate) fn is_kv_upgrade(state: &State, command: &Command) -> bool {
    state.feature_level() < VAULT_MIGRATION
        && matches!(command, Command::RaiseLevel { level } if *level >= VAULT_MIGRATION)
}

/// The rows of the paths whose versions contain values in the trash.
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
