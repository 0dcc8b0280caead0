//! `/branches/{account}…`: manages policies as a tree of branches.

use std::collections::BTreeMap;

use conclave_api_core::blocking::polled_off_runtime;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::collation::collation_key;
use conclave_domain::access::rbac::{self, Subject, root_policy};
use conclave_domain::model::event::Event;
use conclave_domain::model::records::Annotation;
use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, Id, ResourceId, ResourceKind, RoleId};
use http::StatusCode;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::{
    PlannedChange, has_only_characters, is_role_visible, names, parse_owner, parse_page,
    plan_and_commit, read_fields, record_not_found, reject_unknown_names, require_fields, response,
    start_audited, string_field, unprocessable,
};

const NAME_BYTES_MAX: usize = 60;
const DEPTH_MAX: usize = 15;
const IDENTIFIER_BYTES_MAX: usize = 950;
/// Longest value of an annotation.
const VALUE_CHARACTERS_MAX: usize = 120;
/// Kinds of roles that can own a branch.
const OWNERS: &[ResourceKind] =
    &[ResourceKind::User, ResourceKind::Host, ResourceKind::Group, ResourceKind::Policy];

/// A policy branch.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Branch")]
pub(crate) struct Branch {
    name: String,
    #[serde(rename = "branch")]
    parent: String,
    owner: Owner,
    annotations: BTreeMap<String, String>,
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Owner")]
pub(crate) struct Owner {
    kind: &'static str,
    id: String,
}

fn document(state: &State, policy: &ResourceId) -> Option<Branch> {
    let record = state.resource(policy)?;
    let (parent, name) = match policy.identifier().rsplit_once('/') {
        Some((branch, name)) => (branch.to_owned(), name.to_owned()),
        None => ("/".to_owned(), policy.identifier().to_owned()),
    };
    let annotations = state.annotations(policy);
    Some(Branch {
        name,
        parent,
        owner: Owner {
            kind: record.owner.kind().as_str(),
            id: record.owner.identifier().to_owned(),
        },
        annotations: annotations.map(|(name, one)| (name.to_owned(), one.value.clone())).collect(),
    })
}

pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    start_audited(call, "branch", "create", "created", "branch")?;
    let account = call.account()?.clone();
    let (object, digest) = read_body(call, &["name", "branch", "owner", "annotations"]).await?;
    require_fields(&object, &["name", "branch"])?;
    let (name, branch) = (string_field(&object, "name")?, string_field(&object, "branch")?);
    let (name, branch) = (name.unwrap_or_default(), branch.unwrap_or_default());
    if !has_only_characters(name, NAME_BYTES_MAX, "_-") {
        return Err(unprocessable(format!("Name Wrong name '{name}'")));
    }
    let parent = parent_policy(&account, branch)?;
    let identifier =
        if is_root(&parent) { name.to_owned() } else { format!("{}/{name}", parent.identifier()) };
    check_identifier(&identifier)?;
    let policy = Id::new(account.clone(), ResourceKind::Policy, &identifier)
        .map_err(|_too_long| unprocessable(format!("Name Wrong name '{name}'")))?;
    let owner = branch_owner(&object, &account)?;
    let annotations = annotations(&object)?;
    describe_audit_event(call, &identifier, &object);
    plan_and_commit(call, &account, &digest, |view, caller| {
        let state = view.state;
        if !rbac::is_allowed(state, caller.as_subject(), "create", &parent) {
            return Err(branch_not_found(&parent));
        }
        if state.resource(&policy).is_some() {
            return Err(ApiError::V2(
                StatusCode::CONFLICT,
                format!("Branch \"{account}:branch:{identifier}\" already exists"),
            ));
        }
        let owner =
            check_owner(state, caller.as_subject(), owner.as_ref())?.unwrap_or(&parent).clone();
        let mut changes = vec![
            Event::RoleAdded { role: policy.clone(), policy: None },
            Event::ResourceAdded { resource: policy.clone(), owner, policy: None },
        ];
        changes
            .extend(annotations.iter().map(|(name, value)| annotation_set(&policy, name, value)));
        Ok(PlannedChange::new("create", &parent, changes))
    })
    .await?;
    let created = call.with_view(|view, _| {
        document(view.state, &policy).ok_or_else(|| branch_not_found(&policy))
    })?;
    Ok(response(StatusCode::CREATED, &created))
}

pub(crate) async fn list(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    start_audited(call, "branch", "list", "listed", "branches")?;
    let query = call.query.clone();
    reject_unknown_names(query.iter().map(|(name, _)| name), &["offset", "limit"], unexpected)?;
    let (offset, limit) = parse_page(call)?;
    let account = call.account()?.clone();
    let (branches, count) = call.with_view(|view, caller| {
        let state = view.state;
        let policies = state.resources(Some(&account), Some(ResourceKind::Policy));
        let mut ids: Vec<&ResourceId> = policies
            .map(|(id, _)| id)
            .filter(|id| !is_root(id) && has_parent(state, id))
            .filter(|id| may_read(state, caller.as_subject(), id))
            .collect();
        ids.sort_by_cached_key(|id| collation_key(id.identifier()));
        let found = ids.iter().skip(offset).take(limit);
        let branches: Vec<_> = found.filter_map(|id| document(state, id)).collect();
        Ok((branches, ids.len()))
    })?;
    Ok(response(StatusCode::OK, &json!({"branches": branches, "count": count})))
}

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    start_audited(call, "branch", "get", "retrieved", "branch")?;
    let policy = branch_in_path(call)?;
    let found = call.with_view(|view, caller| {
        let found = document(view.state, &policy)
            .filter(|_| may_read(view.state, caller.as_subject(), &policy));
        found.ok_or_else(|| branch_not_found(&policy))
    })?;
    Ok(response(StatusCode::OK, &found))
}

pub(crate) async fn update(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    start_audited(call, "branch", "update", "updated", "branch")?;
    let policy = changeable_branch(call)?;
    let account = policy.account().clone();
    let (object, digest) = read_body(call, &["owner", "annotations"]).await?;
    let owner = branch_owner(&object, &account)?;
    let annotations = annotations(&object)?;
    describe_audit_event(call, policy.identifier(), &object);
    plan_and_commit(call, &account, &digest, |view, caller| {
        let state = view.state;
        let record = state.resource(&policy).ok_or_else(|| branch_not_found(&policy))?;
        if !rbac::is_allowed(state, caller.as_subject(), "update", &policy) {
            return Err(branch_not_found(&policy));
        }
        let owner = check_owner(state, caller.as_subject(), owner.as_ref())?;
        let mut changes = Vec::new();
        if let Some(owner) = owner.filter(|owner| **owner != record.owner) {
            let (resource, owner) = (policy.clone(), owner.clone());
            changes.push(Event::OwnerChanged { resource, owner });
        }
        let is_new = |(name, value): &(&String, &String)| {
            state.annotation(&policy, name).is_none_or(|present| present.value != **value)
        };
        let annotations = annotations.iter().filter(is_new);
        changes.extend(annotations.map(|(name, value)| annotation_set(&policy, name, value)));
        Ok(PlannedChange::new("update", &policy, changes))
    })
    .await?;
    let updated = call.with_view(|view, _| {
        document(view.state, &policy).ok_or_else(|| branch_not_found(&policy))
    })?;
    Ok(response(StatusCode::OK, &updated))
}

pub(crate) async fn delete(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    start_audited(call, "branch", "delete", "deleted", "branch")?;
    let policy = changeable_branch(call)?;
    let account = policy.account().clone();
    let prefix = format!("{}/", policy.identifier());
    let deletion = plan_and_commit(call, &account, &[0; 32], |view, caller| {
        // The log repeats the checks, and lists the contents again.
        let state = &*view.state.unrecorded();
        let may = |id: &ResourceId| rbac::is_allowed(state, caller.as_subject(), "update", id);
        let mut below = state.resources_with_prefix(&account, &prefix);
        if !may(&policy) || below.any(|(id, _)| !may(id)) {
            return Err(branch_not_found(&policy));
        }
        Ok(PlannedChange::delete_branch(state, &policy))
    });
    polled_off_runtime(deletion).await?;
    Ok(ApiResponse::empty(StatusCode::NO_CONTENT))
}

async fn read_body(
    call: &mut RequestContext,
    known: &[&str],
) -> Result<(Map<String, Value>, [u8; 32]), ApiError> {
    let (object, digest) = read_fields(call).await?;
    let query = call.query.clone();
    let sent = names(&object).chain(query.iter().map(|(name, _)| name));
    reject_unknown_names(sent, known, unexpected)?;
    Ok((object, digest))
}

/// The owner in a body. An SDK that serializes an unset owner sends empty strings, and gets Conjur's error for them.
fn branch_owner(
    object: &Map<String, Value>,
    account: &AccountName,
) -> Result<Option<RoleId>, ApiError> {
    let is_empty = |field: &str| object.get("owner").is_some_and(|owner| owner[field] == "");
    let kind = "Kind can't be blank, Kind '' is not a valid owner kind";
    let id = "Id can't be blank, Id Wrong path '', and Id is too short (minimum is 1 character)";
    match (is_empty("kind"), is_empty("id")) {
        (true, true) => Err(unprocessable(format!("{kind}, {id}"))),
        (true, false) => Err(unprocessable(kind)),
        (false, true) => Err(unprocessable(id)),
        (false, false) => parse_owner(object, account, OWNERS),
    }
}

fn unexpected(names: &str) -> String {
    format!("Unexpected parameters: {names}")
}

/// Conjur requires `read`. A client that can change a branch must not take it for deleted, so that is enough too.
fn may_read(state: &State, caller: rbac::Subject<'_>, policy: &ResourceId) -> bool {
    ["read", "create", "update"]
        .iter()
        .any(|privilege| rbac::is_allowed(state, caller, privilege, policy))
}

/// Whether a branch has a place in the tree that a client builds from the list.
fn has_parent(state: &State, policy: &ResourceId) -> bool {
    policy.identifier().rsplit_once('/').is_none_or(|(parent, _)| {
        let parent = Id::new(policy.account().clone(), ResourceKind::Policy, parent);
        parent.is_ok_and(|parent| state.resource(&parent).is_some())
    })
}

/// The branch in the path, unless it is the root, which is part of its account.
fn changeable_branch(call: &RequestContext) -> Result<ResourceId, ApiError> {
    let policy = branch_in_path(call)?;
    if is_root(&policy) { Err(branch_not_found(&policy)) } else { Ok(policy) }
}

fn branch_in_path(call: &RequestContext) -> Result<ResourceId, ApiError> {
    let account = call.account()?;
    let identifier = call.params.identifier.as_deref().unwrap_or_default();
    let identifier = identifier.strip_prefix('/').unwrap_or(identifier);
    Id::new(account.clone(), ResourceKind::Policy, identifier)
        .map_err(|_bad| record_not_found("branch", account, identifier))
}

/// The policy of a parent path.
fn parent_policy(account: &AccountName, path: &str) -> Result<ResourceId, ApiError> {
    let wrong = || unprocessable(format!("Branch Wrong path '{path}'"));
    let inner = path.strip_prefix('/').unwrap_or(path);
    if inner.is_empty() {
        return Ok(root_policy(account));
    }
    if !inner.split('/').all(|part| has_only_characters(part, NAME_BYTES_MAX, "_-")) {
        return Err(wrong());
    }
    Id::new(account.clone(), ResourceKind::Policy, inner).map_err(|_too_long| wrong())
}

fn check_identifier(identifier: &str) -> Result<(), ApiError> {
    if identifier.split('/').count() > DEPTH_MAX {
        return Err(unprocessable(format!(
            "The number of identifier nesting exceeds maximum depth of {DEPTH_MAX}"
        )));
    }
    if identifier.len() > IDENTIFIER_BYTES_MAX {
        return Err(unprocessable(format!(
            "Identifier exceeds maximum length of {IDENTIFIER_BYTES_MAX} characters"
        )));
    }
    Ok(())
}

/// The annotations in a body.
pub(super) fn annotations(
    object: &Map<String, Value>,
) -> Result<BTreeMap<String, String>, ApiError> {
    let annotations = match object.get("annotations") {
        None | Some(Value::Null) => return Ok(BTreeMap::new()),
        Some(Value::Object(annotations)) => annotations,
        Some(other) => {
            return Err(unprocessable(format!("Annotations should be an object but got {other}")));
        }
    };
    let checked = annotations.iter().map(|(name, value)| {
        let Value::String(value) = value else {
            let mut letters = name.chars();
            let first = letters.next().map(|letter| letter.to_ascii_uppercase());
            let name: String = first.into_iter().chain(letters).collect();
            return Err(unprocessable(format!("{name} should have string value but got {value}")));
        };
        if !has_only_characters(name, 120, "_/-") {
            return Err(super::invalid_parameter("annotation name", "it has invalid characters"));
        }
        if value.chars().count() > VALUE_CHARACTERS_MAX || value.contains(['<', '>', '\'']) {
            let reason = "it is too long or contains one of the characters < > '";
            return Err(super::invalid_parameter("annotation value", reason));
        }
        Ok((name.clone(), value.clone()))
    });
    checked.collect()
}

/// The event that sets an annotation outside of policies.
pub(super) fn annotation_set(resource: &ResourceId, name: &str, value: &str) -> Event {
    Event::AnnotationSet {
        resource: resource.clone(),
        name: name.to_owned(),
        annotation: Annotation { value: value.to_owned(), policy: None },
    }
}

/// Requires that the caller may see the owner.
pub(super) fn check_owner<'a>(
    state: &State,
    caller: Subject<'_>,
    owner: Option<&'a RoleId>,
) -> Result<Option<&'a RoleId>, ApiError> {
    match owner {
        Some(owner) if !is_role_visible(state, caller, owner) => {
            Err(record_not_found(owner.kind().as_str(), owner.account(), owner.identifier()))
        }
        owner => Ok(owner),
    }
}

fn describe_audit_event(call: &mut RequestContext, identifier: &str, object: &Map<String, Value>) {
    let object = format!(" and JSON object: {}", Value::Object(object.clone()));
    if let Some(event) = call.audit_events.first_mut() {
        for text in [&mut event.success_message, &mut event.failure_message] {
            *text = text.replacen("branch with", &format!("branch {identifier} with"), 1);
            text.push_str(&object);
        }
    }
}

pub(super) fn branch_not_found(policy: &ResourceId) -> ApiError {
    record_not_found("branch", policy.account(), policy.identifier())
}

pub(super) fn is_root(policy: &ResourceId) -> bool {
    *policy == root_policy(policy.account())
}
