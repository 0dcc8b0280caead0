//! `DELETE /secrets/{account}/variable/{id}` destroys values, and `POST /scrub/{account}/variable/{id}` reports
//! whether they are gone from the files of all members.

use std::ops::ControlFlow;

use conclave_api_core::error::ApiError;
use conclave_api_core::ports::View;
use conclave_api_core::request::authorize::require_privilege;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::destroy::Destroyed;
use conclave_domain::access::rbac::{self, Subject};
use conclave_domain::journal::Archive;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::effect::Row;
use conclave_domain::model::journal::JournalCommand;
use conclave_domain::model::kv::KvPath;
use conclave_domain::model::outcome::Rejection;
use conclave_domain::model::records::Version;
use conclave_domain::state::State;
use conclave_domain::types::budget::Budget;
use conclave_domain::types::id::ResourceId;
use conclave_domain::types::time::LogIndex;
use conclave_policy::edit::{Edit, enclosing_policies};
use http::StatusCode;

use crate::routes::journal::{require_journal, unreadable};

#[derive(Clone, Copy, PartialEq)]
enum Scope {
    All,
    Version(Version),
    Deleted,
}

impl Scope {
    /// Accepts nothing else, because a misspelled parameter would mean all versions.
    fn of(call: &RequestContext) -> Result<Self, ApiError> {
        let parameters: Vec<_> = call.query.iter().collect();
        let scope = match parameters[..] {
            [] => Some(Self::All),
            [(_, value)] if value.trim().is_empty() => None,
            [("deleted", _)] if call.boolean("deleted")? => Some(Self::Deleted),
            [("version", _)] => {
                call.number("version", 1..=u32::MAX)?.map(Version).map(Self::Version)
            }
            _ => None,
        };
        scope.ok_or_else(|| {
            let query = parameters.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join("&");
            ApiError::InvalidArgument(format!(
                "invalid query {query:?}; specify version=N, deleted=true, or no parameter to destroy all versions"
            ))
        })
    }

    fn describe(self) -> String {
        match self {
            Self::All => "all versions".to_owned(),
            Self::Version(version) => format!("version {}", version.0),
            Self::Deleted => "the deleted values".to_owned(),
        }
    }
}

pub(crate) async fn delete(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (id, scope, user) = (call.id()?, Scope::of(call)?, call.user());
    let what = format!("{} of {id}", scope.describe());
    let (did, tried) =
        (format!("{user} destroyed {what}"), format!("{user} tried to destroy {what}"));
    call.add_audit_event("update", "destroy", vec![("resource".into(), id.to_text())], did, tried);
    call.linearizable_barrier().await?;
    let entries = call.scan(|view, caller, budget| {
        require_journal(view.state)?;
        authorize(view.state, caller.as_subject(), &id, scope == Scope::Deleted)?;
        entries_with_values(view, &id, budget)
    });
    let entries = entries.await?;
    let has_deleted_values = scope != Scope::Deleted && !entries.is_empty();
    let command = match scope {
        Scope::All => JournalCommand::Destroy(id, None),
        Scope::Version(version) => JournalCommand::Destroy(id, Some(version)),
        Scope::Deleted => JournalCommand::DestroyDeleted(id, entries),
    };
    let (command_id, actor) =
        (call.command_id(&[0; 32])?, Actor::Role(call.caller()?.role.clone()));
    match call.propose(command_id, actor, Command::Journal(command)).await? {
        Ok(_) => Ok(ApiResponse::json(&Destroyed { has_deleted_values })),
        Err(Rejection::NotFound { .. }) => Err(ApiError::Plain(
            StatusCode::NOT_FOUND,
            format!("cannot destroy {what}: no such value exists"),
        )),
        Err(rejection) => Err(rejection.into()),
    }
}

pub(crate) async fn scrub(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let id = call.id()?;
    let requested = call.query.value("index").map(|text| {
        text.parse().map_err(|_| {
            ApiError::InvalidArgument(format!("'index' must be a log index, got {text:?}"))
        })
    });
    let requested = requested.transpose()?.unwrap_or(u64::MAX);
    // A node that is behind would report an earlier destruction as complete.
    call.linearizable_barrier().await?;
    let last = call.with_view(|view, caller| {
        let last = require_journal(view.state)?.last_destroy;
        authorize(view.state, caller.as_subject(), &id, true).map(|()| last)
    })?;
    call.release_view();
    let status = call.services.cluster_port()?.scrub(requested.min(last.0)).await;
    Ok(ApiResponse::json(&status.map_err(|error| ApiError::unavailable(error.0))?))
}

/// For a deleted variable, its folder or an enclosing policy stands in. The log checks which of them governs each deletion.
fn authorize(
    state: &State,
    caller: Subject<'_>,
    id: &ResourceId,
    may_be_deleted: bool,
) -> Result<(), ApiError> {
    let mut policies = enclosing_policies(&[Edit::Delete(id.clone())])
        .into_iter()
        .chain([rbac::root_policy(id.account())])
        .chain(KvPath::of(id).map(|(path, _)| path.folder()));
    if may_be_deleted && policies.any(|policy| rbac::is_allowed(state, caller, "update", &policy)) {
        return Ok(());
    }
    require_privilege(state, caller, "update", id).map(drop)
}

/// The entries whose trash has a value of the variable.
fn entries_with_values(
    view: &View<'_>,
    id: &ResourceId,
    budget: Budget<'_>,
) -> Result<Vec<LogIndex>, ApiError> {
    let (journal, mut entries) = (view.journal(), Vec::new());
    let has_value = |row: &Row| matches!(row, Row::SecretVersion(.., record) if record.is_stored());
    let scan = journal.summaries_with_trash(require_journal(view.state)?.trash_after, |summary| {
        if summary.trashed_secrets > 0
            && journal.trashed_versions(summary.index, id)?.iter().any(has_value)
        {
            entries.push(summary.index);
        }
        Ok(if budget.check().is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    });
    scan.map_err(unreadable)?;
    budget.check()?;
    Ok(entries)
}
