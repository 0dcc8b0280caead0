//! `POST`, `PATCH` and `PUT /policies/{account}/policy/{id}`: loads a policy. It is planned here on
//! one view, and planned again if something that it has read has changed before the commit.

use std::sync::Arc;

use conclave_api_core::audit::AuditEvent;
use conclave_api_core::blocking::{off_runtime, polled_off_runtime};
use conclave_api_core::capacity::{Lane, SMALL_CHANGE_BYTES};
use conclave_api_core::credentials::access_token::VerifiedToken;
use conclave_api_core::credentials::api_keys::api_key_digest;
use conclave_api_core::credentials::random::fill_random;
use conclave_api_core::error::ApiError;
use conclave_api_core::ports::View;
use conclave_api_core::request::authorize;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::policies::{CreatedRole, LoadImpact, PolicyLoaded};
use conclave_domain::access::rbac;
use conclave_domain::model::command::{Actor, Command, LoadMode};
use conclave_domain::model::outcome::{Outcome, Rejection};
use conclave_domain::model::removal::removed_row;
use conclave_domain::state::State;
use conclave_domain::types::budget::Budget;
use conclave_domain::types::digest::{hex, sha256};
use conclave_domain::types::id::ResourceId;
use conclave_domain::types::text;
use conclave_domain::types::time::LogIndex;
use conclave_policy::edit::generated_edits;
use conclave_policy::{IgnoredChange, LoadRequest, ParseRejection, PolicyError, PolicyErrorCode};
use http::StatusCode;
use http::header::{HeaderName, HeaderValue};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use super::{dry_run, undo_header};
use crate::policy_load::attempts::attempts;
use crate::policy_load::audit_events;
use crate::policy_load::complete::{FreshKey, complete_plan};
use crate::policy_load::file_warnings::file_warnings;
use crate::policy_load::forecast::{Forecast, entry_events};
use crate::policy_load::impact::impact;
use crate::policy_load::overtaken::check_overtaken;
use crate::policy_load::plan::{PlanError, plan_load};

/// With a retry, a client sends the last log index that it had seen before its first attempt.
const RETRY_SINCE_HEADER: &str = "x-conclave-retry-since";
/// With the value `impact`, the response says what the load deletes and restores.
const REPORT_HEADER: &str = "x-conclave-report";
/// The header that lists the changes that an append ignored.
const IGNORED_CHANGES_HEADER: HeaderName = HeaderName::from_static("x-conclave-ignored-changes");
/// Longest value of that header, without the note that there are more.
const IGNORED_BYTES_MAX: usize = 4 << 10;
/// Characters to escape in items of that header.
const HEADER_ESCAPES: &AsciiSet = &CONTROLS.add(b',').add(b'%');

pub(crate) async fn append(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    polled_off_runtime(load(call, LoadMode::Append)).await
}

pub(crate) async fn update(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    polled_off_runtime(load(call, LoadMode::Update)).await
}

pub(crate) async fn replace(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    polled_off_runtime(load(call, LoadMode::Replace)).await
}

fn advise_splitting(error: ApiError) -> ApiError {
    let ApiError::BodyTooLarge { .. } = error else { return error };
    ApiError::Plain(StatusCode::PAYLOAD_TOO_LARGE, ParseRejection::TooLong.to_string())
}

async fn load(call: &mut RequestContext, mode: LoadMode) -> Result<ApiResponse, ApiError> {
    let target = call.id()?;
    let dry = call.boolean("dryRun")?;
    let operation = match (dry, mode) {
        (true, _) => "validate",
        (false, LoadMode::Append) => "create",
        (false, LoadMode::Update | LoadMode::Replace) => "update",
    };
    let user = call.user();
    call.audit_events.push(AuditEvent {
        message_id: "policy",
        operation: operation.into(),
        user: Some(user.clone()),
        subject: vec![("policy".into(), target.to_string())],
        policy: Some((target.to_string(), 0)),
        success_message: format!("{user} validated policy {target}"),
        failure_message: "Failed to load policy".to_owned(),
        ..AuditEvent::default()
    });
    // Check the permission before reading the text.
    call.check_write(|view, caller| check_load_permission(view.state, caller, &target, mode))
        .await?;
    // Before the text is read, which can take seconds.
    let began = if dry { LogIndex(0) } else { beginning(call).await? };
    let bytes_max = call.services.settings().policy_bytes_max;
    let bytes = call.take_body(bytes_max).await.map_err(advise_splitting)?;
    let text: Arc<str> = text::decode(&bytes).map(Arc::from).map_err(|odd| {
        let error = PolicyError::Syntax { message: odd.message(&bytes), location: odd.location };
        if dry { dry_run::invalid_policy(&error, &target) } else { policy_error(&error) }
    })?;
    let (rules, depth_max) = {
        let settings = call.services.settings();
        (settings.rules_for_policies(), settings.group_depth_max)
    };
    let (mut prepared, index) = (None, call.services.journal_index.clone());
    let wants_access = dry && call.query.is_true("access");
    // A command or form names its changes itself.
    let wants_impact = call.headers.get(REPORT_HEADER).is_some_and(|value| value == "impact")
        || (mode == LoadMode::Replace && (wants_access || !dry))
        || (wants_access && generated_edits(&target, &text).is_none());
    let mut plan = |view: &View<'_>, state: &State, caller: &VerifiedToken, budget: Budget<'_>| {
        // The log repeats this check.
        check_load_permission(&state.unrecorded(), caller, &target, mode)?;
        let request =
            LoadRequest { policy: &target, mode, text: &text, actor: caller.as_subject(), rules };
        let plan = plan_load(state, &request, &mut prepared, depth_max, budget);
        let mut plan = plan.map_err(|error| match error {
            PlanError::Policy(error) if dry => dry_run::invalid_policy(&error, &target),
            PlanError::Policy(error) => policy_error(&error),
            PlanError::Refused(refusal) => refusal,
        })?;
        plan.warnings.extend(file_warnings(view.state, &request));
        let impact = wants_impact.then(|| impact(view, &index, &request, &plan.changes, budget));
        Ok::<_, ApiError>((plan, impact.transpose()?.flatten()))
    };
    if dry {
        call.read_barrier().await?;
        call.refresh_view();
        let body = call.scan(|view, caller, budget| {
            let (plan, impact) = plan(view, view.state, caller, budget)?;
            let parent = wants_access
                .then(|| conclave_policy::parent_branch(target.identifier(), text.as_bytes()));
            dry_run::response(view, plan, impact, wants_access, parent.flatten(), caller, budget)
        });
        let body = body.await?.into();
        return Ok(ApiResponse::json_bytes(call.hold_response(body)?));
    }
    let expected_version = call.number("expected_version", 0..=u32::MAX)?;
    let command_id = call.command_id(&sha256(text.as_bytes()))?;
    let text_sha256 = hex(&sha256(text.as_bytes()));
    let actor = Actor::Role(call.caller()?.role.clone());
    for attempt in attempts(&call.services) {
        // The barrier of the beginning covers the first plan, and the log checks what that plan reads.
        if attempt == 0 && call.is_in_sync() {
            call.refresh_view();
        } else {
            call.linearizable_barrier().await?;
        }
        let cipher = call.services.cipher()?;
        // Only success is final: a retry after an error is planned again, since the cause may be
        // gone.
        if let Some(Ok(Outcome::PolicyLoaded { version })) = call.previous_reply(&command_id)? {
            call.audit_events = audit_events::events_for_changes(&user, &target, &[]);
            for event in &mut call.audit_events {
                event.policy = Some((target.to_string(), version));
            }
            call.with_view(|view, caller| {
                check_load_permission(view.state, caller, &target, mode)
            })?;
            let active_keys = call.valid_api_keys_of_command(&cipher, &command_id)?;
            let answer = response(call, &active_keys, version, &[], None);
            return Ok(undo_header::add(call, &command_id, answer).await);
        }
        let planning = |view: &View<'_>, caller: &VerifiedToken, budget: Budget<'_>| {
            let mut recording = view.state.recording();
            let versions = expected_version.and_then(|_| recording.policy_versions(&target));
            let newest = versions.and_then(|all| all.keys().next_back().copied()).unwrap_or(0);
            let (mut plan, impact) = plan(view, &recording, caller, budget)?;
            check_overtaken(view, began, &plan)?;
            let (reads, since) = (recording.take_reads(), Some(view.applied));
            plan.set_precondition(view.state.precondition(target.account(), &reads, since));
            Ok((plan, impact, newest))
        };
        let lane = if text.len() <= SMALL_CHANGE_BYTES { Lane::SmallLoads } else { Lane::General };
        let turn = call.turn_in(lane).await?;
        let (mut plan, impact, newest) = off_runtime(|| call.with_budget(planning))?;
        drop(turn);
        if let Some(expected) = expected_version.filter(|expected| *expected != newest) {
            let text = format!(
                "{target} is at version {newest}, but version {expected} was expected; \
                 review the latest version and try again"
            );
            return Err(ApiError::Plain(StatusCode::CONFLICT, text));
        }
        let (warnings, ignored) = (plan.warnings.clone(), plan.ignored.clone());
        let based_on = std::mem::take(&mut plan.based_on);
        let (changes, keys) = complete_plan(&call.services, &cipher, plan).await?;
        let events = audit_events::events_for_changes(&user, &target, &changes);
        let forecast = Forecast::of(&based_on, &changes);
        let removes = forecast.is_some() || changes.iter().any(|one| removed_row(one).is_some());
        let command = Command::LoadPolicy {
            policy: target.clone(),
            mode,
            text: text.to_string(),
            text_sha256: text_sha256.clone(),
            changes,
            based_on,
        };
        match call.propose(command_id, actor.clone(), command).await? {
            Ok(Outcome::PolicyLoaded { version }) => {
                call.audit_events = events;
                if let Some(forecast) = forecast
                    && let Some(entry) =
                        entry_events(&call.services, call.log_index, &command_id).await
                    && let Some(changes) = forecast.correction(&entry)
                {
                    call.audit_events = audit_events::events_for_changes(&user, &target, changes);
                }
                for event in &mut call.audit_events {
                    event.policy = Some((target.to_string(), version));
                }
                let mut active_keys = keys;
                if call.has_idempotency_key() {
                    call.wait_for_index(call.log_index).await?;
                    // If the same request ran twice at once, the keys of the other one may be the
                    // active ones.
                    if !are_keys_active(call, &active_keys)? {
                        active_keys = call.valid_api_keys_of_command(&cipher, &command_id)?;
                    }
                }
                let mut answer = response(call, &active_keys, version, &warnings, impact);
                if removes {
                    answer = undo_header::add(call, &command_id, answer).await;
                }
                let shown = call.services.settings().ignored_changes_header && !ignored.is_empty();
                return Ok(if shown {
                    answer.header(IGNORED_CHANGES_HEADER, ignored_changes_value(&ignored))
                } else {
                    answer
                });
            }
            Ok(other) => {
                return Err(ApiError::Internal(format!(
                    "unexpected reply to a policy load: {other:?}"
                )));
            }
            Err(Rejection::Stale { .. }) => {
                tracing::debug!(%target, "policy.load retrying after a concurrent change");
            }
            Err(in_use @ Rejection::IssuerInUse { .. }) => {
                return Err(ApiError::InvalidPolicy {
                    message: in_use.to_string(),
                    position: None,
                });
            }
            Err(Rejection::Invalid(reason)) => {
                return Err(ApiError::InvalidPolicy { message: reason.into(), position: None });
            }
            Err(rejection) => return Err(rejection.into()),
        }
    }
    Err(conflict_error()?)
}

/// The last entry before the client's first attempt.
async fn beginning(call: &mut RequestContext) -> Result<LogIndex, ApiError> {
    if !call.is_view_confirmed() {
        call.linearizable_barrier().await?;
    }
    let newest = call.version().view().applied;
    let Some(value) = call.headers.get(RETRY_SINCE_HEADER) else { return Ok(newest) };
    let index = value.to_str().ok().and_then(|text| text.parse().ok()).map(LogIndex);
    index.filter(|index| *index <= newest).ok_or_else(|| {
        ApiError::Unprocessable(format!(
            "X-Conclave-Retry-Since must be a log index up to {}, got {value:?}; send the X-Conclave-Index header \
             of a response from before the first attempt",
            newest.0
        ))
    })
}

/// Whether these keys are the active ones.
fn are_keys_active(call: &mut RequestContext, keys: &[FreshKey]) -> Result<bool, ApiError> {
    call.with_unauthenticated_view(|view| {
        Ok(keys.iter().all(|(role, key)| {
            let credential = view.state.credential(role);
            credential.is_some_and(|credential| {
                credential.api_key_digest == api_key_digest(key.as_bytes())
            })
        }))
    })
}

/// The error after too many conflicts. The random delay keeps clients from colliding again.
fn conflict_error() -> Result<ApiError, ApiError> {
    let mut byte = [0_u8; 1];
    fill_random(&mut byte)?;
    Ok(ApiError::PolicyConflict { retry_after: u64::from(byte[0] % 8) + 1 })
}

/// The changes that an append ignored, as many as fit: in order, separated by commas, with other
/// characters and commas percent-encoded.
fn ignored_changes_value(ignored: &[IgnoredChange]) -> HeaderValue {
    let mut text = String::new();
    for (at, one) in ignored.iter().enumerate() {
        let one = one.to_string();
        let one = utf8_percent_encode(&one, HEADER_ESCAPES).to_string();
        if text.len() + one.len() > IGNORED_BYTES_MAX {
            text.push_str(", and more");
            break;
        }
        text.push_str(if at == 0 { "" } else { ", " });
        text.push_str(&one);
    }
    // Percent-encoded text is visible ASCII.
    HeaderValue::from_bytes(text.as_bytes()).unwrap_or_else(|_| HeaderValue::from_static("some"))
}

/// Permission to load: `create` to append, otherwise `update`; to replace, also `update` on
/// everything below.
fn check_load_permission(
    state: &State,
    caller: &VerifiedToken,
    target: &ResourceId,
    mode: LoadMode,
) -> Result<(), ApiError> {
    let privilege = match mode {
        LoadMode::Append => "create",
        LoadMode::Update | LoadMode::Replace => "update",
    };
    let _permit = authorize::require_privilege(state, caller.as_subject(), privilege, target)?;
    if mode == LoadMode::Replace {
        let prefix = format!("{}/", target.identifier());
        let mut below = state.resources_with_prefix(target.account(), &prefix);
        let allowed = |id: &ResourceId| rbac::is_allowed(state, caller.as_subject(), "update", id);
        if below.any(|(id, _)| !allowed(id)) {
            return Err(ApiError::FORBIDDEN);
        }
    }
    Ok(())
}

/// The response to a load, wiped after sending. A session cookie alone gets no API keys.
fn response(
    call: &RequestContext,
    keys: &[FreshKey],
    version: u32,
    warnings: &[String],
    impact: Option<LoadImpact>,
) -> ApiResponse {
    let roles = keys.iter().map(|(role, key)| CreatedRole {
        id: role.to_string(),
        api_key: (!call.needs_reauthentication()).then(|| key.as_str().to_owned().into()),
    });
    let loaded = PolicyLoaded {
        created_roles: roles.collect(),
        version,
        warnings: warnings.to_vec(),
        impact,
    };
    ApiResponse::secret_json(&loaded).status(StatusCode::CREATED)
}

/// The error response of a load for an invalid policy.
fn policy_error(error: &PolicyError) -> ApiError {
    match error.code() {
        PolicyErrorCode::ValidationFailed => {
            let message = error.to_string();
            let message = message.strip_prefix("policy_text ").unwrap_or(&message).to_owned();
            ApiError::InvalidField { field: "policy_text", message }
        }
        PolicyErrorCode::PolicyInvalid => ApiError::InvalidPolicy {
            message: error.to_string(),
            position: error
                .parser_location()
                .map(|location| (location.line as usize, location.column as usize)),
        },
    }
}
