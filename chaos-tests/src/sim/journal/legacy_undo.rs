//! The model of an undo below the feature level `REVOCATION`: a three-way merge that reverts all rows or none.

use std::collections::BTreeSet;

use conclave_domain::model::effect::{Row, RowKey};
use conclave_domain::model::records::Credential;

use super::rows::{Rows, undated};

/// Reverts the change from `before` to `after` in `current`. The error describes a conflict.
pub(super) fn revert(before: &Rows, after: &Rows, current: &Rows) -> Result<Rows, String> {
    if current == after {
        return Ok(before.clone());
    }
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
        next.remove_unchanged_values(id, after, current);
        next.restore_values(id, before)?;
    }
    next.check_references().map(|()| next)
}
