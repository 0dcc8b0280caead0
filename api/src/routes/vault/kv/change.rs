//! The steps that all changes of a path share. The log decides about the privileges on each key.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::feature_level::VAULT_MIGRATION;
use conclave_domain::model::kv::{KvCommand, KvPath};
use conclave_domain::model::outcome::Reply;
use conclave_domain::model::records::RequestId;
use conclave_domain::rules::kv;
use conclave_domain::types::id::ResourceId;
use conclave_domain::types::text;
use http::StatusCode;
use http::header::CONTENT_TYPE;
use zeroize::Zeroizing;

use super::json::Object;
use super::versions::SeenPath;
use crate::routes::vault::body::{has_no_fields, refused};

const MERGE_PATCH: &str = "application/merge-patch+json";

/// Keeps callers who can change nothing in a path out of the log, and lets the others look at it.
pub(super) async fn authorize<R>(
    call: &mut RequestContext,
    path: &KvPath,
    look: impl Fn(SeenPath<'_>) -> R,
) -> Result<R, ApiError> {
    call.check_write(|view, caller| {
        let (state, caller) = (view.state, caller.as_subject());
        kv::may_write(state, caller, path)
            .then(|| look(SeenPath { state, caller, path }))
            .ok_or(ApiError::FORBIDDEN)
    })
    .await
}

/// Whether the cluster accepts the commands for deletions and settings.
pub(super) fn has_lifecycle(call: &mut RequestContext) -> bool {
    call.version().view().state.feature_level() >= VAULT_MIGRATION
}

pub(super) fn require_merge_patch(call: &RequestContext) -> Result<(), ApiError> {
    let media_type = call.header(CONTENT_TYPE.as_str()).and_then(|text| text.split(';').next());
    if media_type.is_some_and(|text| text.trim().eq_ignore_ascii_case(MERGE_PATCH)) {
        return Ok(());
    }
    let text = format!("PATCH requires the header Content-Type: {MERGE_PATCH}");
    Err(ApiError::Plain(StatusCode::UNSUPPORTED_MEDIA_TYPE, text))
}

/// The body, whatever its media type. An empty one is an empty object.
pub(super) async fn take_json(call: &mut RequestContext) -> Result<Zeroizing<String>, ApiError> {
    let bytes_max = call.services.settings().body_bytes_max;
    let body = call.take_body(bytes_max).await?;
    text::setting(if has_no_fields(&body) { b"{}" } else { &body })
        .ok_or_else(|| refused("failed to parse JSON input: the request body is not valid UTF-8"))
}

/// Reports the fields that the handler has not used.
pub(super) fn ignore(call: &RequestContext, fields: &Object<'_>) {
    for (name, value) in fields {
        // Only a short value can be a zero value; a longer one may be a secret.
        let short = Some(value.get()).filter(|text| text.len() <= "false".len());
        match short.and_then(|text| serde_json::from_str(text).ok()) {
            Some(value) => call.unread.add_json(name, &value),
            None => call.unread.add(name),
        }
    }
}

/// Adds the audit event for one variable. `did` and `verb` are the past tense and the infinitive.
pub(super) fn add_event(
    call: &mut RequestContext,
    operation: &'static str,
    (did, verb): (&str, &str),
    id: &ResourceId,
) {
    let user = call.user();
    let (did, tried) = (format!("{user} {did} {id}"), format!("{user} tried to {verb} {id}"));
    call.add_audit_event("update", operation, vec![("resource".into(), id.to_text())], did, tried);
}

/// Adds the audit event for a part of a path or mount, which `what` names.
pub(super) fn add_path_event(
    call: &mut RequestContext,
    (message_id, operation): (&'static str, &'static str),
    (did, verb): (&str, &str),
    (what, path): (&str, &KvPath),
) {
    let (user, what) = (call.user(), format!("{what} of {}", path.as_str()));
    let (did, tried) = (format!("{user} {did} {what}"), format!("{user} tried to {verb} {what}"));
    let subject = vec![("path".into(), call.path.clone())];
    call.add_audit_event(message_id, operation, subject, did, tried);
}

pub(super) fn request_id(call: &RequestContext) -> Result<RequestId, ApiError> {
    call.command_id(&[0; 32])
}

pub(super) async fn propose(
    call: &mut RequestContext,
    id: RequestId,
    command: KvCommand,
) -> Result<Reply, ApiError> {
    let actor = Actor::Role(call.caller()?.role.clone());
    call.propose(id, actor, Command::Kv(command)).await
}
