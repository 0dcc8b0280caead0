//! The steps that all changes of a path share. The log decides about the privileges on each key.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_domain::command::{Actor, Command};
use conclave_domain::id::ResourceId;
use conclave_domain::kv_types::{KvCommand, KvPath};
use conclave_domain::outcome::Reply;
use conclave_domain::records::RequestId;
use conclave_domain::{kv, text};
use zeroize::Zeroizing;

use super::json::Object;
use super::versions::SeenPath;
use crate::routes::vault::body::refused;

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

/// The body, whatever its media type. An empty one is an empty object.
pub(super) async fn take_json(call: &mut RequestContext) -> Result<Zeroizing<String>, ApiError> {
    let bytes_max = call.services.settings().body_bytes_max;
    let body = call.take_body(bytes_max).await?;
    text::setting(if body.trim_ascii().is_empty() { b"{}" } else { &body })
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
