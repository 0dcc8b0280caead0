//! Decides who governs the rows of a journal entry, and may therefore see and revert them.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use super::deleters;
use super::delta::{Delta, RowChange, Source, Summary};
use super::rows::{declaring_policy, is_grant, subject};
use crate::access::rbac::{Subject, holds, is_allowed, may_restrict, root_policy};
use crate::model::effect::{Row, RowKey};
use crate::model::feature_level::REVOCATION;
use crate::model::kv::KvPath;
use crate::model::records::Revision;
use crate::rules::kv::place::may_restore;
use crate::state::State;
use crate::types::id::{Id, ResourceId, ResourceKind};

/// What one role, or the operator, may do with one entry.
pub struct Authority<'a> {
    state: &'a State,
    summary: &'a Summary,
    actor: Option<Subject<'a>>,
    /// Whether the entry is a write to a folder, a move, or the undo of either.
    is_of_secrets: bool,
    /// Whether the actor governs a policy that the entry names. Large entries ask for the same few again and again.
    known: RefCell<BTreeMap<ResourceId, bool>>,
}

/// The facts on which an [`Authority`] has based its answers about the rows of an entry.
pub struct Basis {
    /// Only if an answer depended on which policy declares a role today.
    revision: Option<Revision>,
    policies: BTreeMap<ResourceId, bool>,
}

impl Summary {
    /// Whoever governs the entry, now or later, holds one of these roles or may update it.
    pub fn possible_governors(&self) -> impl Iterator<Item = Id> {
        let named = self.policies.iter().chain(&self.scope.branch).chain(self.scope.lineage.keys());
        named.filter(|id| id.kind().is_role()).cloned().chain([root_policy(&self.account)])
    }
}

impl<'a> Authority<'a> {
    /// `actor` is `None` for the operator.
    pub fn new(state: &'a State, summary: &'a Summary, actor: Option<Subject<'a>>) -> Self {
        let is_of_secrets = summary.folders().next().is_some();
        Self { state, summary, actor, is_of_secrets, known: RefCell::default() }
    }

    /// Whether the actor governs enough of the entry to see it. Below [`REVOCATION`], that is all of it.
    pub fn governs_entry(&self) -> bool {
        let mut policies = self.summary.policies.iter();
        if self.state.feature_level() < REVOCATION {
            return policies.all(|policy| self.governs_policy(policy));
        }
        let is_own = |policy: &&ResourceId| *policy.account() == self.summary.account;
        policies
            .filter(is_own)
            .chain(self.summary.scope.branch.as_ref())
            .any(|one| self.acts_for(one))
    }

    /// Whether the actor governs rows that no undo has reverted yet.
    pub fn governs_remainder(&self) -> bool {
        match self.summary.undone_by {
            None => self.governs_entry(),
            Some(_) => self.summary.scope.remaining.iter().any(|one| self.acts_for(one)),
        }
    }

    /// Whether the actor could have made the reverse of this change with a load, or could have made the deletion
    /// from a folder that it is a part of.
    pub fn governs(&self, delta: &Delta, change: &RowChange) -> bool {
        change.rows().all(|row| {
            let is_allowed = match (row, self.actor) {
                (Row::Credential(role, _), Some(actor)) => may_restrict(actor.role, role),
                _ => subject(row).is_some_and(|id| *id.account() == self.summary.account),
            };
            is_allowed
                && (self.governors(delta, change, row).any(|one| self.governs_policy(&one))
                    || self.could_delete(delta, row))
        })
    }

    /// What the answers of [`Self::governs`] have depended on so far.
    pub fn into_basis(self, delta: &Delta) -> Basis {
        let has_restriction = delta.changes.iter().any(|change| {
            matches!(&change.key, RowKey::Credential(role) if delta.find(&RowKey::Resource(role.clone())).is_none())
        });
        Basis {
            revision: self.revision().filter(|_| has_restriction),
            policies: self.known.into_inner(),
        }
    }

    /// Whether [`Self::governs`] would repeat the answers that the same role got for the same entry on this basis.
    pub fn agrees_with(&self, basis: &Basis) -> bool {
        !self.is_of_secrets
            && basis.revision.is_none_or(|then| self.revision() == Some(then))
            && basis.policies.iter().all(|(policy, then)| self.governs_policy(policy) == *then)
    }

    fn revision(&self) -> Option<Revision> {
        self.state
            .account(&self.summary.account)
            .map(|_| self.state.revision(&self.summary.account))
    }

    /// Whether the actor governs the values and credentials that the entry has deleted from a record.
    pub fn governs_record(&self, delta: &Delta, id: &ResourceId) -> bool {
        if let Some(change) = delta.find(&RowKey::Resource(id.clone())) {
            return self.governs(delta, change);
        }
        let policy = self.state.resource(id).and_then(|record| record.policy.clone());
        *id.account() == self.summary.account
            && self.governs_policy(&policy.unwrap_or_else(|| root_policy(id.account())))
    }

    /// Whether the actor may see what the entry has done to the value of a variable, which may no longer exist.
    pub fn may_see_secret(&self, delta: &Delta, id: &ResourceId) -> bool {
        let Some(actor) = self.actor else { return true };
        let may_see = |id: &ResourceId| {
            is_allowed(self.state, actor, "update", id)
                || KvPath::of(id).is_some_and(|(path, _)| self.governs_policy(&path.folder()))
                || self.governs_record(delta, id)
        };
        match delta.secrets.get(id).map(|change| &change.source) {
            Some(Source::Moved(from)) => may_see(id) && may_see(from),
            Some(Source::Replaced(_)) | None => may_see(id),
        }
    }

    /// The policy on which `update` is required today for a policy that the entry names.
    ///
    /// If that incarnation is gone, the policy that declared it takes its place: a new owner of the name must not get
    /// the values of the old one.
    pub fn successor(&self, policy: &ResourceId) -> ResourceId {
        let (state, summary) = (self.state, self.summary);
        let lineage = &summary.scope.lineage;
        let is_same = |policy: &&ResourceId| {
            let Some(current) = state.resource(policy) else { return false };
            if !lineage.is_empty() {
                return lineage
                    .get(*policy)
                    .is_some_and(|then| then.created_at == current.created_at);
            }
            // Without a lineage, a later undo may have brought back an older incarnation.
            let may_be_older = state.feature_level() >= REVOCATION
                && state.retention().is_some_and(|row| row.last_undo > summary.index);
            current.created_at <= summary.at && !may_be_older
        };
        let outwards =
            std::iter::successors(Some(policy), |one| lineage.get(*one)?.declared_by.as_ref());
        let found = outwards.take(lineage.len() + 1).find(is_same);
        found.cloned().unwrap_or_else(|| root_policy(policy.account()))
    }

    /// The policies, as the entry names them, that can revert any of these changes.
    pub(super) fn policies_of<'c>(
        &self,
        delta: &Delta,
        changes: impl Iterator<Item = &'c RowChange>,
    ) -> BTreeSet<ResourceId> {
        let mut policies = BTreeSet::new();
        for change in changes {
            policies.extend(change.rows().flat_map(|row| self.governors(delta, change, row)));
            if self.is_of_secrets {
                policies.extend(change.rows().flat_map(|row| deleters::of_row(delta, row)));
            }
        }
        policies.retain(|policy| *policy.account() == self.summary.account);
        policies
    }

    /// A load can delete any record on its path, whichever policy has declared it, so it can also take that back.
    /// The same applies to the keys that have passed to their mount because it deleted their owner.
    fn governors(
        &self,
        delta: &Delta,
        change: &RowChange,
        row: &Row,
    ) -> impl Iterator<Item = ResourceId> + use<> {
        let is_declared_grant = is_grant(row) && declaring_policy(row).is_some();
        let is_handover = change.before.is_some() && change.rows().all(is_undeclared_variable);
        let branch = self.summary.scope.branch.as_ref().filter(|branch| {
            (change.after.is_none() || is_handover)
                && !is_declared_grant
                && subject(row).is_some_and(|id| is_on_path(id, branch))
        });
        delta.governor(self.state, row).into_iter().chain(branch.cloned())
    }

    fn could_delete(&self, delta: &Delta, row: &Row) -> bool {
        let Some(actor) = self.actor.filter(|_| self.is_of_secrets) else { return false };
        deleters::of_row(delta, row).iter().any(|one| self.acts_for(one))
            && subject(row).is_some_and(|id| may_restore(self.state, actor, id))
    }

    /// Whether the actor has the authority of a policy, folder or role that the entry names.
    fn acts_for(&self, id: &Id) -> bool {
        self.governs_policy(id) || self.is_of_secrets && self.holds_recorded(id)
    }

    /// Whether the actor holds a role that the entry has recorded, in the same incarnation.
    fn holds_recorded(&self, role: &Id) -> bool {
        let recorded = self.summary.scope.lineage.get(role).zip(self.state.resource(role));
        recorded.is_some_and(|(then, now)| then.created_at == now.created_at)
            && self.actor.is_some_and(|actor| holds(self.state, actor, role))
    }

    fn governs_policy(&self, policy: &ResourceId) -> bool {
        let Some(actor) = self.actor else { return true };
        let mut known = self.known.borrow_mut();
        if let Some(governs) = known.get(policy) {
            return *governs;
        }
        let governs = if policy.kind() == ResourceKind::Folder {
            deleters::of_folder(self.state, policy).iter().any(|role| self.holds_recorded(role))
        } else {
            policy.kind() == ResourceKind::Policy
                && is_allowed(self.state, actor, "update", &self.successor(policy))
        };
        known.insert(policy.clone(), governs);
        governs
    }
}

fn is_undeclared_variable(row: &Row) -> bool {
    let Row::Resource(id, record) = row else { return false };
    id.kind() == ResourceKind::Variable && record.policy.is_none()
}

/// The ID of a user has the path after an `@`, with hyphens for slashes.
fn is_on_path(id: &ResourceId, policy: &ResourceId) -> bool {
    let (name, branch) = (id.identifier(), policy.identifier());
    let is_below = match name.rsplit_once('@').filter(|_| id.kind() == ResourceKind::User) {
        Some((_, path)) => path
            .strip_prefix(&branch.replace('/', "-"))
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('-')),
        None => name.strip_prefix(branch).is_some_and(|rest| rest.starts_with('/')),
    };
    id.account() == policy.account() && (branch == "root" || is_below)
}
