//! `?dryRun=true`: shows what a policy load would change, without doing it.
//!
//! The plan is applied to a copy of the affected part of the state, and both are compared. What the
//! caller may not see stays hidden: "before" and "deleted" by the current permissions, "created"
//! and "after" by those after the load.

use std::collections::BTreeSet;

use conclave_domain::access_change::{AccessChanges, AccessScope};
use conclave_domain::effect::Row;
use conclave_domain::event::Event;
use conclave_domain::evolve::evolve;
use conclave_domain::id::{Id, ResourceId};
use conclave_domain::policy::{Plan, PolicyError};
use conclave_domain::rbac::{self, Subject};
use conclave_domain::records::{Digest, NewApiKey, Sealed};
use conclave_domain::state::State;
use conclave_domain::time::{LogIndex, Timestamp};
use serde_json::{Value, json};

use crate::credentials::access_token::VerifiedToken;
use crate::error::ApiError;
use crate::request::response::ApiResponse;
use crate::wire::documents::{DryRunItem, dry_run_item as item};

/// The response to a dry run; `before` is the state of everything that the plan affects.
pub(super) fn response(
    plan: Plan,
    before: Vec<Row>,
    scope: Option<AccessScope>,
    actor: &VerifiedToken,
    at: Timestamp,
) -> ApiResponse {
    let mut after = State::from_rows(before.clone());
    let before = State::from_rows(before);
    // Placeholder keys, since the copy is thrown away.
    let changes = plan
        .into_changes(|_role| NewApiKey { sealed: Sealed(Vec::new()), digest: Digest([0; 32]) });
    let mut touched = BTreeSet::new();
    for change in &changes {
        add_affected(&before, change, &mut touched);
        for effect in evolve(&after, LogIndex(u64::MAX), at, change) {
            after.apply(&effect);
        }
    }
    // Deletes cascade: find everything that is gone.
    let existing = before.resources(None, None).map(|(id, _)| id);
    let deleted: Vec<ResourceId> =
        existing.filter(|id| after.resource(id).is_none()).cloned().collect();
    touched.extend(deleted);
    let items = |state: &State, is_included: &dyn Fn(&ResourceId) -> bool| {
        let sees = |id: &ResourceId| rbac::is_visible(state, actor.as_subject(), id);
        let mut ids: Vec<&ResourceId> = touched.iter().filter(|id| is_included(id)).collect();
        ids.sort_by_key(|id| (!id.kind().is_role(), *id));
        let items = ids.into_iter().filter_map(|id| item(state, id, &sees));
        json!({"items": items.collect::<Vec<DryRunItem>>()})
    };
    let was = |id: &ResourceId| before.resource(id).is_some();
    let will_be = |id: &ResourceId| after.resource(id).is_some();
    let mut document = json!({
        "status": "Valid YAML",
        "created": items(&after, &|id| !was(id) && will_be(id)),
        "updated": {
            "before": items(&before, &|id| was(id) && will_be(id)),
            "after": items(&after, &|id| was(id) && will_be(id)),
        },
        "deleted": items(&before, &|id| was(id) && !will_be(id)),
    });
    if let Some(scope) = scope {
        document["access"] = access_document(&scope.compare(&changes, actor.as_subject()));
    }
    ApiResponse::json(&document)
}

fn access_document(found: &AccessChanges) -> Value {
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

/// The ids that a dry run needs: those that the changes affect, for any caller, and what a removed
/// role owns elsewhere.
pub(super) fn affected_ids(state: &State, changes: &[Event], actor: Subject<'_>) -> BTreeSet<Id> {
    let mut ids = BTreeSet::from([actor.role.clone()]);
    ids.extend(actor.groups.iter().cloned());
    for change in changes {
        add_affected(state, change, &mut ids);
        if let Event::RoleRemoved { role } = change {
            ids.extend(state.owned_resources(role));
        }
    }
    ids
}

/// Adds the records that a change affects, compared with `before`.
fn add_affected(before: &State, change: &Event, touched: &mut BTreeSet<ResourceId>) {
    match change {
        Event::RoleAdded { role, .. }
        | Event::CredentialCreated { role, .. }
        | Event::RestrictionChanged { role, .. } => {
            touched.insert(role.clone());
        }
        Event::ResourceAdded { resource, owner, .. } | Event::OwnerChanged { resource, owner } => {
            touched.insert(resource.clone());
            // Owning a role implies membership, so both the new and the previous owner are
            // affected.
            if resource.kind().is_role() {
                touched.insert(owner.clone());
                touched.extend(before.resource(resource).map(|record| record.owner.clone()));
            }
        }
        Event::RoleRemoved { role: id } | Event::ResourceRemoved { resource: id } => {
            touched.insert(id.clone());
            touched.extend(related_ids(before, id));
        }
        Event::AnnotationSet { resource, .. } | Event::AnnotationRemoved { resource, .. } => {
            touched.insert(resource.clone());
        }
        Event::MembershipAdded { key, .. } | Event::MembershipRemoved { key } => {
            touched.insert(key.role.clone());
            touched.insert(key.member.clone());
        }
        Event::PermissionAdded { key, .. } | Event::PermissionRemoved { key } => {
            touched.insert(key.role.clone());
            touched.insert(key.resource.clone());
        }
        Event::KeyringInstalled { .. }
        | Event::AccountCreated { .. }
        | Event::ApiKeyRotated { .. }
        | Event::PasswordChanged { .. }
        | Event::PolicyLoaded { .. }
        | Event::SecretVersionAdded { .. }
        | Event::SecretExpired { .. }
        | Event::JoinTokenIssued { .. }
        | Event::MemberAdmitted { .. }
        | Event::MemberRemoved { .. }
        | Event::AccountDeleted { .. }
        | Event::HostFactoryTokensIssued { .. }
        | Event::HostFactoryTokenUsed { .. }
        | Event::HostFactoryTokenRevoked { .. }
        | Event::HostFactoryTokensExpired { .. }
        | Event::AuthenticatorToggled { .. }
        | Event::IssuerSet { .. }
        | Event::IssuerRemoved { .. }
        | Event::SecretRotated { .. }
        | Event::AuditAppended { .. }
        | Event::AuditCheckpointed { .. }
        | Event::AuditTrimmed { .. }
        | Event::CertificatesInstalled { .. }
        | Event::CertificateMarked { .. }
        | Event::CertificateRetired { .. }
        | Event::Resealed { .. }
        | Event::ClusterRefounded { .. }
        | Event::LevelRaised { .. }
        | Event::ServiceCa(_) => {}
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
