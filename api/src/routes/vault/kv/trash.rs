//! Destroys the values of a path that a policy change has moved to the trash, from where an undo could restore them.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use conclave_api_core::error::ApiError;
use conclave_api_core::ports::View;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::ignored::quoted;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::effect::Row;
use conclave_domain::model::journal::JournalCommand;
use conclave_domain::model::kv::KvPath;
use conclave_domain::model::outcome::Rejection;
use conclave_domain::rules::kv;
use conclave_domain::types::budget::Budget;
use conclave_domain::types::digest::sha256;
use conclave_domain::types::id::ResourceId;
use conclave_domain::types::time::LogIndex;

use super::change::add_event;
use crate::routes::journal::{require_journal, unreadable};
use crate::routes::vault::body::refused;

/// Returns whether none of them is left.
pub(super) async fn destroy_deleted_keys(
    call: &mut RequestContext,
    path: &KvPath,
) -> Result<bool, ApiError> {
    let mut is_complete = true;
    for (id, entries) in keys_in_trash(call, path).await? {
        let request = call.command_id(&sha256(id.to_text().as_bytes()))?;
        let actor = Actor::Role(call.caller()?.role.clone());
        let command = Command::Journal(JournalCommand::DestroyDeleted(id.clone(), entries));
        match call.propose(request, actor, command).await? {
            Ok(_) => add_event(
                call,
                "destroy",
                ("destroyed the deleted values of", "destroy the deleted values of"),
                &id,
            ),
            Err(Rejection::NotFound { .. }) => {}
            Err(Rejection::Forbidden { .. }) => is_complete = false,
            Err(rejection) => return Err(rejection.into()),
        }
    }
    if !is_complete {
        call.warn(
            "a policy change has moved values of this path to the trash, and an undo can still restore them; \
             a role that can undo that change can destroy them with `conclave secret destroy --deleted`",
        );
    }
    Ok(is_complete)
}

/// The versions of a path go to the trash with its last variable. A request for them has then changed nothing, and must
/// not report success, because an undo would bring them back as they were.
pub(super) async fn refuse_deleted_path(
    call: &mut RequestContext,
    path: &KvPath,
) -> Result<(), ApiError> {
    call.wait_for_index(call.log_index).await?;
    let has_versions =
        kv::history(call.version().view().state, path).is_some_and(|one| !one.versions.is_empty());
    if has_versions || keys_in_trash(call, path).await?.is_empty() {
        return Ok(());
    }
    Err(refused(format!(
        "no version was changed, because the whole path {} is in the trash; destroy all its versions \
         with `vault kv metadata delete`, or undo its deletion first",
        quoted(path.as_str())
    )))
}

/// The variables of a path that have values in the trash after the request's write, with the entries that deleted them.
async fn keys_in_trash(
    call: &mut RequestContext,
    path: &KvPath,
) -> Result<BTreeMap<ResourceId, Vec<LogIndex>>, ApiError> {
    call.wait_for_index(call.log_index).await?;
    call.scan(|view, _, budget| deleted_keys(view, path, budget)).await
}

fn deleted_keys(
    view: &View<'_>,
    path: &KvPath,
    budget: Budget<'_>,
) -> Result<BTreeMap<ResourceId, Vec<LogIndex>>, ApiError> {
    let (journal, mut keys) = (view.journal(), BTreeMap::<_, Vec<_>>::new());
    let scan = journal.summaries_with_trash(require_journal(view.state)?.trash_after, |summary| {
        if summary.trashed_secrets > 0 {
            for row in journal.trashed_versions_below(summary.index, &path.0)? {
                if let Row::SecretVersion(id, _, version) = row
                    && version.is_stored()
                    && KvPath::of(&id).is_some_and(|(parent, _)| parent == *path)
                {
                    keys.entry(id).or_default().push(summary.index);
                }
            }
        }
        Ok(if budget.check().is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    });
    scan.map_err(unreadable)?;
    budget.check()?;
    keys.values_mut().for_each(Vec::dedup);
    Ok(keys)
}
