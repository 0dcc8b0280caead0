//! Deletes, undeletes and destroys versions of a path, in a mount that deletes like Vault.

use std::collections::BTreeSet;

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::ignored::quoted;
use conclave_api_core::request::response::ApiResponse;
use conclave_domain::model::kv::{KvCommand, KvPath, VersionAction};
use conclave_domain::rules::kv;
use conclave_domain::types::id::ResourceId;
use http::StatusCode;
use serde_json::Value;

use super::change::{add_event, add_path_event, authorize, ignore, propose, request_id, take_json};
use super::json::object;
use super::trash::refuse_deleted_path;
use super::versions::SeenPath;
use crate::routes::vault::body::refused;

/// Most version numbers in one request.
const NUMBERS_MAX: usize = 100;

pub(super) async fn delete_current(
    call: &mut RequestContext,
    path: &KvPath,
) -> Result<ApiResponse, ApiError> {
    record(call, path, VersionAction::Delete, None).await?;
    propose(call, request_id(call)?, KvCommand::Delete(path.clone())).await??;
    refuse_deleted_path(call, path).await?;
    Ok(ApiResponse::empty(StatusCode::NO_CONTENT))
}

pub(super) async fn change_versions(
    call: &mut RequestContext,
    path: &KvPath,
    action: VersionAction,
) -> Result<ApiResponse, ApiError> {
    let body = take_json(call).await?;
    let mut fields = object(&body, "the request body")?;
    let numbers = parse_numbers(fields.remove("versions").map_or("null", |value| value.get()))?;
    ignore(call, &fields);
    call.refuse_ignored_protections()?;
    record(call, path, action, Some(&numbers)).await?;
    let command = KvCommand::ChangeVersions(path.clone(), action, numbers);
    propose(call, request_id(call)?, command).await??;
    refuse_deleted_path(call, path).await?;
    Ok(ApiResponse::empty(StatusCode::NO_CONTENT))
}

/// Like Vault, this accepts a list, a single number, and text with commas.
fn parse_numbers(json: &str) -> Result<BTreeSet<u32>, ApiError> {
    let items = match serde_json::from_str::<Value>(json).unwrap_or_default() {
        Value::Null => Vec::new(),
        Value::Array(items) => items,
        Value::String(text) => text.split_terminator(',').map(Value::from).collect(),
        other @ (Value::Bool(_) | Value::Number(_) | Value::Object(_)) => vec![other],
    };
    if items.is_empty() {
        return Err(refused("no version number provided; list the numbers in the field versions"));
    }
    if items.len() > NUMBERS_MAX {
        let count = items.len();
        return Err(refused(format!("versions has {count} items; list at most {NUMBERS_MAX}")));
    }
    let parse = |item: &Value| {
        let text = item.as_str().map_or_else(|| item.to_string(), str::to_owned);
        text.trim().parse::<u32>().map_err(|_not_a_number| {
            refused(format!("versions must contain version numbers, got {}", quoted(&text)))
        })
    };
    items.iter().map(parse).collect()
}

/// Adds the audit events for the path and for the visible keys of these versions, or of the current one.
async fn record(
    call: &mut RequestContext,
    path: &KvPath,
    action: VersionAction,
    numbers: Option<&BTreeSet<u32>>,
) -> Result<(), ApiError> {
    let (operation, did, verb) = match action {
        VersionAction::Delete => ("delete", "deleted", "delete"),
        VersionAction::Undelete => ("update", "undeleted", "undelete"),
        VersionAction::Destroy => ("destroy", "destroyed", "destroy"),
    };
    let what = numbers.map_or_else(
        || "the current version".to_owned(),
        |numbers| format!("the versions {:?}", numbers.iter().collect::<Vec<_>>()),
    );
    add_path_event(call, ("update", operation), (did, verb), (&what, path));
    let did = format!("{did} {what} of the path that contains");
    let verb = format!("{verb} {what} of the path that contains");
    let variables = authorize(call, path, |seen| variables_of(seen, numbers)).await?;
    for id in variables {
        add_event(call, operation, (&did, &verb), &id);
    }
    Ok(())
}

fn variables_of(seen: SeenPath<'_>, numbers: Option<&BTreeSet<u32>>) -> BTreeSet<ResourceId> {
    let history = seen.history().unwrap_or_default();
    let mut variables = BTreeSet::new();
    for number in history.versions.iter().map(|version| version.number) {
        if numbers.map_or(number == history.current_version(), |all| all.contains(&number)) {
            let keys = kv::keys_at(seen.state, seen.path, &history, number);
            variables.extend(keys.map(|(_, id, _)| id).filter(|id| seen.sees(id)).cloned());
        }
    }
    variables
}
