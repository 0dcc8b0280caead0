//! `MOUNT/metadata/PATH`: the versions and custom metadata of a path, and its permanent deletion.

use std::collections::BTreeMap;

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::ignored::quoted;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::time::milliseconds;
use conclave_domain::kv;
use conclave_domain::kv_types::{KvCommand, KvPath};
use http::StatusCode;
use serde_json::json;

use super::change::{add_event, authorize, ignore, propose, request_id, take_json};
use super::json::object;
use super::target::response;
use super::trash::destroy_deleted_keys;
use super::versions::{CustomMetadata, SeenPath};
use crate::routes::vault::body::refused;

/// Vault's settings for a path, each with the only value that is supported.
const SETTINGS: [(&str, &str); 3] =
    [("max_versions", "0"), ("cas_required", "false"), ("delete_version_after", "0s")];

pub(super) async fn show(
    call: &mut RequestContext,
    path: &KvPath,
) -> Result<ApiResponse, ApiError> {
    add_path_event(call, ("list", "show"), ("read", "read"), path);
    let data = call.scan(|view, caller, _| {
        let seen = SeenPath { state: view.state, caller: caller.as_subject(), path };
        let history = seen.history()?;
        let versions =
            history.versions.iter().map(|one| (one.number, seen.state_of(&history, one)));
        // As in Vault, this is 0 until a version has been dropped.
        let oldest = history.versions.first().map(|one| one.number).filter(|number| *number > 1);
        let updated_at = history.versions.last().map_or(history.created_at, |one| one.created_at);
        Ok(json!({
            "current_version": history.current_version(),
            "oldest_version": oldest.unwrap_or(0),
            "versions": versions.collect::<BTreeMap<_, _>>(),
            "created_time": milliseconds(history.created_at),
            "updated_time": milliseconds(updated_at),
            "custom_metadata": seen.custom_metadata(),
            "max_versions": 0,
            "cas_required": false,
            "delete_version_after": "0s",
        }))
    });
    let data = data.await?;
    Ok(response(call, &data))
}

pub(super) async fn update(
    call: &mut RequestContext,
    path: &KvPath,
) -> Result<ApiResponse, ApiError> {
    add_path_event(call, ("update", "update"), ("updated", "update"), path);
    let exists = authorize(call, path, |seen| {
        kv::may_add_keys(seen.state, seen.caller, path).then(|| seen.history().is_ok())
    });
    let exists = exists.await?.ok_or(ApiError::FORBIDDEN)?;
    let body = take_json(call).await?;
    let mut fields = object(&body, "the request body")?;
    for (name, supported) in SETTINGS {
        let value = fields.remove(name).map_or("", |value| value.get().trim_matches('"'));
        if !["", "null", "0", supported].contains(&value) {
            return Err(refused(format!(
                "{name} cannot be changed, got {}; omit it or set it to {supported}",
                quoted(value)
            )));
        }
    }
    let custom = fields.remove("custom_metadata").map_or("null", |value| value.get());
    let custom: Option<CustomMetadata> = serde_json::from_str(custom)
        .map_err(|_other_type| refused("custom_metadata must be an object with string values"))?;
    ignore(call, &fields);
    call.refuse_ignored_protections()?;
    if custom.is_some() || !exists {
        let command = KvCommand::SetMetadata(path.clone(), custom.unwrap_or_default());
        propose(call, request_id(call)?, command).await??;
    }
    Ok(ApiResponse::empty(StatusCode::NO_CONTENT))
}

pub(super) async fn purge(
    call: &mut RequestContext,
    path: &KvPath,
) -> Result<ApiResponse, ApiError> {
    add_path_event(call, ("update", "delete"), ("deleted", "delete"), path);
    for id in authorize(call, path, |seen| seen.variables().cloned().collect::<Vec<_>>()).await? {
        add_event(call, "destroy", ("destroyed all versions of", "destroy all versions of"), &id);
    }
    propose(call, request_id(call)?, KvCommand::Purge(path.clone())).await??;
    destroy_deleted_keys(call, path).await?;
    Ok(ApiResponse::empty(StatusCode::NO_CONTENT))
}

fn add_path_event(
    call: &mut RequestContext,
    (message_id, operation): (&'static str, &'static str),
    (did, verb): (&str, &str),
    path: &KvPath,
) {
    let (user, what) = (call.user(), format!("the metadata of {}", path.as_str()));
    let (did, tried) = (format!("{user} {did} {what}"), format!("{user} tried to {verb} {what}"));
    call.add_audit_event(
        message_id,
        operation,
        vec![("path".into(), call.path.clone())],
        did,
        tried,
    );
}
