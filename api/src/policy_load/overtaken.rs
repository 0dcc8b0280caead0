//! Keeps a load from taking back a revocation that was committed while the load was on its way.
#![expect(clippy::wildcard_enum_match_arm, reason = "the other changes give no access")]

use conclave_api_core::error::ApiError;
use conclave_domain::effect::RowKey;
use conclave_domain::event::Event;
use conclave_domain::journal::rows::policy_row;
use conclave_domain::state::State;
use conclave_policy::Plan;
use http::StatusCode;

/// Refuses a new plan that restores what the first plan could rely on. `first` and `current` are their states.
pub(crate) fn check_replanned(first: &State, current: &State, plan: &Plan) -> Result<(), ApiError> {
    for change in &plan.changes {
        let (key, id) = match change {
            Event::ResourceAdded { resource, .. } | Event::OwnerChanged { resource, .. } => {
                (RowKey::Resource(resource.clone()), resource)
            }
            Event::MembershipAdded { key, .. } => (RowKey::Membership(key.clone()), &key.role),
            Event::PermissionAdded { key, .. } => (RowKey::Permission(key.clone()), &key.resource),
            Event::RestrictionChanged { role, .. } => (RowKey::Credential(role.clone()), role),
            Event::AnnotationSet { resource, name, .. } => {
                (RowKey::Annotation(resource.clone(), name.clone()), resource)
            }
            _ => continue,
        };
        if policy_row(first, &key).is_some_and(|row| Some(row) != policy_row(current, &key)) {
            let text = format!(
                "another request changed {id} or the access to it while this policy was being loaded, and the load \
                 would revert that; nothing was loaded. Check that the policy is still current, and load it again"
            );
            return Err(ApiError::Plain(StatusCode::CONFLICT, text));
        }
    }
    Ok(())
}
