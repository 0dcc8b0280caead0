//! Keeps a load from taking back a revocation that was committed while the load was on its way.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use conclave_api_core::error::ApiError;
use conclave_api_core::ports::View;
use conclave_domain::journal::overtaken::{granting_row, reverts};
use conclave_domain::journal::{Archive, Summary};
use conclave_domain::model::effect::RowKey;
use conclave_domain::types::id::Id;
use conclave_domain::types::time::LogIndex;
use conclave_policy::Plan;
use http::StatusCode;

/// Refuses a plan that restores access that an entry after `began` has taken away.
pub(crate) fn check_overtaken(
    view: &View<'_>,
    began: LogIndex,
    plan: &Plan,
) -> Result<(), ApiError> {
    check_overtaken_except(view, began, plan, &OwnLoads::default())
}

/// The loads that a caller has itself committed since it began.
#[derive(Default)]
pub(crate) struct OwnLoads {
    /// Their rows are not read, which would make a series of loads quadratic.
    pub(crate) entries: Vec<LogIndex>,
    /// The records that they deleted, which the caller may create again.
    pub(crate) deleted: BTreeSet<Id>,
}

/// As [`check_overtaken`], for one of several loads.
pub(crate) fn check_overtaken_except(
    view: &View<'_>,
    began: LogIndex,
    plan: &Plan,
    OwnLoads { entries: own, deleted }: &OwnLoads,
) -> Result<(), ApiError> {
    let Some(retention) = view.state.retention().filter(|_| began < view.applied) else {
        return Ok(());
    };
    let unreadable = |error| ApiError::Internal(format!("cannot read the journal: {error}"));
    let (journal, mut is_overtaken) = (view.journal(), began < retention.deltas_after);
    let is_foreign = |summary: &Summary| !own.contains(&summary.index);
    let note = |summary: Summary| {
        is_overtaken |= is_foreign(&summary);
        Ok(if is_overtaken { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    };
    journal.summaries(began, view.applied, note).map_err(unreadable)?;
    if !is_overtaken {
        return Ok(());
    }
    let rows: BTreeMap<_, _> = plan
        .changes
        .iter()
        .filter_map(|change| granting_row(change).map(|(key, id)| (key, (id, change))))
        .filter(|(key, (id, _))| {
            !deleted.contains(*id)
                && !matches!(key, RowKey::Membership(key) if deleted.contains(&key.member))
        })
        .collect();
    if began < retention.deltas_after && !rows.is_empty() {
        return Err(conflict("the changes since this load began are no longer known"));
    }
    let entries = journal
        .changes_after(began, &is_foreign, &rows.keys().cloned().collect())
        .map_err(unreadable)?;
    let reverted = entries
        .iter()
        .flat_map(|(_, _, changes)| changes)
        .find_map(|other| rows.get(&other.key).filter(|(_, planned)| reverts(planned, other)));
    match reverted {
        Some((id, _)) => Err(conflict(&format!(
            "another request changed {id} or the access to it while this policy was being loaded, and the load \
             would revert that"
        ))),
        None => Ok(()),
    }
}

fn conflict(cause: &str) -> ApiError {
    let text = format!(
        "{cause}; nothing was loaded. Check that the policy is still current, and load it again"
    );
    ApiError::Plain(StatusCode::CONFLICT, text)
}
