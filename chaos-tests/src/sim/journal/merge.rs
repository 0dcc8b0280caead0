//! The model of an undo: a three-way merge of whole states, which needs neither deltas nor a trash.

use std::collections::BTreeSet;

use conclave_domain::effect::{Row, RowKey};
use conclave_domain::id::ResourceId;
use conclave_domain::records::Credential;

use super::rows::{Rows, ids, undated};

/// Reverts the change from `before` to `after` in `current`. The error describes a conflict.
pub(super) fn revert(before: &Rows, after: &Rows, current: &Rows) -> Result<Rows, String> {
    let mut next = current.clone();
    let mut variables = BTreeSet::new();
    for key in before.differing_keys(after) {
        match (key, before.get(key), current.get(key)) {
            (RowKey::SecretVersion(id, _), ..) => {
                variables.insert(id);
            }
            (RowKey::Credential(_), None, _) => next.remove(key),
            (_, None, now) if now == after.get(key) => next.remove(key),
            (_, Some(old), now) if now == after.get(key) => next.insert(old.clone()),
            // A newer API key stays.
            (_, Some(Row::Credential(role, old)), Some(Row::Credential(_, now))) => {
                let restricted_to = old.restricted_to.clone();
                next.insert(Row::Credential(
                    role.clone(),
                    Credential { restricted_to, ..now.clone() },
                ));
            }
            (_, old, now) if old.map(undated) == now.map(undated) => {}
            _ => return Err(format!("{key:?} has changed again")),
        }
    }
    for id in variables {
        let (added, present) = (after.versions(id), current.versions(id));
        if current.resource(id) == after.resource(id)
            && present.iter().all(|row| added.contains(row))
        {
            for row in present {
                next.remove(&row.key());
            }
        }
        restore_values(before, id, &mut next)?;
    }
    let references = next.iter().filter_map(ids).flat_map(|(id, role)| [Some(id), role]);
    if let Some(id) = references.flatten().find(|id| next.resource(id).is_none()) {
        return Err(format!("a row refers to {id}, which does not exist"));
    }
    Ok(next)
}

fn restore_values(before: &Rows, id: &ResourceId, next: &mut Rows) -> Result<(), String> {
    let deleted = before.versions(id);
    if deleted.is_empty() || !next.versions(id).is_empty() {
        return Ok(());
    }
    let is_permit = |row: &Row| matches!(row, Row::Permission(key, _) if key.resource == *id);
    if next.iter().any(|row| is_permit(row) && before.get(&row.key()).is_none()) {
        return Err(format!("{id} has more permissions than when its values were deleted"));
    }
    for row in deleted {
        next.insert(row.clone());
    }
    Ok(())
}
