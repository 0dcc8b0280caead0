//! `GET /trash/{account}`: the deleted secrets that the caller may restore.

use conclave_api_core::error::ApiError;
use conclave_api_core::page_cache::Cacheable;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::time;
use conclave_api_types::undo::{DeletedSecret, Trash};
use conclave_domain::journal::{Archive, Delta, RowChange, Summary};
use conclave_domain::model::effect::{Row, RowKey};
use conclave_domain::types::id::ResourceKind;
use conclave_domain::types::time::LogIndex;

use super::viewer::{PAGE_ITEMS_MAX, PAGE_WORK_MAX, Viewer, Wanted, requested_account};
use crate::footprint;
use crate::routes::journal::unreadable;

/// An entry within which a page has ended.
struct Unfinished {
    entry: LogIndex,
    delta: Delta,
}

impl Unfinished {
    fn read(viewer: &Viewer<'_>, entry: LogIndex) -> Result<Self, ApiError> {
        Ok(Self { entry, delta: viewer.journal.delta(entry).map_err(unreadable)? })
    }
}

impl Cacheable for Unfinished {
    fn records(&self) -> usize {
        self.delta.changes.len()
    }

    fn bytes(&self) -> usize {
        footprint::of_changes(&self.delta.changes)
    }

    fn replaces(&self, earlier: &Self) -> bool {
        self.entry == earlier.entry
    }
}

pub(crate) async fn list(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let account = requested_account(call)?;
    let limit = call.number("limit", 1..=PAGE_ITEMS_MAX)?.unwrap_or(100) as usize;
    let cursor = call.query.non_blank("cursor").map(parse_cursor).transpose()?;
    let (through, first_row) = cursor.unwrap_or((LogIndex(u64::MAX), 0));
    let (now, cache) = (call.now, call.services.page_cache.clone());
    let index = call.services.journal_index.clone();
    call.with_budget(|view, caller, budget| {
        let viewer = Viewer::new(view, caller, &account, now)?;
        let (mut secrets, mut work) = (Vec::new(), 0);
        let range = (viewer.retention.trash_after, through);
        let next = viewer.scan(&index, Wanted::Removals, range, budget, |summary| {
            work += 1;
            if work > PAGE_WORK_MAX {
                return Ok(Some((summary.index, 0)));
            }
            if !summary.has_removals() || !viewer.can_undo(summary) {
                return Ok(None);
            }
            let found = cache.find_or_compute(
                view.state,
                |one: &Unfinished| one.entry == summary.index,
                || Unfinished::read(&viewer, summary.index),
            )?;
            let (delta, authority) = (&found.delta, viewer.authority(summary));
            if delta.moves().next().is_some() {
                work += delta.changes.len();
                return Ok(None);
            }
            let skipped = if summary.index == through { first_row } else { 0 };
            for (row, change) in delta.changes.iter().enumerate().skip(skipped) {
                if !is_variable(&change.key) {
                    continue;
                }
                budget.check()?;
                let is_governed = authority.governs(delta, change);
                let secret = is_governed.then(|| deleted_secret(&viewer, summary, change));
                let secret = secret.transpose()?.flatten();
                if work > PAGE_WORK_MAX || (secret.is_some() && secrets.len() == limit) {
                    cache.keep(view.state, &found);
                    return Ok(Some((summary.index, row)));
                }
                work += 1;
                secrets.extend(secret);
            }
            work += delta.changes.len();
            Ok(None)
        })?;
        let next = next.map(|(entry, row)| format!("{}.{row}", entry.0));
        Ok(ApiResponse::json(&Trash { secrets, next, undo_days: viewer.retention.undo_days }))
    })
}

fn is_variable(key: &RowKey) -> bool {
    matches!(key, RowKey::Resource(id) if id.kind() == ResourceKind::Variable)
}

/// A cursor is an entry and a position in its delta.
fn parse_cursor(text: &str) -> Result<(LogIndex, usize), ApiError> {
    let parsed = text
        .split_once('.')
        .and_then(|(entry, row)| Some((LogIndex(entry.parse().ok()?), row.parse().ok()?)));
    parsed.ok_or_else(|| {
        ApiError::InvalidArgument(format!(
            "'cursor' must be the 'next' value of a previous page, got {text:?}"
        ))
    })
}

/// `None` unless an undo would bring back the variable of this row, or its values.
fn deleted_secret(
    viewer: &Viewer<'_>,
    summary: &Summary,
    change: &RowChange,
) -> Result<Option<DeletedSecret>, ApiError> {
    let Some(Row::Resource(id, _)) = change.before.as_deref() else { return Ok(None) };
    if viewer.state.secret(id).is_some() {
        return Ok(None);
    }
    let rows = viewer.journal.trashed_versions(summary.index, id).map_err(unreadable)?;
    let versions = rows
        .iter()
        .filter(|row| matches!(row, Row::SecretVersion(.., record) if record.is_stored()))
        .count();
    let is_deleted = change.after.is_none()
        && viewer.state.resource(id).is_none()
        && summary.undone_by.is_none();
    Ok((is_deleted || versions > 0).then(|| DeletedSecret {
        id: id.to_string(),
        index: summary.index.0,
        at: time::whole_seconds(summary.at),
        actor: summary.actor.as_ref().map(ToString::to_string),
        versions,
        expires_at: viewer.expires_at(summary),
    }))
}
