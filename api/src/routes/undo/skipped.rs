//! Explains which rows an undo leaves out, without naming what the caller may not see.

use std::collections::BTreeSet;

use conclave_api_types::undo::SkippedRow;
use conclave_domain::access::rbac;
use conclave_domain::journal::rows::{declaring_policy, subject};
use conclave_domain::journal::undo::Plan;
use conclave_domain::journal::{RowChange, SkipReason};
use conclave_domain::types::id::Id;

use super::viewer::Viewer;
use crate::routes::journal::row_document;

#[derive(Default)]
pub(super) struct Skipped {
    pub(super) rows: Vec<SkippedRow>,
    /// The number of rows in other accounts, or of resources that the caller does not see.
    pub(super) hidden: usize,
    pub(super) is_truncated: bool,
}

impl Skipped {
    pub(super) fn of(viewer: &Viewer<'_>, plan: &Plan, rows_max: usize) -> Self {
        let reverted = plan.changes.iter().flat_map(RowChange::rows);
        let reverted: BTreeSet<&Id> = reverted.filter_map(subject).collect();
        let is_visible = |id: &Id| {
            *id.account() == plan.summary.account
                && (reverted.contains(id) || rbac::is_visible(viewer.state, viewer.subject, id))
        };
        let mut skipped = Self::default();
        for (change, reason) in plan.skipped.iter().filter(|(change, _)| change.is_significant()) {
            if *reason == SkipReason::Forbidden
                && !change.rows().filter_map(subject).all(is_visible)
            {
                skipped.hidden += 1;
            } else if skipped.rows.len() == rows_max {
                skipped.is_truncated = true;
            } else {
                skipped.rows.extend(document(change, reason));
            }
        }
        skipped
    }
}

fn document(change: &RowChange, reason: &SkipReason) -> Option<SkippedRow> {
    let (reason, message) = match reason {
        SkipReason::Forbidden => match change.rows().find_map(declaring_policy) {
            Some(policy) => ("forbidden", format!("It requires the update privilege on {policy}.")),
            None => ("forbidden", "It requires the privileges of admin.".to_owned()),
        },
        SkipReason::Removed(entry) => ("removed", format!("Change {} removed it later.", entry.0)),
        SkipReason::Replaced(id) => ("replaced", format!("{id} was deleted and declared again.")),
        SkipReason::Missing(id) => ("missing", format!("{id} does not exist.")),
        SkipReason::Regranted => {
            ("replaced", "It stays in effect, because a later change granted it again.".to_owned())
        }
    };
    let RowChange { key, before, after } = change.clone();
    let row = row_document(&RowChange { key, before: after, after: before })?;
    Some(SkippedRow { row, reason: reason.to_owned(), message })
}
