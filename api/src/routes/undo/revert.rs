//! `POST /undo/{account}/{index}`: reverts a change, or previews that. The plan that is made here explains
//! refusals; the log makes its own.

use std::sync::Arc;

use conclave_api_core::blocking::polled_off_runtime;
use conclave_api_core::console::login_changes::undo_changes_login;
use conclave_api_core::error::ApiError;
use conclave_api_core::journal_index::JournalIndex;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::request::secret_value::seal_moved_values;
use conclave_api_types::undo::UndoResult;
use conclave_domain::access::rbac;
use conclave_domain::journal::undo::Plan;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::journal::JournalCommand;
use conclave_domain::model::outcome::Rejection;
use conclave_domain::model::records::RequestId;
use conclave_domain::preview::access_change::Preview;
use conclave_domain::types::budget::Budget;
use conclave_domain::types::id::{ResourceId, ResourceKind};
use conclave_domain::types::time::LogIndex;
use conclave_policy::{PolicyError, ResolveRejection};
use http::StatusCode;
use serde_json::json;

use super::conflicts;
use super::report::Report;
use super::viewer::{Viewer, requested_account, requested_entry};
use crate::policy_load::plan::{PlanError, review_undo};
use crate::routes::journal::unreadable;
use crate::routes::policies::dry_run::access_document;

pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    requested_account(call)?;
    let (entry, is_dry_run, user) = (requested_entry(call)?, call.boolean("dryRun")?, call.user());
    let (operation, did, to_do) = if is_dry_run {
        ("validate", "previewed the undo of", "preview the undo of")
    } else {
        ("undo", "undid", "undo")
    };
    call.add_audit_event(
        "policy",
        operation,
        vec![("index".into(), entry.0.to_string())],
        format!("{user} {did} change {}", entry.0),
        format!("{user} failed to {to_do} change {}", entry.0),
    );
    call.linearizable_barrier().await?;
    let result = if is_dry_run {
        preview(call, entry).await?
    } else {
        polled_off_runtime(async { commit(call, entry).await.map(Report::document) }).await?
    };
    Ok(ApiResponse::json(&result))
}

async fn preview(call: &mut RequestContext, entry: LogIndex) -> Result<UndoResult, ApiError> {
    with_plan(call, entry, |viewer, plan, budget| {
        let preview = Preview::of_effects(viewer.state, &plan.effects, budget)?
            .restoring(plan.restored_variables());
        let moves = plan.moves();
        let access = Some(access_document(&if moves.is_empty() {
            preview.access_changes(viewer.subject, budget)?
        } else {
            preview.moved_access(&moves, viewer.subject, budget)?
        }));
        Ok(UndoResult { access, ..Report::planned(viewer, plan).document() })
    })
    .await
}

async fn commit(call: &mut RequestContext, entry: LogIndex) -> Result<Report, ApiError> {
    let command_id = call.command_id(&[0; 32])?;
    if let Some(Ok(_)) = call.previous_reply(&command_id)? {
        return repeated(call, entry, &command_id).await;
    }
    let needs_proof = call.needs_reauthentication();
    let cipher = call.services.cipher();
    let planned = with_plan(call, entry, |viewer, plan, budget| {
        if needs_proof && undo_changes_login(&plan) {
            return Err(ApiError::ReauthenticationRequired);
        }
        let moves = plan.moves();
        let command = if moves.is_empty() {
            JournalCommand::Undo(entry)
        } else {
            let values = seal_moved_values(viewer.view, &*cipher?, viewer.subject, &moves, budget)?;
            JournalCommand::UndoMove(entry, values)
        };
        Ok((Report::planned(viewer, plan), command))
    });
    let (mut planned, command) = planned.await?;
    let actor = Actor::Role(call.caller()?.role.clone());
    if let Err(rejection) = call.propose(command_id, actor, Command::Journal(command)).await? {
        // Another change came first. A new plan has the details that the rejection lacks.
        call.wait_for_index(call.log_index).await?;
        return with_plan(call, entry, |_, _, _| Err(rejection.into())).await;
    }
    // The undo has succeeded, so a node that is slow to apply it reports the plan instead of an error.
    planned.index = Some(LogIndex(call.log_index));
    if call.wait_for_index(call.log_index).await.is_ok() {
        // The view is unauthenticated because the undo may have removed the caller.
        let _unreadable = call.with_unauthenticated_view(|view| {
            planned.read_outcome(view, &command_id).map_err(unreadable)
        });
    }
    let events = planned.audit_events(&call.user());
    call.audit_events.extend(events);
    Ok(planned)
}

/// The report for a request that the log has applied before. A new plan finds what the undo has left out.
async fn repeated(
    call: &mut RequestContext,
    entry: LogIndex,
    command: &RequestId,
) -> Result<Report, ApiError> {
    let (account, now) = (call.account()?.clone(), call.now);
    call.scan(|view, caller, _| {
        let viewer = Viewer::new(view, caller, &account, now)?;
        let mut report = match viewer.plan(entry)? {
            Ok(plan) => Report::planned(&viewer, plan),
            Err(_) => Report::empty(&viewer, entry),
        };
        report.read_outcome(view, command).map_err(unreadable)?;
        Ok(report)
    })
    .await
}

/// Calls `work` with a plan that is allowed and has no conflicts.
async fn with_plan<T>(
    call: &mut RequestContext,
    entry: LogIndex,
    work: impl FnOnce(&Viewer<'_>, Plan, Budget<'_>) -> Result<T, ApiError>,
) -> Result<T, ApiError> {
    let (now, settings) = (call.now, Arc::clone(&call.services.settings()));
    let (account, index) = (call.account()?.clone(), call.services.journal_index.clone());
    call.scan(|view, caller, budget| {
        let viewer = Viewer::new(view, caller, &account, now)?;
        let plan = match viewer.plan(entry)? {
            Err(Rejection::UndoExpired) => return Err(expired(&viewer, &index, entry, budget)?),
            Err(Rejection::Forbidden { resource, .. }) if resource.kind() == ResourceKind::User => {
                return Err(only_admin());
            }
            Err(Rejection::Forbidden { resource, .. })
                if resource.kind() == ResourceKind::Folder =>
            {
                return Err(only_deleters(&viewer, entry, &resource));
            }
            Err(Rejection::Forbidden { resource, privilege, .. }) => {
                let name = if rbac::is_visible(view.state, viewer.subject, &resource) {
                    resource.to_string()
                } else if resource.kind() == ResourceKind::Variable {
                    "a secret that it affects".to_owned()
                } else {
                    "a policy that it affects".to_owned()
                };
                let text = format!(
                    "undoing change {} requires the {privilege} privilege on {name}",
                    entry.0
                );
                return Err(ApiError::Plain(StatusCode::FORBIDDEN, text));
            }
            plan => plan?,
        };
        conflicts::check(&viewer, &plan)?;
        review_undo(view.state, viewer.subject, &plan, &settings, budget).map_err(refusal)?;
        work(&viewer, plan, budget)
    })
    .await
}

fn refusal(error: PlanError) -> ApiError {
    match error {
        PlanError::Policy(PolicyError::Resolve {
            rejection: ResolveRejection::AdminRestriction,
            ..
        }) => only_admin(),
        PlanError::Policy(error) => ApiError::Unprocessable(error.to_string()),
        PlanError::Refused(refusal) => refusal,
    }
}

fn only_deleters(viewer: &Viewer<'_>, entry: LogIndex, folder: &ResourceId) -> ApiError {
    let folder = if rbac::is_visible(viewer.state, viewer.subject, folder) {
        format!("{}/", folder.identifier())
    } else {
        "its folder".to_owned()
    };
    let text = format!(
        "undoing change {} requires a permit to update {folder} that existed before the change; \
         ask an administrator to undo it",
        entry.0
    );
    ApiError::Plain(StatusCode::FORBIDDEN, text)
}

fn only_admin() -> ApiError {
    ApiError::Plain(StatusCode::FORBIDDEN, ResolveRejection::AdminRestriction.to_string())
}

fn expired(
    viewer: &Viewer<'_>,
    index: &JournalIndex,
    entry: LogIndex,
    budget: Budget<'_>,
) -> Result<ApiError, ApiError> {
    let oldest = viewer.oldest_undoable(index, budget)?;
    let advice = match oldest {
        Some(oldest) => format!("the oldest change that you can undo is {oldest}"),
        None => format!("history.undo_days is {}", viewer.retention.undo_days),
    };
    Ok(ApiError::Gone {
        message: format!("change {} is final and cannot be undone; {advice}", entry.0),
        fields: json!({"reason": "expired", "oldest": oldest}),
    })
}
