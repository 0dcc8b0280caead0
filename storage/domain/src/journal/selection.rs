//! Selects the rows of an entry that an undo reverts.

use std::collections::{BTreeMap, BTreeSet};

use super::authority::Authority;
use super::delta::{Delta, RowChange};
use super::later::Later;
use super::rows::{
    anchor, created_at, declaring_policy, enclosing_policies, grantee, is_equivalent, is_grant,
    policy_row, subject,
};
use crate::access::rbac::default_owner;
use crate::model::effect::{Row, RowKey};
use crate::model::feature_level::{TEMPORARY_ACCESS, UNDO_BY_INCARNATION};
use crate::model::records::Resource;
use crate::state::State;
use crate::types::id::{Id, ResourceKind};
use crate::types::time::LogIndex;

/// Why an undo leaves a row as it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SkipReason {
    /// The actor does not govern it.
    Forbidden,
    /// This later entry has removed it, or a record that it refers to.
    Removed(LogIndex),
    /// It refers to an earlier incarnation of this record.
    Replaced(Id),
    /// It refers to this record, which does not exist.
    Missing(Id),
    /// The entry added this grant, but the one that exists now comes from another policy, or from the API.
    Regranted,
}

/// What an undo does with one row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Verdict {
    Revert,
    /// The current row is as good as the old one.
    Keep,
    /// An earlier undo of the entry has dealt with it.
    Done,
    Skip(SkipReason),
    Conflict,
}

/// The verdict by the current row alone, which is the only rule below [`crate::model::feature_level::REVOCATION`].
pub(super) fn compare(state: &State, change: &RowChange) -> Verdict {
    let current = policy_row(state, &change.key);
    if current.as_ref() == change.after.as_deref() && change.before != change.after {
        Verdict::Revert
    } else if is_equivalent(current.as_ref(), change.before.as_deref()) {
        Verdict::Keep
    } else {
        Verdict::Conflict
    }
}

/// Whether a record that was declared again may get the values of the old one: its owner had access to them, or is
/// the policy itself.
pub(super) fn may_inherit(id: &Id, old: &Resource, new: &Resource) -> bool {
    new.owner == old.owner || new.owner == default_owner(id, new)
}

/// The verdicts on the rows of one entry. Those on its records come first, because all other rows refer to records.
pub(super) struct Selection<'a> {
    state: &'a State,
    delta: &'a Delta,
    authority: &'a Authority<'a>,
    later: Later,
    records: BTreeMap<&'a Id, Verdict>,
}

impl<'a> Selection<'a> {
    pub(super) fn new(
        state: &'a State,
        delta: &'a Delta,
        authority: &'a Authority<'a>,
        later: Later,
    ) -> Self {
        let mut selection = Self { state, delta, authority, later, records: BTreeMap::new() };
        let (mut pending, mut dependents) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        for change in &delta.changes {
            let RowKey::Resource(id) = &change.key else { continue };
            let verdict = selection.judge_record(id, change);
            if let (Verdict::Revert, Some(row)) = (&verdict, change.before.as_deref()) {
                pending.push((id, row));
                for needed in [grantee(row), declaring_policy(row)].into_iter().flatten() {
                    dependents.entry(needed).or_default().push((id, row));
                }
            }
            selection.records.insert(id, verdict);
        }
        while let Some((id, row)) = pending.pop() {
            // A policy that was declared again for the same owner continues its branch.
            let owner = grantee(row).filter(|owner| {
                owner.kind() != ResourceKind::Policy || selection.is_taken_over(owner)
            });
            let policy =
                declaring_policy(row).filter(|policy| selection.is_branch_taken_over(policy));
            let missing = selection.find_missing([grantee(row), declaring_policy(row)]);
            if let Some(reason) = missing.or_else(|| selection.find_replaced([owner, policy])) {
                selection.records.insert(id, Verdict::Skip(reason));
                pending.extend(dependents.remove(id).unwrap_or_default());
            }
        }
        selection.skip_records_of_new_users();
        selection
    }

    /// A record that was declared again looks unchanged if its new owner has the name of the old one.
    fn skip_records_of_new_users(&mut self) {
        for change in &self.delta.changes {
            if let RowKey::Resource(id) = &change.key
                && self.records.get(id) == Some(&Verdict::Keep)
                && let Some((_, Some(new))) = self.replacement(id)
                && let Some(user) = self
                    .new_user_behind(&new.owner)
                    .or_else(|| self.new_user_behind(new.policy.as_ref()?))
                    .cloned()
                && self.authority.governs(self.delta, change)
            {
                self.records.insert(id, Verdict::Skip(SkipReason::Replaced(user)));
            }
        }
    }

    /// `None` if the entry has not changed this record.
    pub(super) fn of_record(&self, id: &Id) -> Option<&Verdict> {
        self.records.get(id)
    }

    /// The later entry that has removed a row, unless an earlier undo of this entry has dealt with the row.
    pub(super) fn removal(&self, key: &RowKey) -> Option<LogIndex> {
        self.later.removal(key).filter(|_| !self.later.is_reverted(key))
    }

    pub(super) fn of(&self, change: &RowChange) -> Verdict {
        let Some(row) = change.rows().next() else { return Verdict::Keep };
        let record = subject(row).and_then(|id| self.records.get(id));
        let is_restriction = change.is_significant() && matches!(row, Row::Credential(..));
        let is_part = !is_grant(row) && !is_restriction && !matches!(row, Row::Annotation(..));
        match (record.filter(|_| is_part), row) {
            (None, _) => self.judge_row(change, row),
            (Some(verdict), Row::Resource(..)) => verdict.clone(),
            // An undo renews the time of a role, so only its resource can be compared.
            (Some(Verdict::Revert), Row::Role(..)) if change.before != change.after => {
                Verdict::Revert
            }
            (Some(Verdict::Revert), _) => compare(self.state, change),
            (Some(_), _) => Verdict::Keep,
        }
    }

    fn judge_record(&self, id: &Id, change: &RowChange) -> Verdict {
        let verdict = self.screen(change);
        let (before, after) = (change.before.as_deref(), change.after.as_deref());
        let is_redeclared =
            |current: &Resource| after.and_then(created_at) != Some(current.created_at);
        match (verdict, self.state.resource(id)) {
            (verdict @ (Verdict::Revert | Verdict::Conflict), None) => {
                match self.later.removal(&change.key) {
                    Some(entry) => Verdict::Skip(SkipReason::Removed(entry)),
                    None if after.is_some() => Verdict::Skip(SkipReason::Missing(id.clone())),
                    None => verdict,
                }
            }
            (Verdict::Conflict, Some(new)) => match before {
                Some(Row::Resource(_, old)) if after.is_none() || before == after => {
                    if may_inherit(id, old, new) { Verdict::Keep } else { Verdict::Conflict }
                }
                _ if is_redeclared(new) => Verdict::Skip(SkipReason::Replaced(id.clone())),
                _ => Verdict::Conflict,
            },
            (verdict, _) => verdict,
        }
    }

    fn judge_row(&self, change: &RowChange, row: &Row) -> Verdict {
        let verdict = self.screen(change);
        let current = policy_row(self.state, &change.key);
        let exists = current.is_some();
        if change.before == change.after || (is_grant(row) && change.after.is_none() && exists) {
            return Verdict::Keep;
        }
        if !matches!(verdict, Verdict::Revert | Verdict::Conflict) {
            return verdict;
        }
        let removal = self.later.removal(&change.key).filter(|_| !exists).map(SkipReason::Removed);
        let missing = || {
            let old = change.before.as_deref()?;
            self.find_missing([anchor(old), grantee(old), declaring_policy(old)])
        };
        let replaced = || self.find_replaced([anchor(row), grantee(row)]);
        let ended = || {
            let policies = enclosing_policies(self.state, change.before.as_deref()?);
            let policy = policies.iter().find(|policy| self.is_gone(policy))?;
            self.find_missing([Some(policy)]).or_else(|| self.find_replaced([Some(policy)]))
        };
        // A conflict would keep the owner of a branch from its values until another policy has changed.
        let regranted = || {
            let (added, current) = (change.after.as_deref()?, current.as_ref()?);
            let is_foreign = is_grant(row) && declaring_policy(added) != declaring_policy(current);
            (is_foreign && self.state.feature_level() >= TEMPORARY_ACCESS)
                .then_some(SkipReason::Regranted)
        };
        let reason = removal.or_else(missing).or_else(replaced).or_else(ended).or_else(regranted);
        reason.map_or(verdict, Verdict::Skip)
    }

    /// The rules that are the same for all rows.
    fn screen(&self, change: &RowChange) -> Verdict {
        match compare(self.state, change) {
            _ if self.later.is_reverted(&change.key) => Verdict::Done,
            Verdict::Keep => Verdict::Keep,
            _ if !self.authority.governs(self.delta, change) => {
                Verdict::Skip(SkipReason::Forbidden)
            }
            verdict @ (Verdict::Revert | Verdict::Conflict | Verdict::Done | Verdict::Skip(_)) => {
                verdict
            }
        }
    }

    fn find_missing<const N: usize>(&self, ids: [Option<&Id>; N]) -> Option<SkipReason> {
        let id = ids.into_iter().flatten().find(|id| {
            self.records.get(id) != Some(&Verdict::Revert) && self.state.resource(id).is_none()
        })?;
        let removal = self.later.removal(&RowKey::Resource(id.clone()));
        Some(removal.map_or_else(|| SkipReason::Missing(id.clone()), SkipReason::Removed))
    }

    fn find_replaced<const N: usize>(&self, ids: [Option<&Id>; N]) -> Option<SkipReason> {
        let id = ids.into_iter().flatten().find(|id| self.replacement(id).is_some())?;
        Some(SkipReason::Replaced(id.clone()))
    }

    /// Whether a record existed at or after the entry, and will not exist in that incarnation after the undo.
    fn is_gone(&self, id: &Id) -> bool {
        !self.delta.has_created(id) && self.replacement(id).is_some()
    }

    /// Whether an owner was declared again for somebody else, or belongs to a policy that was.
    pub(super) fn is_taken_over(&self, owner: &Id) -> bool {
        let (mut policy, mut seen) = (owner, BTreeSet::new());
        while policy.kind() == ResourceKind::Policy
            && seen.insert(policy)
            && let Some((old, Some(new))) = self.replacement(policy)
        {
            if !may_inherit(policy, old, new) {
                return true;
            }
            policy = &new.owner;
        }
        self.new_user_behind(owner).is_some()
    }

    /// The same for the policy that has declared a record, whose owner can change that record.
    pub(super) fn is_branch_taken_over(&self, policy: &Id) -> bool {
        self.state.feature_level() >= UNDO_BY_INCARNATION && self.is_taken_over(policy)
    }

    /// The user that a role is or belongs to, if both were declared again. Hosts and groups are what the policy file
    /// says, but a username may have been given to another person.
    pub(super) fn new_user_behind<'s>(&'s self, mut role: &'s Id) -> Option<&'s Id> {
        let mut seen = BTreeSet::new();
        while self.state.feature_level() >= UNDO_BY_INCARNATION && seen.insert(role) {
            let new = self.replacement(role)?.1?;
            if role.kind() == ResourceKind::User {
                return Some(role);
            }
            role = &new.owner;
        }
        None
    }

    /// The record that the entry referred to and the one after the undo, if they are different incarnations.
    fn replacement(&self, id: &Id) -> Option<(&Resource, Option<&Resource>)> {
        let old = match self
            .delta
            .find(&RowKey::Resource(id.clone()))
            .and_then(|change| change.rows().next())
        {
            Some(Row::Resource(_, old)) => old,
            _ => self.later.record(id)?,
        };
        let new = self.state.resource(id);
        let is_same = self.records.get(id) == Some(&Verdict::Revert)
            || new.is_some_and(|new| new.created_at == old.created_at);
        (!is_same).then_some((old, new))
    }
}
