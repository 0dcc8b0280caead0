//! `GET /undo/{account}` and `GET /undo/{account}/{index}`: changes with their rows and secrets.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::time;
use conclave_api_types::undo::{UndoDetails, UndoEntry, UndoList};
use conclave_domain::journal::{Archive, Origin, Summary};
use conclave_domain::types::time::LogIndex;
use serde_json::json;

use super::viewer::{
    PAGE_ITEMS_MAX, PAGE_WORK_MAX, Viewer, Wanted, parse_index, requested_account, requested_entry,
};
use super::visible::VisibleChange;
use crate::routes::journal::{row_document, unreadable};

pub(crate) async fn list(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let account = requested_account(call)?;
    let limit = call.number("limit", 1..=PAGE_ITEMS_MAX)?.unwrap_or(20) as usize;
    let before =
        call.query.non_blank("before").map(|text| parse_index("before", text)).transpose()?;
    let through = LogIndex(before.map_or(u64::MAX, |before| before.0.saturating_sub(1)));
    let (wants_all, now) = (call.boolean("all")?, call.now);
    let index = call.services.journal_index.clone();
    let wanted = if wants_all { Wanted::Visible } else { Wanted::Undoable };
    call.with_budget(|view, caller, budget| {
        let viewer = Viewer::new(view, caller, &account, now)?;
        let retention = viewer.retention;
        let after = if wants_all { retention.deltas_after } else { retention.trash_after };
        let (mut entries, mut work) = (Vec::new(), 0);
        let next = viewer.scan(&index, wanted, (after, through), budget, |summary| {
            let is_listed =
                if wants_all { viewer.may_see(summary) } else { viewer.can_undo(summary) };
            if work >= PAGE_WORK_MAX || (is_listed && entries.len() == limit) {
                return Ok(Some(summary.index.0 + 1));
            }
            work += 1;
            if is_listed {
                let visible = VisibleChange::read(&viewer, summary)?;
                work += visible.work;
                entries.push(entry_document(&viewer, summary, &visible));
            }
            Ok(None)
        })?;
        Ok(ApiResponse::json(&UndoList { entries, next, undo_days: retention.undo_days }))
    })
}

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (account, entry, now) = (requested_account(call)?, requested_entry(call)?, call.now);
    let limit = call.number("limit", 1..=PAGE_ITEMS_MAX)?.unwrap_or(100) as usize;
    let offset = call.number("offset", 0..=u32::MAX)?.unwrap_or(0) as usize;
    let cache = call.services.page_cache.clone();
    call.with_view(|view, caller| {
        let viewer = Viewer::new(view, caller, &account, now)?;
        let oldest = viewer.retention.deltas_after.0 + 1;
        if entry.0 < oldest {
            return Err(ApiError::Gone {
                message: format!(
                    "change {} is not retained; the oldest available index is {oldest}",
                    entry.0
                ),
                fields: json!({"reason": "compacted", "oldest": oldest}),
            });
        }
        let summary = viewer.journal.summary(entry).map_err(unreadable)?;
        let summary =
            summary.filter(|summary| viewer.may_see(summary)).ok_or(ApiError::NOT_FOUND)?;
        let visible = cache.find_or_compute(
            view.state,
            |one: &VisibleChange| one.is_current(&viewer, &summary),
            || VisibleChange::read(&viewer, &summary),
        )?;
        if offset + limit < visible.rows.len() {
            cache.keep(view.state, &visible);
        }
        Ok(ApiResponse::json(&UndoDetails {
            entry: entry_document(&viewer, &summary, &visible),
            rows: visible.rows.iter().skip(offset).take(limit).filter_map(row_document).collect(),
            count: visible.rows.len(),
            secrets: visible.secrets.clone(),
        }))
    })
}

fn entry_document(viewer: &Viewer<'_>, summary: &Summary, visible: &VisibleChange) -> UndoEntry {
    let (origin, policy, undoes) = match &summary.origin {
        Origin::Load(policy) => ("load", Some(policy.to_string()), None),
        Origin::Api => ("api", None, None),
        Origin::Undo(entry) => ("undo", None, Some(entry.0)),
        Origin::System => ("system", None, None),
    };
    UndoEntry {
        index: summary.index.0,
        at: time::whole_seconds(summary.at),
        actor: summary.actor.as_ref().map(ToString::to_string),
        origin: origin.to_owned(),
        policy,
        undoes,
        summary: visible.sentence.clone(),
        added: summary.added,
        changed: summary.changed,
        removed: summary.removed,
        trashed_secrets: summary.trashed_secrets,
        resources: visible.resources.clone(),
        resource_count: visible.resource_count,
        can_undo: viewer.can_undo(summary),
        undone_by: summary.undone_by.map(|undo| undo.0),
        expires_at: viewer.expires_at(summary),
    }
}
