//! `POST /moves/{account}`: gives a secret, or the secrets of a folder, new IDs in one log entry.

use std::collections::{BTreeMap, BTreeSet};

use conclave_api_core::audit::shortened;
use conclave_api_core::commit::CommitError;
use conclave_api_core::error::ApiError;
use conclave_api_core::ports::View;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::request::secret_value::seal_moved_values;
use conclave_api_types::journal::RowDifference;
use conclave_api_types::moves::{MoveRequest, MoveResult};
use conclave_domain::access::rbac::{self, Subject};
use conclave_domain::journal::rows::policy_row;
use conclave_domain::journal::{Archive, RowChange, SecretChange, Source};
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::effect::RowKey;
use conclave_domain::model::event::Event;
use conclave_domain::model::feature_level::SECRET_CHANGES;
use conclave_domain::model::journal::{JournalCommand, SecretMove};
use conclave_domain::model::outcome::Rejection;
use conclave_domain::model::records::RequestId;
use conclave_domain::preview::access_change::Preview;
use conclave_domain::rules::kv::KEYS_MAX;
use conclave_domain::rules::secret_move::{self, Plan};
use conclave_domain::state::State;
use conclave_domain::types::budget::Budget;
use conclave_domain::types::id::{Id, ResourceId, ResourceKind};

use super::names::{display, parse_folder, quoted};
use crate::routes::journal::{
    move_events, row_document, secret_documents, secret_event, unreadable,
};
use crate::routes::policies::dry_run::access_document;
use crate::routes::policies::undo_header;

const BODY_BYTES_MAX: usize = 64 << 10;
/// A warning counts further IDs.
const NAMED_MAX: usize = 5;

pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let is_dry_run = call.boolean("dryRun")?;
    let body = call.take_body(BODY_BYTES_MAX).await?;
    let (from, to) = parse(call, &body)?;
    call.refuse_ignored_protections()?;
    let outcome = carry_out(call, (&from, &to), is_dry_run).await;
    if call.audit_events.is_empty() {
        let (user, what) = (call.user(), format!("{from} to {to}"));
        let (operation, did, tried) = if is_dry_run {
            ("validate", "previewed the move of", "preview the move of")
        } else {
            ("move", "moved", "move")
        };
        let messages = [format!("{user} {did} {what}"), format!("{user} tried to {tried} {what}")];
        call.audit_events.push(secret_event(&user, operation, &from, messages));
    }
    outcome.inspect_err(|error| call.audit_reason = Some(shortened(&error.reason()).into()))
}

/// Two variables, or two folders.
fn parse(call: &RequestContext, body: &[u8]) -> Result<(ResourceId, ResourceId), ApiError> {
    let MoveRequest { from, to } = call.parse_json(body).map_err(|error| {
        ApiError::InvalidArgument(format!("the request body is invalid: {error}"))
    })?;
    let account = call.account()?;
    let variable = |field: &str, identifier: &str| {
        Id::new(account.clone(), ResourceKind::Variable, identifier)
            .map_err(|error| ApiError::InvalidArgument(format!("'{field}' is invalid: {error}")))
    };
    match (from.ends_with('/'), to.ends_with('/')) {
        (true, true) => Ok((parse_folder(call, "from", &from)?, parse_folder(call, "to", &to)?)),
        (true, false) => Err(ApiError::InvalidArgument(format!(
            "'from' is a folder, so 'to' must also end with a slash, got {}",
            quoted(&to)
        ))),
        (false, true) => {
            let name = from.rsplit('/').next().unwrap_or_default();
            Ok((variable("from", &from)?, variable("to", &[&to, name].concat())?))
        }
        (false, false) => Ok((variable("from", &from)?, variable("to", &to)?)),
    }
}

async fn carry_out(
    call: &mut RequestContext,
    (from, to): (&ResourceId, &ResourceId),
    is_dry_run: bool,
) -> Result<ApiResponse, ApiError> {
    // The log cannot tell whether the preview and the list of secrets were current.
    if !call.is_view_confirmed() {
        call.write_barrier().await?;
    }
    let (needed, present) = (SECRET_CHANGES, call.version().view().state.feature_level());
    if present < needed {
        let error = CommitError::FeatureLevel { needed, present };
        return Err(ApiError::unavailable(error.to_string()));
    }
    let id = call.command_id(&[0; 32])?;
    if matches!(call.previous_reply(&id)?, Some(Ok(_))) {
        let result = call.with_view(|view, _| repeated(view, &id))?;
        return Ok(undo_header::add_always(call, &id, ApiResponse::json(&result)).await);
    }
    let cipher = call.services.cipher()?;
    let planned = call.scan(|view, caller, budget| {
        let (state, caller) = (view.state, caller.as_subject());
        let sources = sources(state, caller, from, budget)?;
        let plan = secret_move::plan(state, caller, (from, to), &sources)
            .map_err(|rejection| refusal(from, rejection))?;
        let values = seal_moved_values(view, &cipher, caller, &plan.pairs, budget)?;
        let is_folder = from.kind() == ResourceKind::Folder;
        let empties_folder = is_folder && secret_move::is_emptied(state, from, &sources);
        let command = SecretMove { from: from.clone(), to: to.clone(), values, empties_folder };
        Ok((describe(state, caller, &plan, budget)?, plan.pairs, command))
    });
    let (result, pairs, command) = planned.await?;
    let response = ApiResponse::json(&result);
    if is_dry_run {
        return Ok(response);
    }
    let user = call.user();
    call.audit_events.extend(pairs.iter().flat_map(|(from, to)| move_events(&user, from, to)));
    let actor = Actor::Role(call.caller()?.role.clone());
    let command = Command::Journal(JournalCommand::Move(Box::new(command)));
    call.propose(id, actor, command).await?.map_err(|rejection| refusal(from, rejection))?;
    Ok(undo_header::add_always(call, &id, response).await)
}

/// The variables that the caller can see. A mistyped path must not look like an empty folder.
fn sources<'a>(
    state: &'a State,
    caller: Subject<'_>,
    from: &'a ResourceId,
    budget: Budget<'_>,
) -> Result<BTreeSet<&'a ResourceId>, ApiError> {
    if from.kind() != ResourceKind::Folder {
        return Ok([from].into());
    }
    let mut sources = BTreeSet::new();
    for (id, _) in state.variables_in(from) {
        budget.check()?;
        sources.extend(rbac::is_visible(state, caller, id).then_some(id));
        if sources.len() > KEYS_MAX {
            return Err(ApiError::Unprocessable(format!(
                "the folder {} contains more than {KEYS_MAX} secrets; move its subfolders one at a time",
                display(from)
            )));
        }
    }
    Ok(sources)
}

fn describe(
    state: &State,
    caller: Subject<'_>,
    plan: &Plan,
    budget: Budget<'_>,
) -> Result<MoveResult, ApiError> {
    let preview = Preview::of(state, &plan.events, budget)?;
    let secrets = plan.pairs.iter().map(|(from, to)| {
        let newest = state.secret(from).and_then(|secret| secret.versions.last_key_value());
        let newest = newest.map(|(version, record)| (*version, record.created_at));
        (to.clone(), SecretChange { newest, source: Source::Moved(from.clone()) })
    });
    let secrets: BTreeMap<_, _> = secrets.collect();
    let permits = plan.events.iter().filter_map(|event| {
        let (Event::PermissionAdded { key, .. } | Event::PermissionRemoved { key }) = event else {
            return None;
        };
        let key = RowKey::Permission(key.clone());
        let [before, after] =
            [state, &preview.after].map(|side| policy_row(side, &key).map(Into::into));
        Some(RowChange { key, before, after })
    });
    Ok(MoveResult {
        secrets: secret_documents([], &secrets),
        rows: permit_documents(&permits.collect::<Vec<_>>()),
        access: access_document(&preview.moved_access(&plan.pairs, caller, budget)?),
        warnings: warnings(state, plan),
    })
}

fn permit_documents(changes: &[RowChange]) -> Vec<RowDifference> {
    let permits = changes.iter().filter(|change| matches!(change.key, RowKey::Permission(_)));
    permits.filter_map(row_document).collect()
}

fn warnings(state: &State, plan: &Plan) -> Vec<String> {
    let names = |ids: &BTreeSet<ResourceId>| {
        let named: Vec<_> = ids.iter().take(NAMED_MAX).map(display).collect();
        let more = ids.len().checked_sub(NAMED_MAX).filter(|more| *more > 0);
        let more = more.map_or_default(|more| format!(" and {more} more"));
        (!ids.is_empty()).then(|| named.join(", ") + &more)
    };
    let left = names(&plan.permits_left).map(|names| {
        format!(
            "permits on {names} do not follow the move. A permit follows only if you may update \
             its policy and it covers the same secrets afterward; grant access to the new IDs \
             where it is still needed"
        )
    });
    let declared = names(&plan.declared_by).map(|names| {
        format!(
            "the move changes secrets or permits of the policy {names}; if a policy file declares \
             them, change their IDs there too, because loading the file would bring the old ones back"
        )
    });
    let divided = names(&secret_move::divided_paths(state, &plan.pairs)).map(|names| {
        format!(
            "earlier versions of the KV path {names} no longer contain the moved keys; to destroy \
             one of their old values, destroy it under the new ID"
        )
    });
    [left, declared, divided].into_iter().flatten().collect()
}

/// The result of a request that the log has already applied, whose sources no longer exist.
fn repeated(view: &View<'_>, id: &RequestId) -> Result<MoveResult, ApiError> {
    let entry = view.state.stored_reply(id).map_or_default(|reply| reply.index);
    let delta = view.journal().delta(entry).map_err(unreadable)?;
    Ok(MoveResult {
        secrets: secret_documents([], &delta.secrets),
        rows: Vec::new(),
        access: serde_json::Value::Null,
        warnings: Vec::new(),
    })
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the other rejections explain themselves")]
fn refusal(from: &ResourceId, rejection: Rejection) -> ApiError {
    match rejection {
        Rejection::Stale { .. } => ApiError::ConcurrentChange(format!(
            "nothing was moved, because another request changed {} at the same time; try again",
            display(from)
        )),
        Rejection::Exists { id, .. } => ApiError::ValueExists(format!(
            "the secret {} already exists; delete it first, or choose another destination",
            quoted(&id)
        )),
        Rejection::Forbidden { privilege, resource, .. } => {
            let noun = if resource.kind() == ResourceKind::Policy { "the policy " } else { "" };
            ApiError::MissingPrivilege(format!(
                "the move requires the {privilege} privilege on {noun}{}; ask an administrator for \
                 access",
                display(&resource)
            ))
        }
        other => other.into(),
    }
}
