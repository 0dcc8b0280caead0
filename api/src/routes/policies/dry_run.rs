//! `?dryRun=true`: shows what a policy load would change, without doing it.
//!
//! The plan is applied to a clone of the state, and both are compared. What the
//! caller may not see stays hidden: "before" and "deleted" by the current permissions, "created"
//! and "after" by those after the load.

use std::collections::BTreeSet;

use conclave_api_core::credentials::access_token::VerifiedToken;
use conclave_api_core::error::ApiError;
use conclave_api_core::ports::View;
use conclave_api_core::request::budget::write_array;
use conclave_api_core::wire::documents::dry_run_item;
use conclave_api_core::wire::json;
use conclave_api_types::policies::LoadImpact;
use conclave_domain::access::rbac;
use conclave_domain::journal::check_trash_size;
use conclave_domain::model::event::Event;
use conclave_domain::model::policy_change::PolicyChange;
use conclave_domain::model::records::{Digest, NewApiKey, Sealed};
use conclave_domain::preview::access_change::{AccessChanges, Preview};
use conclave_domain::state::State;
use conclave_domain::types::budget::Budget;
use conclave_domain::types::id::{Id, ResourceId};
use conclave_policy::{Plan, PolicyError};
use serde_json::{Value, json};

use crate::routes::journal::unreadable;

/// The body of the response to a dry run. `parent_branch` is set if the text belongs in that branch.
pub(super) fn response(
    view: &View<'_>,
    mut plan: Plan,
    impact: Option<LoadImpact>,
    wants_access: bool,
    parent_branch: Option<&str>,
    actor: &VerifiedToken,
    budget: Budget<'_>,
) -> Result<Vec<u8>, ApiError> {
    let (before, warnings) = (view.state, std::mem::take(&mut plan.warnings));
    // Placeholder keys, since the clone is thrown away.
    let changes = plan
        .into_changes(|_role| NewApiKey { sealed: Sealed(Vec::new()), digest: Digest([0; 32]) });
    let preview = Preview::of(before, &changes, budget)?;
    let after = &preview.after;
    let mut touched = BTreeSet::new();
    for change in &changes {
        budget.check()?;
        add_affected(before, change, &mut touched);
    }
    // Deletes cascade, so more may be gone than the plan names.
    let gone = preview.changed_resources.iter().filter(|id| after.resource(id).is_none());
    let size = check_trash_size(before, &view.journal(), gone.clone()).map_err(unreadable)?;
    size.map_err(|rejection| ApiError::InvalidPolicy {
        message: rejection.to_string(),
        position: None,
    })?;
    touched.extend(gone.cloned());
    let mut ids: Vec<&ResourceId> = touched.iter().collect();
    ids.sort_by_key(|id| !id.kind().is_role());

    let mut body = vec![b'{'];
    if wants_access {
        body.extend_from_slice(b"\"access\":");
        json::write(
            &mut body,
            &access_document(&preview.access_changes(actor.as_subject(), budget)?),
        );
        body.push(b',');
    }
    let mut section = |start: &str, state: &State, exists: (bool, bool)| {
        let sees = |id: &ResourceId| rbac::is_visible(state, actor.as_subject(), id);
        let listed = ids
            .iter()
            .filter(|id| (before.resource(id).is_some(), after.resource(id).is_some()) == exists);
        body.extend_from_slice(start.as_bytes());
        write_array(&mut body, listed.filter_map(|id| dry_run_item(state, id, &sees)), budget)
    };
    section(r#""created":{"items":"#, after, (false, true))?;
    section(r#"},"deleted":{"items":"#, before, (true, false))?;
    section(r#"},"status":"Valid YAML","updated":{"after":{"items":"#, after, (true, true))?;
    section(r#"},"before":{"items":"#, before, (true, true))?;
    body.extend_from_slice(b"}}");
    if let Some(impact) = impact {
        body.extend_from_slice(b",\"impact\":");
        json::write(&mut body, &impact);
    }
    if let Some(branch) = parent_branch {
        body.extend_from_slice(b",\"parent_branch\":");
        json::write(&mut body, &branch);
    }
    if !warnings.is_empty() {
        body.extend_from_slice(b",\"warnings\":");
        json::write(&mut body, &warnings);
    }
    body.push(b'}');
    Ok(body)
}

pub(crate) fn access_document(found: &AccessChanges) -> Value {
    let changes = found.changes.iter().map(|change| {
        json!({
            "role": change.role.to_string(),
            "resource": change.resource.to_string(),
            "before": change.before,
            "after": change.after,
        })
    });
    json!({
        "changes": changes.collect::<Value>(),
        "hidden_resources": found.hidden_resources,
        "hidden_roles": found.hidden_roles,
        "is_truncated": found.is_truncated,
    })
}

/// The response to a dry run of an invalid policy.
pub(super) fn invalid_policy(error: &PolicyError, target: &Id) -> ApiError {
    let location = error.location();
    let advice = error.advice();
    let message = if advice.is_empty() { error.to_string() } else { format!("{error}\n{advice}") };
    let lines: Vec<u32> = location.iter().map(|location| location.line).collect();
    let document = json!({
        "status": "Invalid YAML",
        "errors": [{
            "line": location.map(|location| location.line),
            "column": location.map(|location| location.column),
            "message": message,
            "context": {"policy_id": policy_name(target), "offending_lines": lines},
        }],
    });
    ApiError::DryRunFailed { document, message: error.to_string() }
}

/// Adds the records that a change affects, compared with `before`.
fn add_affected(before: &State, change: &Event, touched: &mut BTreeSet<ResourceId>) {
    let Some(change) = change.as_policy_change() else { return };
    match change {
        PolicyChange::RoleAdded { role, .. }
        | PolicyChange::CredentialCreated { role, .. }
        | PolicyChange::RestrictionChanged { role, .. } => {
            touched.insert(role.clone());
        }
        PolicyChange::ResourceAdded { resource, owner, .. }
        | PolicyChange::OwnerChanged { resource, owner } => {
            touched.insert(resource.clone());
            // Owning a role implies membership, so both the new and the previous owner are
            // affected.
            if resource.kind().is_role() {
                touched.insert(owner.clone());
                touched.extend(before.resource(resource).map(|record| record.owner.clone()));
            }
        }
        PolicyChange::RoleRemoved { role: id } | PolicyChange::ResourceRemoved { resource: id } => {
            touched.insert(id.clone());
            touched.extend(related_ids(before, id));
        }
        PolicyChange::AnnotationSet { resource, .. }
        | PolicyChange::AnnotationRemoved { resource, .. } => {
            touched.insert(resource.clone());
        }
        PolicyChange::MembershipAdded { key, .. } | PolicyChange::MembershipRemoved { key } => {
            touched.insert(key.role.clone());
            touched.insert(key.member.clone());
        }
        PolicyChange::PermissionAdded { key, .. } | PolicyChange::PermissionRemoved { key } => {
            touched.insert(key.role.clone());
            touched.insert(key.resource.clone());
        }
        PolicyChange::PasswordChanged { .. }
        | PolicyChange::SecretVersionAdded { .. }
        | PolicyChange::AuthenticatorToggled { .. }
        | PolicyChange::IssuerSet { .. }
        | PolicyChange::IssuerRemoved { .. } => {}
    }
}

/// The roles and resources that lose a membership or permission when a record is deleted.
fn related_ids(state: &State, id: &Id) -> impl Iterator<Item = Id> {
    let members = state.members(id).into_iter().map(|(key, _)| key.member);
    let roles = state.memberships(id).into_iter().map(|(key, _)| key.role);
    let open_to_it = state.permissions_of_role(id).into_iter().map(|(key, _)| key.resource);
    let permitted = state.permissions(id).into_iter().map(|(key, _)| key.role);
    members.chain(roles).chain(open_to_it).chain(permitted)
}

/// The policy's name in dry run responses.
fn policy_name(target: &Id) -> &str {
    target.identifier()
}
