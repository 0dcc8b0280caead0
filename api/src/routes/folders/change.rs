//! `POST /folders/{account}/{path}`: sets, imports, copies or deletes secrets, all in one log entry.

use conclave_api_core::commit::CommitError;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::budget::off_runtime;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::folders::{FolderChangeResult, KeyAction};
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::event::Event;
use conclave_domain::model::feature_level;
use conclave_domain::model::records::RequestId;
use conclave_domain::types::id::ResourceId;

use super::audit::{self, Activity};
use super::names::folder_in_url;
use super::plan::{AddedVersions, Plan, refusal};
use super::{input, reader};
use crate::routes::policies::undo_header;

/// Larger than other bodies, so that a value of the maximum size fits in Base64.
const BODY_BYTES_MAX: usize = 4 << 20;

pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (folder, is_dry_run) = (folder_in_url(call)?, call.boolean("dryRun")?);
    let outcome = change(call, &folder, is_dry_run).await;
    let activity = if is_dry_run { Activity::PreviewChange } else { Activity::ChangeFolder };
    audit::finish(call, activity, &folder, outcome)
}

async fn change(
    call: &mut RequestContext,
    folder: &ResourceId,
    is_dry_run: bool,
) -> Result<ApiResponse, ApiError> {
    let body = call.take_body(BODY_BYTES_MAX).await?;
    // The log cannot repeat a comparison or a copy, so they must not use an outdated value or permission.
    if !call.is_view_confirmed() {
        call.write_barrier().await?;
    }
    let id = call.command_id(&[0; 32])?;
    let turn = call.scan_turn().await?;
    let Plan { mut keys, write, descriptions, warnings } =
        off_runtime(|| prepare(call, folder, &body, &id, is_dry_run))?;
    drop((turn, body));
    if is_dry_run {
        for (_, key) in &mut keys {
            key.version = None;
        }
    } else if !write.values.is_empty() {
        let actor = Actor::Role(call.caller()?.role.clone());
        let reply = call.propose(id, actor, Command::WriteFolder(write, descriptions)).await?;
        reply.map_err(|rejection| refusal(folder, rejection))?;
        // The change is made, so an error only omits the versions.
        let added =
            call.wait_for_index(call.log_index).await.and_then(|()| added_versions(call, &id));
        for (variable, key) in &mut keys {
            if matches!(key.action, KeyAction::Added | KeyAction::Changed) {
                let new = |added: &AddedVersions| added.get(variable).map(|version| version.0);
                key.version = added.as_ref().ok().and_then(|added| new(added).or(key.version));
            }
        }
    }
    let is_written =
        |action| matches!(action, KeyAction::Added | KeyAction::Changed | KeyAction::Deleted);
    let has_written = !is_dry_run && keys.iter().any(|(_, key)| is_written(key.action));
    let keys = keys.into_iter().map(|(_, key)| key).collect();
    let response = ApiResponse::json(&FolderChangeResult { keys, warnings });
    Ok(if has_written { undo_header::add_always(call, &id, response).await } else { response })
}

fn prepare(
    call: &mut RequestContext,
    folder: &ResourceId,
    body: &[u8],
    id: &RequestId,
    is_dry_run: bool,
) -> Result<Plan, ApiError> {
    let input = input::parse(call, folder, body)?;
    call.refuse_ignored_protections()?;
    let (needed, present) = (feature_level::FOLDERS, call.version().view().state.feature_level());
    if present < needed {
        return Err(ApiError::unavailable(
            CommitError::FeatureLevel { needed, present }.to_string(),
        ));
    }
    if matches!(call.previous_reply(id)?, Some(Ok(_))) {
        let added = added_versions(call, id)?;
        return reader::read(call, |reader| Plan::repeated(reader, folder, input, &added));
    }
    reader::read(call, |reader| Plan::new(reader, folder, input, is_dry_run))
}

/// They come from the history, because the state may already have newer ones.
fn added_versions(call: &mut RequestContext, id: &RequestId) -> Result<AddedVersions, ApiError> {
    let events = call.events_of_command(id)?.into_iter();
    let versions = events.filter_map(|event| {
        let Event::SecretVersionAdded { resource, version, .. } = event else { return None };
        Some((resource, version))
    });
    Ok(versions.collect())
}
