//! Names what the author of a policy file may not expect of its load: what it deletes, and what it restores.

use std::collections::{BTreeMap, BTreeSet};

use conclave_api_core::error::ApiError;
use conclave_api_core::journal_index::JournalIndex;
use conclave_api_core::ports::View;
use conclave_api_types::policies::{AccessItem, LoadImpact};
use conclave_domain::access::rbac;
use conclave_domain::model::effect::RowKey;
use conclave_domain::model::event::Event;
use conclave_domain::model::removal::removed_row;
use conclave_domain::types::budget::Budget;
use conclave_domain::types::id::{Id, ResourceKind};
use conclave_policy::{LoadMode, LoadRequest};

use super::restored::{self, Removals};

/// Most items of each list.
const LISTED_MAX: usize = 1000;

/// `None` if there is nothing to report.
pub(crate) fn impact(
    view: &View<'_>,
    index: &JournalIndex,
    request: &LoadRequest<'_>,
    changes: &[Event],
    budget: Budget<'_>,
) -> Result<Option<LoadImpact>, ApiError> {
    let is_visible = |id: &Id| rbac::is_visible(view.state, request.actor, id);
    let (mut impact, mut deleted) = (LoadImpact::default(), BTreeSet::new());
    for change in changes {
        budget.check()?;
        let Event::ResourceRemoved { resource } = change else { continue };
        deleted.insert(resource);
        let list = if resource.kind().is_role() {
            &mut impact.deleted_roles
        } else if resource.kind() == ResourceKind::Variable {
            &mut impact.deleted_secrets
        } else {
            continue;
        };
        if list.len() < LISTED_MAX && is_visible(resource) {
            list.push(resource.to_string());
        } else {
            impact.unlisted += 1;
        }
    }
    impact.deleted_roles.sort_unstable();
    impact.deleted_secrets.sort_unstable();
    let added = added_rows(changes);
    if request.mode == LoadMode::Replace {
        let may_read_policy = rbac::is_allowed(view.state, request.actor, "read", request.policy);
        let mut removed = Removals::new();
        for row in changes.iter().filter_map(removed_row).filter(|row| !added.contains(row)) {
            budget.check()?;
            let kept = ends(&row).filter(|ends| !ends.iter().any(|id| deleted.contains(id)));
            let Some(ends) = kept else { continue };
            if may_read_policy || ends.into_iter().all(is_visible) {
                removed.insert(row, None);
            } else {
                impact.unlisted += 1;
            }
        }
        impact.removed_access = items(removed, &mut impact.unlisted);
    }
    let (rows, is_complete) = restored::search(view, index, request, added, budget)?;
    impact.is_incomplete = !is_complete;
    for row in rows.keys() {
        let RowKey::Resource(role) = row else { continue };
        if impact.restored_roles.len() < LISTED_MAX {
            impact.restored_roles.push(role.to_string());
        } else {
            impact.unlisted += 1;
        }
    }
    impact.restored_access = items(rows, &mut impact.unlisted);
    Ok((impact != LoadImpact::default()).then_some(impact))
}

/// The role that a permit or membership gives access, and the resource or role that it leads to.
fn ends(row: &RowKey) -> Option<[&Id; 2]> {
    if let RowKey::Permission(key) = row {
        Some([&key.role, &key.resource])
    } else if let RowKey::Membership(key) = row {
        (!key.ownership).then_some([&key.member, &key.role])
    } else {
        None
    }
}

/// One item for all privileges of a role on a resource.
fn items(rows: Removals, unlisted: &mut usize) -> Vec<AccessItem> {
    let mut grouped = BTreeMap::<_, Vec<String>>::new();
    for (row, entry) in rows {
        if let RowKey::Permission(key) = row {
            grouped.entry((key.role, key.resource, entry, true)).or_default().push(key.privilege);
        } else if let RowKey::Membership(key) = row {
            grouped.insert((key.member, key.role, entry, false), Vec::new());
        }
    }
    *unlisted += grouped.len().saturating_sub(LISTED_MAX);
    let listed = grouped.into_iter().take(LISTED_MAX);
    listed
        .map(|((role, resource, entry, _), privileges)| AccessItem {
            role: role.to_string(),
            resource: resource.to_string(),
            privileges,
            removed_by: entry.map(|entry| entry.0),
        })
        .collect()
}

/// The permits, the memberships and the resources of roles. A text can add a row and remove it again.
#[expect(clippy::wildcard_enum_match_arm, reason = "other changes give nobody access")]
fn added_rows(changes: &[Event]) -> BTreeSet<RowKey> {
    let mut rows = BTreeSet::new();
    for change in changes {
        match change {
            Event::PermissionAdded { key, .. } => rows.insert(RowKey::Permission(key.clone())),
            Event::MembershipAdded { key, .. } if !key.ownership => {
                rows.insert(RowKey::Membership(key.clone()))
            }
            Event::ResourceAdded { resource, .. } if resource.kind().is_role() => {
                rows.insert(RowKey::Resource(resource.clone()))
            }
            _ => removed_row(change).is_some_and(|row| rows.remove(&row)),
        };
    }
    rows
}
