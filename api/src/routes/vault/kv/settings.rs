//! The settings that mounts and paths share, and `MOUNT/config`, which has those of a mount.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::ignored::quoted;
use conclave_api_core::request::response::ApiResponse;
use conclave_domain::model::kv::{KvCommand, KvPath, SettingsChange};
use conclave_domain::model::records::SECRET_VERSIONS_KEPT;
use conclave_domain::rules::kv;
use http::StatusCode;
use serde_json::json;

use super::change::{add_path_event, ignore, propose, request_id, take_json};
use super::json::{Object, object};
use super::target::response;
use crate::routes::vault::body::refused;

pub(super) fn show(call: &mut RequestContext, mount: &KvPath) -> Result<ApiResponse, ApiError> {
    add_path_event(call, ("list", "show"), ("read", "read"), ("the settings", mount));
    let settings = call.with_view(|view, caller| {
        let may_read = kv::may_read_settings(view.state, caller.as_subject(), mount);
        may_read.then(|| kv::mount_settings(view.state, mount)).ok_or(ApiError::FORBIDDEN)
    })?;
    let data = json!({
        "max_versions": settings.max_versions,
        "cas_required": settings.cas_required,
        "delete_version_after": "0s",
    });
    Ok(response(call, &data))
}

pub(super) async fn update(
    call: &mut RequestContext,
    mount: &KvPath,
) -> Result<ApiResponse, ApiError> {
    add_path_event(call, ("update", "update"), ("updated", "update"), ("the settings", mount));
    call.check_write(|view, caller| {
        let is_permitted = kv::may_configure(view.state, caller.as_subject(), mount);
        is_permitted.then_some(()).ok_or(ApiError::FORBIDDEN)
    })
    .await?;
    let body = take_json(call).await?;
    let mut fields = object(&body, "the request body")?;
    let change = take(&mut fields)?.unwrap_or_default();
    ignore(call, &fields);
    call.refuse_ignored_protections()?;
    propose(call, request_id(call)?, KvCommand::Configure(mount.clone(), change)).await??;
    Ok(ApiResponse::empty(StatusCode::NO_CONTENT))
}

/// Removes the settings from the fields of a request; `None` if it names none. Vault's command line sends them as text.
pub(super) fn take<'a>(fields: &mut Object<'a>) -> Result<Option<SettingsChange>, ApiError> {
    let mut text_of = |name: &str| -> Option<&'a str> {
        let text = fields.remove(name)?.get().trim_matches('"');
        (!["", "null"].contains(&text)).then_some(text)
    };
    let (count, flag, delay) =
        (text_of("max_versions"), text_of("cas_required"), text_of("delete_version_after"));
    if let Some(delay) = delay.filter(|text| !["0", "0s", "0m", "0h"].contains(text)) {
        return Err(refused(format!(
            "delete_version_after cannot be changed, got {}; omit it or set it to 0s",
            quoted(delay)
        )));
    }
    let max_versions = count.map(|text| {
        text.parse::<u32>().map_err(|_not_a_number| {
            refused(format!(
                "max_versions must be a number from 0 to {SECRET_VERSIONS_KEPT}, got {}",
                quoted(text)
            ))
        })
    });
    let cas_required = flag.map(|text| match text.to_ascii_lowercase().as_str() {
        "true" | "1" => Ok(true),
        "false" | "0" => Ok(false),
        _ => Err(refused(format!("cas_required must be true or false, got {}", quoted(text)))),
    });
    let change = SettingsChange {
        max_versions: max_versions.transpose()?,
        cas_required: cas_required.transpose()?,
    };
    Ok(count.or(flag).or(delay).map(|_| change))
}
