//! Names what the author of a policy file may not expect of its load: deleted roles and secrets, and restored access.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use conclave_api_core::error::ApiError;
use conclave_api_core::journal_index::JournalIndex;
use conclave_api_core::ports::View;
use conclave_api_types::policies::{LoadImpact, RestoredAccess};
use conclave_domain::access::rbac;
use conclave_domain::journal::rows::policy_row;
use conclave_domain::journal::{Archive, Authority, Summary};
use conclave_domain::model::effect::RowKey;
use conclave_domain::model::event::Event;
use conclave_domain::model::removal::removed_row;
use conclave_domain::types::budget::Budget;
use conclave_domain::types::id::{Id, ResourceKind};
use conclave_domain::types::time::LogIndex;
use conclave_policy::LoadRequest;

/// Most items of each list.
const LISTED_MAX: usize = 1000;
/// The search for removals ends once it has read this many summaries and rows.
const WORK_MAX: usize = 200_000;

/// `None` if there is nothing to report.
pub(crate) fn impact(
    view: &View<'_>,
    index: &JournalIndex,
    request: &LoadRequest<'_>,
    changes: &[Event],
    budget: Budget<'_>,
) -> Result<Option<LoadImpact>, ApiError> {
    let mut impact = LoadImpact::default();
    for change in changes {
        budget.check()?;
        let Event::ResourceRemoved { resource } = change else { continue };
        let list = if resource.kind().is_role() {
            &mut impact.deleted_roles
        } else if resource.kind() == ResourceKind::Variable {
            &mut impact.deleted_secrets
        } else {
            continue;
        };
        if list.len() < LISTED_MAX && rbac::is_visible(view.state, request.actor, resource) {
            list.push(resource.to_string());
        } else {
            impact.unlisted += 1;
        }
    }
    impact.deleted_roles.sort_unstable();
    impact.deleted_secrets.sort_unstable();
    let (rows, is_complete) = restored_rows(view, index, request, changes, budget)?;
    impact.is_incomplete = !is_complete;
    let mut grouped = BTreeMap::<_, Vec<String>>::new();
    for (row, entry) in rows {
        if let RowKey::Permission(key) = row {
            grouped.entry((key.role, key.resource, entry, true)).or_default().push(key.privilege);
        } else if let RowKey::Membership(key) = row {
            grouped.insert((key.member, key.role, entry, false), Vec::new());
        }
    }
    impact.unlisted += grouped.len().saturating_sub(LISTED_MAX);
    let listed = grouped.into_iter().take(LISTED_MAX);
    impact.restored_access = listed
        .map(|((role, resource, entry, _), privileges)| RestoredAccess {
            role: role.to_string(),
            resource: resource.to_string(),
            privileges,
            removed_by: entry.map(|entry| entry.0),
        })
        .collect();
    Ok((impact != LoadImpact::default()).then_some(impact))
}

/// Rows with the entry that removed them, if the journal still has it.
type Removed = BTreeMap<RowKey, Option<LogIndex>>;

/// The added permits and memberships that the policy has had before, and whether the search was complete.
fn restored_rows(
    view: &View<'_>,
    index: &JournalIndex,
    request: &LoadRequest<'_>,
    changes: &[Event],
    budget: Budget<'_>,
) -> Result<(Removed, bool), ApiError> {
    let (state, mut found) = (view.state, Removed::new());
    let Some(versions) = state.policy_versions(request.policy).filter(|all| !all.is_empty()) else {
        return Ok((found, true));
    };
    let mut pending = added_rows(changes);
    // A membership is also added again to change its `admin` option.
    pending.retain(|row| policy_row(state, row).is_none());
    let (mut work, mut result) = (0, Ok(()));
    if let Some(retention) = state.retention().filter(|_| !pending.is_empty()) {
        let mut search = |summary: &Summary| -> Result<bool, ApiError> {
            budget.check()?;
            work += 1;
            if summary.removed > 0
                && summary.policies.contains(request.policy)
                && !retention.predates(summary.index, &summary.account)
                && Authority::new(state, summary, Some(request.actor)).governs_entry()
            {
                let delta = view.journal().delta(summary.index).map_err(unreadable)?;
                work += delta.changes.len();
                for change in delta.changes {
                    if change.after.is_none() && pending.remove(&change.key) {
                        found.insert(change.key, Some(summary.index));
                    }
                }
            }
            Ok(!pending.is_empty() && work < WORK_MAX)
        };
        let is_wanted = |id: &Id, removes: bool| removes && id == request.policy;
        let visit = |summary: &Summary| match search(summary) {
            Ok(true) => ControlFlow::Continue(()),
            outcome => {
                result = outcome.map(drop);
                ControlFlow::Break(())
            }
        };
        let range = (retention.deltas_after, view.applied);
        index.scan(view, range, is_wanted, visit).map_err(unreadable)?;
    }
    result?;
    // A text that was loaded before can only add what has been removed since, however long ago.
    if versions.values().any(|version| version.policy_text == request.text) {
        found.extend(pending.into_iter().map(|row| (row, None)));
        return Ok((found, true));
    }
    Ok((found, pending.is_empty() || work < WORK_MAX))
}

/// A text can add a row and remove it again.
#[expect(clippy::wildcard_enum_match_arm, reason = "other changes add no permit or membership")]
fn added_rows(changes: &[Event]) -> BTreeSet<RowKey> {
    let mut rows = BTreeSet::new();
    for change in changes {
        match change {
            Event::PermissionAdded { key, .. } => rows.insert(RowKey::Permission(key.clone())),
            Event::MembershipAdded { key, .. } if !key.ownership => {
                rows.insert(RowKey::Membership(key.clone()))
            }
            _ => removed_row(change).is_some_and(|row| rows.remove(&row)),
        };
    }
    rows
}

fn unreadable(error: impl std::fmt::Display) -> ApiError {
    ApiError::Internal(format!("cannot read the journal: {error}"))
}
