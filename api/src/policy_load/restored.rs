//! Finds out which of the rows that a load adds the policy has had before. The journal knows the recent removals. The
//! kept versions of the policy can be much older, and whatever they mention must have been removed since.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ops::ControlFlow;
use std::sync::Arc;

use conclave_api_core::error::ApiError;
use conclave_api_core::journal_index::JournalIndex;
use conclave_api_core::ports::View;
use conclave_domain::journal::rows::policy_row;
use conclave_domain::journal::{Archive, Authority, Summary};
use conclave_domain::model::effect::RowKey;
use conclave_domain::model::records::{MembershipKey, PermissionKey, PolicyVersion};
use conclave_domain::types::budget::Budget;
use conclave_domain::types::id::Id;
use conclave_domain::types::time::{LogIndex, Timestamp};
use conclave_policy::LoadRequest;
use conclave_policy::edit::{self, Edit};

/// The search of the journal ends once it has read this many summaries and rows.
const WORK_MAX: usize = 200_000;
/// Most bytes of earlier texts that are parsed, in addition to the length of the new text.
const PARSED_BYTES_MAX: usize = 1 << 20;

/// Rows with the entry that removed them, if the journal has it.
pub(super) type Removals = BTreeMap<RowKey, Option<LogIndex>>;

/// Returns those of the added rows that had been removed, and whether the search was complete.
pub(super) fn search(
    view: &View<'_>,
    index: &JournalIndex,
    request: &LoadRequest<'_>,
    mut added: BTreeSet<RowKey>,
    budget: Budget<'_>,
) -> Result<(Removals, bool), ApiError> {
    let state = view.state;
    let Some(versions) = state.policy_versions(request.policy).filter(|all| !all.is_empty()) else {
        return Ok((Removals::new(), true));
    };
    // A membership is also added again to change its `admin` option.
    added.retain(|row| policy_row(state, row).is_none());
    let mut search = Search { request, pending: added, found: Removals::new(), budget };
    let has_read_journal = search.read_journal(view, index)?;
    let known_since = state.retention().filter(|_| has_read_journal).map(|row| row.deltas_since);
    let has_read_versions = search.read_versions(versions, known_since)?;
    let created_at = state.resource(request.policy).map(|row| row.created_at);
    let journal_suffices = known_since.is_some() && known_since <= created_at;
    Ok((search.found, search.pending.is_empty() || journal_suffices || has_read_versions))
}

struct Search<'a> {
    request: &'a LoadRequest<'a>,
    pending: BTreeSet<RowKey>,
    found: Removals,
    budget: Budget<'a>,
}

impl Search<'_> {
    fn note(&mut self, row: RowKey, removed_by: Option<LogIndex>) {
        if self.pending.remove(&row) {
            self.found.insert(row, removed_by);
        }
    }

    /// Returns false if there was too much to read.
    fn read_journal(&mut self, view: &View<'_>, index: &JournalIndex) -> Result<bool, ApiError> {
        let (state, LoadRequest { policy, actor, .. }) = (view.state, *self.request);
        let Some(retention) = state.retention().filter(|_| !self.pending.is_empty()) else {
            return Ok(true);
        };
        let (mut work, mut result) = (0, Ok(()));
        let mut read = |summary: &Summary| -> Result<bool, ApiError> {
            self.budget.check()?;
            work += 1;
            if summary.removed > 0
                && summary.policies.contains(policy)
                && !retention.predates(summary.index, &summary.account)
                && Authority::new(state, summary, Some(actor)).governs_entry()
            {
                let delta = view.journal().delta(summary.index).map_err(unreadable)?;
                work += delta.changes.len();
                for change in delta.changes.into_iter().filter(|change| change.after.is_none()) {
                    self.note(change.key, Some(summary.index));
                }
            }
            Ok(!self.pending.is_empty() && work < WORK_MAX)
        };
        let is_wanted = |id: &Id, removes: bool| removes && id == policy;
        let visit = |summary: &Summary| match read(summary) {
            Ok(true) => ControlFlow::Continue(()),
            outcome => {
                result = outcome.map(drop);
                ControlFlow::Break(())
            }
        };
        let range = (retention.deltas_after, view.applied);
        index.scan(view, range, is_wanted, visit).map_err(unreadable)?;
        result.map(|()| work < WORK_MAX)
    }

    /// Returns whether it could read back to the last file that was loaded, or else to the first version.
    fn read_versions(
        &mut self,
        versions: &BTreeMap<u32, Arc<PolicyVersion>>,
        known_since: Option<Timestamp>,
    ) -> Result<bool, ApiError> {
        let LoadRequest { policy, text, .. } = *self.request;
        if versions.values().any(|version| version.policy_text == text) {
            self.found.extend(std::mem::take(&mut self.pending).into_iter().map(|row| (row, None)));
        }
        let (mut bytes_left, mut seen) = (PARSED_BYTES_MAX + text.len(), HashSet::new());
        let mut is_complete = false;
        for (number, version) in versions.iter().rev() {
            self.budget.check()?;
            let PolicyVersion { policy_text: text, policy_sha256, .. } = &**version;
            if !self.pending.is_empty() && seen.insert(policy_sha256) {
                let Some(left) = bytes_left.checked_sub(text.len()) else { break };
                let Ok(edits) = edit::all_edits(policy, text) else { break };
                bytes_left = left;
                is_complete |= edit::generated_edits(policy, text).is_none();
                // A removal may have had no effect, which the journal can tell.
                let is_in_journal = known_since.is_some_and(|since| since <= version.created_at);
                let is_evidence = |edit: &Edit| {
                    !is_in_journal
                        || !matches!(edit, Edit::Deny(_) | Edit::Revoke(_) | Edit::Delete(_))
                };
                edits
                    .into_iter()
                    .filter(is_evidence)
                    .flat_map(mentioned_rows)
                    .for_each(|row| self.note(row, None));
            }
            is_complete |= *number == 1;
        }
        Ok(is_complete)
    }
}

fn mentioned_rows(edit: Edit) -> Vec<RowKey> {
    match edit {
        Edit::Permit(permit) | Edit::Deny(permit) => {
            let key = |privilege| PermissionKey {
                resource: permit.resource.clone(),
                role: permit.role.clone(),
                privilege,
            };
            permit.names.iter().cloned().map(key).map(RowKey::Permission).collect()
        }
        Edit::Grant(grant) | Edit::Revoke(grant) => {
            let (role, member) = (grant.role, grant.member);
            vec![RowKey::Membership(MembershipKey { role, member, ownership: false })]
        }
        Edit::Declare(record) => vec![RowKey::Resource(record.id)],
        Edit::Delete(id) => vec![RowKey::Resource(id)],
    }
}

fn unreadable(error: impl std::fmt::Display) -> ApiError {
    ApiError::Internal(format!("cannot read the journal: {error}"))
}
