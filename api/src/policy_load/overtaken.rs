//! Keeps a load from taking back a revocation that was committed while the load was on its way.
#![expect(clippy::wildcard_enum_match_arm, reason = "the other changes give no access")]

use std::collections::BTreeMap;

use conclave_api_core::error::ApiError;
use conclave_api_core::ports::View;
use conclave_domain::effect::RowKey;
use conclave_domain::event::Event;
use conclave_domain::id::Id;
use conclave_domain::journal::{Archive, Summary};
use conclave_domain::time::LogIndex;
use conclave_policy::Plan;
use http::StatusCode;

/// Refuses a plan that restores what an entry after `began` has removed or changed.
pub(crate) fn check_overtaken(
    view: &View<'_>,
    began: LogIndex,
    plan: &Plan,
) -> Result<(), ApiError> {
    let Some(retention) = view.state.retention().filter(|_| began < view.applied) else {
        return Ok(());
    };
    let rows: BTreeMap<_, _> = plan.changes.iter().filter_map(granting_row).collect();
    if began < retention.deltas_after && !rows.is_empty() {
        return Err(conflict("the changes since this load began are no longer known"));
    }
    let can_revoke = |entry: &Summary| entry.removed + entry.changed > 0;
    let entries = view
        .journal()
        .changes_after(began, &can_revoke, &rows.keys().cloned().collect())
        .map_err(|error| ApiError::Internal(format!("cannot read the journal: {error}")))?;
    let changes = entries.iter().flat_map(|(_, _, changes)| changes);
    let mut revocations = changes.filter(|one| one.before.is_some() && one.is_significant());
    match revocations.find_map(|change| rows.get(&change.key)) {
        Some(id) => Err(conflict(&format!(
            "another request changed {id} or the access to it while this policy was being loaded, and the load \
             would revert that"
        ))),
        None => Ok(()),
    }
}

/// The row by which a change can give access, and its record.
fn granting_row(change: &Event) -> Option<(RowKey, &Id)> {
    Some(match change {
        Event::ResourceAdded { resource, .. } | Event::OwnerChanged { resource, .. } => {
            (RowKey::Resource(resource.clone()), resource)
        }
        Event::MembershipAdded { key, .. } => (RowKey::Membership(key.clone()), &key.role),
        Event::PermissionAdded { key, .. } => (RowKey::Permission(key.clone()), &key.resource),
        Event::RestrictionChanged { role, .. } => (RowKey::Credential(role.clone()), role),
        Event::AnnotationSet { resource, name, .. } => {
            (RowKey::Annotation(resource.clone(), name.clone()), resource)
        }
        _ => return None,
    })
}

fn conflict(cause: &str) -> ApiError {
    let text = format!(
        "{cause}; nothing was loaded. Check that the policy is still current, and load it again"
    );
    ApiError::Plain(StatusCode::CONFLICT, text)
}
