//! The v2 API: JSON requests and responses, selected by its media type in `Accept`. Changes are
//! planned on one view and committed as planned, like policy loads.

pub(crate) mod authenticator_data;
pub(crate) mod authenticators;
pub(crate) mod branches;
pub(crate) mod members;

use std::collections::BTreeSet;

use conclave_api_core::audit::AuditEvent;
use conclave_api_core::credentials::access_token::VerifiedToken;
use conclave_api_core::error::{ApiError, record_missing};
use conclave_api_core::ports::View;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::{ApiResponse, into_wiped_bytes};
use conclave_api_core::request::route_info::V2_MEDIA_TYPE;
use conclave_api_core::wire::json;
use conclave_domain::access::folder;
use conclave_domain::access::rbac::{self, Subject};
use conclave_domain::completion::branch_contents;
use conclave_domain::model::command::{Actor, Command, RequiredPrivilege};
use conclave_domain::model::event::Event;
use conclave_domain::model::outcome::Rejection;
use conclave_domain::model::precondition::Removals;
use conclave_domain::model::records::PermissionKey;
use conclave_domain::state::State;
use conclave_domain::types::digest::sha256;
use conclave_domain::types::id::{AccountName, Id, ResourceKind, RoleId};
use http::StatusCode;
use http::header::{ACCEPT, HeaderValue};
use serde::Serialize;
use serde_json::{Map, Value};

use crate::policy_load::attempts::attempts;
use crate::policy_load::plan::check_group_depth;

/// The media type of all documents. `Accept` is not echoed as in Conjur: it can be a list, or invalid.
pub(crate) const MEDIA_TYPE: HeaderValue = HeaderValue::from_static(V2_MEDIA_TYPE);
/// Largest limit, and largest offset, of a list.
const PAGE_MAX: usize = 1000;
/// Largest body.
const BODY_BYTES_MAX: usize = 1 << 20;

/// Adds the audit event, and requires that the client asked for the v2 API.
pub(super) fn start_audited(
    call: &mut RequestContext,
    message_id: &'static str,
    operation: &'static str,
    verb: &str,
    what: &str,
) -> Result<(), ApiError> {
    let (user, path) = (call.user(), call.path.clone());
    call.audit_events.push(AuditEvent {
        message_id,
        operation: operation.into(),
        user: Some(user.clone()),
        subject: vec![("edge".into(), String::new())],
        success_message: format!("{user} successfully {verb} {what} with URI path: '{path}'"),
        failure_message: format!("{user} failed to {operation} {what} with URI path: '{path}'"),
        ..AuditEvent::default()
    });
    if accepts_v2(call) {
        Ok(())
    } else {
        Err(ApiError::V2(
            StatusCode::BAD_REQUEST,
            format!(
                "CONJ00194W The api belongs to v2 APIs but it missing the version \"{V2_MEDIA_TYPE}\" in the \
                 Accept header"
            ),
        ))
    }
}

/// A response with a document.
pub(super) fn response(status: StatusCode, document: &impl Serialize) -> ApiResponse {
    let mut answer = ApiResponse::json(document).status(status);
    answer.content_type = Some(MEDIA_TYPE);
    answer
}

/// As [`response`], for a document with secrets: zeroized after sending.
pub(super) fn secret_response(status: StatusCode, document: &impl Serialize) -> ApiResponse {
    let mut answer =
        ApiResponse::json_bytes(into_wiped_bytes(json::to_zeroizing_vec(document))).status(status);
    answer.content_type = Some(MEDIA_TYPE);
    answer
}

/// Whether the client asked for the v2 API.
fn accepts_v2(call: &RequestContext) -> bool {
    let named =
        |accept: &HeaderValue| accept.to_str().is_ok_and(|accept| accept.contains(V2_MEDIA_TYPE));
    call.headers.get_all(ACCEPT).iter().any(named)
}

/// 422 with a message.
pub(super) fn unprocessable(message: impl Into<String>) -> ApiError {
    ApiError::V2(StatusCode::UNPROCESSABLE_ENTITY, message.into())
}

/// An invalid value of a parameter.
pub(super) fn invalid_parameter(parameter: &str, reason: &str) -> ApiError {
    unprocessable(format!(
        "CONJ00191W The value in the {parameter} parameter is not valid. Error: {reason}"
    ))
}

/// 404 like for a missing record, with a kind that only the v2 API has.
pub(super) fn record_not_found(kind: &str, account: &AccountName, identifier: &str) -> ApiError {
    ApiError::V2(StatusCode::NOT_FOUND, record_missing(kind, account.as_str(), identifier))
}

/// The body as a JSON object, and its digest. `refusal` words the error for any other body, from the text at which
/// parsing stopped.
pub(super) async fn read_json_object(
    call: &mut RequestContext,
    refusal: fn(&[u8]) -> String,
) -> Result<(Map<String, Value>, [u8; 32]), ApiError> {
    let body = call.take_body(BODY_BYTES_MAX).await?;
    let unparsed = match serde_json::from_slice(&body) {
        Ok(Value::Object(object)) => return Ok((object, sha256(&body))),
        Err(error) if !error.is_eof() => {
            let lines = body.split_inclusive(|byte| *byte == b'\n');
            let before: usize = lines.take(error.line().saturating_sub(1)).map(<[u8]>::len).sum();
            (before + error.column()).saturating_sub(1)
        }
        Ok(_) | Err(_) => 0,
    };
    let rest = body.get(unparsed..).unwrap_or_default().trim_ascii();
    Err(ApiError::V2(StatusCode::BAD_REQUEST, refusal(rest)))
}

/// Most characters of an invalid body that an error repeats.
const UNPARSED_CHARS_MAX: usize = 64;

/// The body of a route that accepts no secrets, so that an error can quote it. It must have a field.
pub(super) async fn read_fields(
    call: &mut RequestContext,
) -> Result<(Map<String, Value>, [u8; 32]), ApiError> {
    let refusal = |rest: &[u8]| {
        let rest: String = String::from_utf8_lossy(rest).chars().take(UNPARSED_CHARS_MAX).collect();
        format!("Invalid JSON body: unexpected token at '{rest}'")
    };
    let (object, digest) = read_json_object(call, refusal).await?;
    if object.is_empty() {
        return Err(ApiError::V2(StatusCode::BAD_REQUEST, "Empty request body".to_owned()));
    }
    Ok((object, digest))
}

/// Most characters of unknown names that an error repeats.
const UNKNOWN_NAMES_CHARS_MAX: usize = 256;

/// Refuses unknown parameters.
pub(super) fn reject_unknown_names<'a>(
    names: impl Iterator<Item = &'a str>,
    known: &[&str],
    refused: impl Fn(&str) -> String,
) -> Result<(), ApiError> {
    let mut foreign: Vec<&str> = names.filter(|name| !known.contains(name)).collect();
    foreign.dedup();
    let shown: String = foreign.join(", ").chars().take(UNKNOWN_NAMES_CHARS_MAX).collect();
    if foreign.is_empty() { Ok(()) } else { Err(unprocessable(refused(&shown))) }
}

/// The text for [`reject_unknown_names`] that most routes have.
pub(super) fn unexpected(names: &str) -> String {
    format!("The following parameters were not expected: '{names}'")
}

/// The field names of an object.
pub(super) fn names(object: &Map<String, Value>) -> impl Iterator<Item = &str> {
    object.keys().map(String::as_str)
}

/// An optional string field.
pub(super) fn string_field<'a>(
    object: &'a Map<String, Value>,
    name: &str,
) -> Result<Option<&'a str>, ApiError> {
    match object.get(name) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::String(text)) => Ok(Some(text)),
        Some(_) => Err(unprocessable(format!(
            "CONJ00192W The '{name}' parameter must be of 'type=string'"
        ))),
    }
}

/// Requires fields that are not blank; the error lists all that are missing.
pub(super) fn require_fields(object: &Map<String, Value>, needed: &[&str]) -> Result<(), ApiError> {
    let is_absent = |name: &&&str| match object.get(**name) {
        None | Some(Value::Null) => true,
        Some(Value::String(text)) => text.trim().is_empty(),
        Some(_) => false,
    };
    let absent: Vec<&str> = needed.iter().filter(is_absent).copied().collect();
    if absent.is_empty() {
        Ok(())
    } else {
        Err(unprocessable(format!("CONJ00190W Missing required parameter: {}", absent.join(", "))))
    }
}

/// The offset and limit of a list.
pub(super) fn parse_page(call: &RequestContext) -> Result<(usize, usize), ApiError> {
    let number = |name: &str, label: &str, default| {
        let Some(text) = call.query.value(name) else { return Ok(default) };
        let problem = match text.trim().parse::<i64>().map(usize::try_from) {
            Ok(Ok(number)) if number <= PAGE_MAX => return Ok(number),
            Ok(Ok(_)) => format!("less than or equal to {PAGE_MAX}"),
            Ok(Err(_)) => "greater than or equal to 0".to_owned(),
            Err(_) => format!("a number from 0 to {PAGE_MAX}"),
        };
        Err(unprocessable(format!("{label} must be {problem}")))
    };
    Ok((number("offset", "Offset", 0)?, number("limit", "Limit", PAGE_MAX)?))
}

/// Whether a text has 1 to `most` characters, all of them letters, digits or in `also`.
pub(super) fn has_only_characters(text: &str, most: usize, also: &str) -> bool {
    (1..=most).contains(&text.len())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || also.contains(c))
}

/// The owner in a body: `{"kind":…,"id":…}`.
pub(super) fn parse_owner(
    object: &Map<String, Value>,
    account: &AccountName,
    kinds: &[ResourceKind],
) -> Result<Option<RoleId>, ApiError> {
    let owner = match object.get("owner") {
        None | Some(Value::Null) => return Ok(None),
        Some(Value::Object(owner)) => owner,
        Some(_) => return Err(invalid_parameter("owner", "it must be an object")),
    };
    reject_unknown_names(names(owner), &["kind", "id"], unexpected)?;
    require_fields(owner, &["kind", "id"])?;
    let (kind, id) = (string_field(owner, "kind")?, string_field(owner, "id")?);
    let (kind, id) = (kind.unwrap_or_default(), id.unwrap_or_default());
    let id = id.strip_prefix('/').unwrap_or(id);
    let kind = kind.parse::<ResourceKind>().ok().filter(|kind| kinds.contains(kind));
    let kind = kind
        .ok_or_else(|| invalid_parameter("owner kind", "this kind of role cannot be the owner"))?;
    if !has_only_characters(id, 500, "@._/-") {
        return Err(invalid_parameter(
            "owner id",
            "it is empty, too long or has invalid characters",
        ));
    }
    let id = Id::new(account.clone(), kind, id);
    Ok(Some(id.map_err(|_too_long| invalid_parameter("owner id", "the key is too long"))?))
}

/// Whether a role exists and the caller sees or holds it.
pub(super) fn is_role_visible(state: &State, caller: Subject<'_>, role: &RoleId) -> bool {
    state.role(role).is_some()
        && (rbac::is_visible(state, caller, role) || rbac::holds(state, caller, role))
}

/// A planned change: the privileges that it needs, and its events.
pub(crate) struct PlannedChange {
    needs: Vec<RequiredPrivilege>,
    changes: Vec<Event>,
    removals: Option<Removals>,
}

impl PlannedChange {
    pub(crate) fn new(privilege: &str, resource: &Id, changes: Vec<Event>) -> Self {
        let need =
            RequiredPrivilege { privilege: privilege.to_owned(), resource: resource.clone() };
        Self { needs: vec![need], changes, removals: None }
    }

    fn delete_branch(state: &State, policy: &Id) -> Self {
        let ids = std::iter::once(policy.clone()).chain(branch_contents(state, policy));
        let changes = ids.map(|resource| Event::ResourceRemoved { resource }).collect();
        let (records, branch) = ([policy.clone()].into(), Some(policy.clone()));
        let removals = Some(Removals { records, branch, ..Removals::default() });
        Self { removals, ..Self::new("update", policy, changes) }
    }

    /// Also removes the folder permits of the deleted policies, as a policy load does.
    fn with_folder_permits(mut self, state: &State) -> Self {
        let unrecorded = self.removals.is_some().then(|| state.unrecorded());
        let state = unrecorded.as_deref().unwrap_or(state);
        let mut deleted = BTreeSet::new();
        for change in &self.changes {
            if let Event::ResourceRemoved { resource } = change {
                deleted.insert(resource);
            }
        }
        let ending = |id| folder::permits_ending_with(state, id, |one| deleted.contains(one));
        let permits: BTreeSet<PermissionKey> = deleted.iter().copied().flat_map(ending).collect();
        self.changes.extend(permits.into_iter().map(|key| Event::PermissionRemoved { key }));
        self
    }
}

/// Plans a change on a linearizable view and commits it. If what it has read changes meanwhile,
/// plans again.
pub(crate) async fn plan_and_commit(
    call: &mut RequestContext,
    account: &AccountName,
    body_digest: &[u8; 32],
    mut plan: impl FnMut(&View<'_>, &VerifiedToken) -> Result<PlannedChange, ApiError>,
) -> Result<(), ApiError> {
    let command_id = call.command_id(body_digest)?;
    let actor = Actor::Role(call.caller()?.role.clone());
    let depth_max = call.services.settings().group_depth_max;
    for _ in attempts(&call.services) {
        call.linearizable_barrier().await?;
        let (planned, based_on) = call.with_view(|current, caller| {
            let mut recording = current.state.recording();
            let view = &current.with_state(&recording);
            let planned = plan(view, caller)?.with_folder_permits(view.state);
            check_group_depth(view.state, &planned.changes, depth_max)?;
            conclave_policy::Review::new(view.state, caller.as_subject(), &planned.changes)
                .check()
                .map_err(|error| ApiError::Unprocessable(error.to_string()))?;
            view.state.account(account).ok_or(ApiError::FORBIDDEN)?;
            Ok((planned, current.state.precondition(account, &recording.take_reads(), None)))
        })?;
        if planned.changes.is_empty() {
            return Ok(());
        }
        let PlannedChange { needs, changes, removals } = planned;
        let based_on = based_on.with_removals(removals);
        let account = account.clone();
        let command =
            Command::ChangeAccount { account, required_privileges: needs, changes, based_on };
        match call.propose(command_id, actor.clone(), command).await? {
            Ok(_done) => {
                // The response is read from this node's state, which may be behind the leader.
                return call.wait_for_index(call.log_index).await;
            }
            Err(Rejection::Stale { .. }) => {
                tracing::debug!("v2.change retrying after a concurrent change");
            }
            // The permission was revoked after planning.
            Err(Rejection::NotFound { .. } | Rejection::Forbidden { .. }) => {
                return Err(ApiError::FORBIDDEN);
            }
            Err(rejection) => return Err(rejection.into()),
        }
    }
    Err(ApiError::PolicyConflict { retry_after: 1 })
}
