//! `MOUNT/metadata/PATH`: the versions and custom metadata of a path, and its permanent deletion.

use std::collections::BTreeMap;

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::time::milliseconds;
use conclave_domain::model::kv::{KvCommand, KvPath, KvSettings};
use conclave_domain::rules::kv;
use http::StatusCode;
use serde_json::json;

use super::change::{
    add_event, add_path_event, authorize, has_lifecycle, ignore, propose, request_id,
    require_merge_patch, take_json,
};
use super::json::object;
use super::settings;
use super::target::{Target, response};
use super::trash::destroy_deleted_keys;
use super::versions::SeenPath;
use crate::routes::vault::body::refused;

const METADATA: &str = "the metadata";

pub(super) async fn show(
    call: &mut RequestContext,
    path: &KvPath,
) -> Result<ApiResponse, ApiError> {
    add_path_event(call, ("list", "show"), ("read", "read"), (METADATA, path));
    let data = call.scan(|view, caller, _| {
        let seen = SeenPath { state: view.state, caller: caller.as_subject(), path };
        let history = seen.history_for("metadata")?;
        let versions =
            history.versions.iter().map(|one| (one.number, seen.state_of(&history, one)));
        // As in Vault, this is 0 until the limit has been reached.
        let is_full = view.state.kv_lifecycle(path).is_some_and(|one| one.has_reached_limit);
        let oldest =
            history.versions.first().map(|one| one.number).filter(|number| is_full || *number > 1);
        let own = kv::own_settings(view.state, path);
        let updated_at = history.versions.last().map_or(history.created_at, |one| one.created_at);
        Ok(json!({
            "current_version": history.current_version(),
            "oldest_version": oldest.unwrap_or(0),
            "versions": versions.collect::<BTreeMap<_, _>>(),
            "created_time": milliseconds(history.created_at),
            "updated_time": milliseconds(updated_at),
            "custom_metadata": seen.custom_metadata(),
            "max_versions": own.max_versions,
            "cas_required": own.cas_required,
            "delete_version_after": "0s",
        }))
    });
    let data = data.await?;
    Ok(response(call, &data))
}

pub(super) async fn update(
    call: &mut RequestContext,
    target: &Target,
    is_patch: bool,
) -> Result<ApiResponse, ApiError> {
    let path = target.path()?;
    add_path_event(call, ("update", "update"), ("updated", "update"), (METADATA, path));
    if is_patch {
        require_merge_patch(call)?;
    }
    let found = authorize(call, path, |seen| {
        let stored = seen.state.kv_history(path).is_some_and(|one| one.custom_metadata.is_some());
        let imported = if stored { None } else { seen.custom_metadata() };
        kv::may_write_metadata(seen.state, seen.caller, path, is_patch)
            .then(|| (seen.history().is_ok(), imported, kv::mount_settings(seen.state, path)))
    });
    let (exists, imported, of_mount) = found.await?.ok_or(ApiError::FORBIDDEN)?;
    let body = take_json(call).await?;
    let mut fields = object(&body, "the request body")?;
    let named = settings::take(&mut fields)?;
    let custom = fields.remove("custom_metadata").map_or("null", |value| value.get());
    let mut custom = parse_custom(custom, is_patch)?;
    ignore(call, &fields);
    call.refuse_ignored_protections()?;
    let change = named.unwrap_or_default();
    if is_patch && let Some(custom) = &mut custom {
        for (name, value) in imported.unwrap_or_default() {
            custom.entry(name).or_insert(Some(value));
        }
    }
    // During an upgrade, the default settings must not need the new command.
    let changes_settings = named.is_some() && has_lifecycle(call)
        || change.applied_to(KvSettings::default()) != KvSettings::default();
    if is_patch || changes_settings {
        let command =
            KvCommand::ChangeMetadata { path: path.clone(), settings: change, custom, is_patch };
        propose(call, request_id(call)?, command).await??;
    } else if custom.is_some() || !exists && !target.deletes_like_vault {
        let entries = custom.into_iter().flatten().filter_map(|(name, value)| Some((name, value?)));
        let command = KvCommand::SetMetadata(path.clone(), entries.collect());
        propose(call, request_id(call)?, command).await??;
    }
    if of_mount.cas_required && change.cas_required == Some(false) {
        call.warn(
            "cas_required is false for this path, but the mount still requires check-and-set",
        );
        return Ok(response(call, &()));
    }
    Ok(ApiResponse::empty(StatusCode::NO_CONTENT))
}

/// In a patch, null removes an entry.
fn parse_custom(
    json: &str,
    is_patch: bool,
) -> Result<Option<BTreeMap<String, Option<String>>>, ApiError> {
    let parsed = serde_json::from_str::<Option<BTreeMap<String, Option<String>>>>(json).ok();
    parsed
        .filter(|custom| is_patch || custom.iter().flatten().all(|(_, value)| value.is_some()))
        .ok_or_else(|| refused("custom_metadata must be an object with string values"))
}

pub(super) async fn purge(
    call: &mut RequestContext,
    path: &KvPath,
) -> Result<ApiResponse, ApiError> {
    add_path_event(call, ("update", "delete"), ("deleted", "delete"), (METADATA, path));
    for id in authorize(call, path, |seen| seen.variables().cloned().collect::<Vec<_>>()).await? {
        add_event(call, "destroy", ("destroyed all versions of", "destroy all versions of"), &id);
    }
    propose(call, request_id(call)?, KvCommand::Purge(path.clone())).await??;
    if !destroy_deleted_keys(call, path).await? {
        // Vault's clients read warnings only from a body.
        return Ok(response(call, &()));
    }
    Ok(ApiResponse::empty(StatusCode::NO_CONTENT))
}
