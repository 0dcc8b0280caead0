//! The invariants. The model does not predict what a request does; it remembers who removed what, and judges each
//! difference between the states before and after a request.

use std::collections::{BTreeMap, BTreeSet};

use conclave_domain::access::folder::covers;
use conclave_domain::access::rbac::{admin_role, is_allowed, root_policy};
use conclave_domain::journal::rows::{declaring_policy, grantee, is_grant, subject};
use conclave_domain::model::effect::{Row, RowKey};
use conclave_domain::types::id::{AccountName, Id};

use super::snapshot::{Incarnation, Snapshot, Value};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fault {
    /// An undo has restored a row that a later change removed.
    RevokedRowIsBack,
    RevokedCredentialWorks,
    ValidCredentialFails,
    /// A user who needs a second factor has access without one.
    SecondFactorBypassed,
    /// An approval has counted although its user is the requester, or can act as the requester.
    SelfApproval,
    /// A role has temporary access outside an approved period.
    UnapprovedAccess,
    DestroyedValueIsBack,
    /// The response does not list a restored row.
    Unreported,
    /// A load by the caller could not have made the change.
    Escalation,
    InheritedGrant,
    InheritedValue,
    /// A request got the reply to that of an earlier role with the same name.
    InheritedReply,
    /// A repeated request has changed something, or returned another credential.
    RepetitionHasEffect,
    OtherAccountChanged,
    /// The role that deleted a value may not undo that.
    LockedOut,
    ValueLost,
    ServerError,
}

#[derive(Debug)]
pub(super) struct Violation {
    pub(super) fault: Fault,
    #[expect(dead_code, reason = "it is printed")]
    detail: String,
}

/// What a request asks for.
#[derive(Debug, Clone)]
pub(super) enum Intent {
    Load(Id),
    /// Adds, changes or deletes variables in this folder.
    Folder(Id),
    Move,
    Undo(u64),
    /// Destroys the values of this variable.
    Destroy(Id),
    Other,
}

/// A request that has been answered.
pub(super) struct Change<'a> {
    pub(super) index: u64,
    pub(super) actor: &'a Id,
    pub(super) account: &'a AccountName,
    pub(super) intent: &'a Intent,
    pub(super) response: &'a serde_json::Value,
    pub(super) before: &'a Snapshot,
    pub(super) after: &'a Snapshot,
}

/// A policy change in the first account.
pub(super) struct Entry {
    pub(super) index: u64,
    pub(super) is_deletion: bool,
    undoes: Option<u64>,
}

/// How a value got into the trash.
#[derive(Clone)]
pub(super) struct Deletion {
    pub(super) entry: u64,
    pub(super) actor: Id,
    /// The policy that was loaded.
    pub(super) target: Option<Incarnation>,
    /// Whether it was deleted without a load, through its folder.
    pub(super) is_through_folder: bool,
    pub(super) governors: Vec<Incarnation>,
    /// The roles that had `update` on a folder above it.
    folder_writers: Vec<Incarnation>,
    /// The roles that have owned that incarnation of its branch since, and were therefore entitled to it.
    branch_owners: BTreeSet<Id>,
}

impl Deletion {
    /// Whether the actor has `update` on the folder through a role that also had it at the time of the deletion.
    pub(super) fn is_open_to(&self, now: &Snapshot, actor: &Id, variable: &Id) -> bool {
        let roles = now.inherited_by(actor, "update", variable);
        roles.iter().any(|role| self.folder_writers.contains(role))
    }
}

#[derive(Default)]
pub(super) struct Model {
    pub(super) violations: Vec<Violation>,
    pub(super) entries: Vec<Entry>,
    pub(super) trash: BTreeMap<Value, Deletion>,
    /// How many secrets have moved.
    pub(super) moves: usize,
    pub(super) needs_second_factor: Option<Id>,
    /// For each row, the entries that removed it and are not undone, with its parties at that time.
    removals: BTreeMap<RowKey, BTreeMap<u64, Vec<Incarnation>>>,
    destroyed: BTreeSet<Value>,
}

impl Model {
    pub(super) fn require(&mut self, holds: bool, fault: Fault, detail: impl FnOnce() -> String) {
        if !holds {
            self.violations.push(Violation { fault, detail: detail() });
        }
    }

    pub(super) fn observe(&mut self, change: &Change<'_>) {
        let Change { before, after, index, .. } = *change;
        let (mut is_deletion, mut is_entry) = (false, self.check_admin(change));
        for (key, row) in before.rows.iter().filter(|(key, _)| !after.rows.contains_key(key)) {
            self.check_caller(change, row, false);
            self.removals.entry(key.clone()).or_default().insert(index, before.parties(row));
            (is_deletion, is_entry) = (true, true);
        }
        for (key, row) in &after.rows {
            is_entry |= before.rows.get(key) != Some(row);
            if !before.rows.contains_key(key) {
                self.check_caller(change, row, true);
                if let Intent::Undo(entry) = change.intent {
                    self.check_restored_row(change, *entry, row);
                }
            }
        }
        is_entry |= self.observe_moves(change) || self.observe_values(change);
        is_entry |= self.observe_new_versions(change);
        if is_entry && change.account.as_str() == "demo" {
            let undoes = if let Intent::Undo(entry) = change.intent { Some(*entry) } else { None };
            self.entries.push(Entry { index, is_deletion, undoes });
        }
    }

    /// Returns whether the restriction of `admin` has changed.
    fn check_admin(&mut self, change: &Change<'_>) -> bool {
        let admin = admin_role(change.account);
        let [old, new] = [change.before, change.after]
            .map(|side| side.state.credential(&admin).map(|row| row.restricted_to.clone()));
        let has_changed = old.is_some() && new.is_some() && old != new;
        self.require(!has_changed || *change.actor == admin, Fault::Escalation, || {
            format!("{} has changed the restriction of admin", change.actor)
        });
        has_changed
    }

    fn check_caller(&mut self, change: &Change<'_>, row: &Row, is_added: bool) {
        let Change { before, actor, .. } = *change;
        let id = subject(row).unwrap();
        let detail = || format!("{actor} at {}: {row:?}", change.index);
        if id.account() != change.account {
            // A grant cannot outlive its role.
            self.require(is_grant(row) && !is_added, Fault::OtherAccountChanged, detail);
        } else if is_added && matches!(change.intent, Intent::Undo(_)) {
            let root = root_policy(id.account());
            let is_of_root = is_grant(row) && declaring_policy(row) == Some(&root);
            let could_load = before.policies_above(id).iter().any(|one| before.governs(actor, one))
                && (!is_of_root || is_allowed(&before.state, actor, "update", &root));
            let could_delete = matches!(row, Row::Resource(_, record) if record.policy.is_none())
                && !before.inherited_by(actor, "update", id).is_empty();
            self.require(could_load || could_delete, Fault::Escalation, detail);
        } else if let (Intent::Folder(folder), Row::Resource(_, record)) = (change.intent, row) {
            let is_entitled = if is_added {
                let may_load =
                    |(policy, _): &Incarnation| is_allowed(&before.state, actor, "create", policy);
                !before.inherited_by(actor, "create", id).is_empty()
                    || before.policies_above(id).iter().any(may_load)
            } else {
                is_allowed(&before.state, actor, "update", id)
            };
            let is_undeclared = record.policy.is_none() && covers(folder, id);
            self.require(is_entitled && is_undeclared, Fault::Escalation, detail);
        }
    }

    fn check_restored_row(&mut self, change: &Change<'_>, entry: u64, row: &Row) {
        let detail = || format!("undo of {entry} at {}: {row:?}", change.index);
        let removals = self.removals.entry(row.key()).or_default();
        let parties = removals.remove(&entry);
        let later: Vec<u64> = removals.range(entry..).map(|(index, _)| *index).collect();
        let is_revoked = later.iter().any(|removal| !self.takes_back_addition(*removal, entry));
        self.require(parties.is_some() && !is_revoked, Fault::RevokedRowIsBack, detail);
        self.require(
            parties.is_none_or(|old| old == change.after.parties(row)),
            Fault::InheritedGrant,
            detail,
        );
        let (id, role) = (subject(row).unwrap().to_string(), grantee(row).unwrap().to_string());
        let is_listed = change.response["rows"]
            .as_array()
            .into_iter()
            .flatten()
            .any(|listed| listed["id"] == id && (listed["role"] == role || !is_grant(row)));
        self.require(is_listed, Fault::Unreported, detail);
    }

    /// Whether an entry is the undo of an ordinary change that came after `since`.
    fn takes_back_addition(&self, index: u64, since: u64) -> bool {
        let undone = |index| self.entries.iter().find(|entry| entry.index == index)?.undoes;
        undone(index).is_some_and(|addition| addition > since && undone(addition).is_none())
    }

    /// Returns whether a write to a folder or an undo has given another value to a variable that had one.
    fn observe_new_versions(&mut self, change: &Change<'_>) -> bool {
        let Change { before, after, actor, .. } = *change;
        let newest = |side: &Snapshot, id: &Id| {
            side.state.secret(id)?.versions.last_key_value().map(|(version, _)| *version)
        };
        let written: BTreeSet<&Id> = (after.values.iter().map(|(id, _)| id))
            .filter(|_| matches!(change.intent, Intent::Folder(_) | Intent::Undo(_)))
            .filter(|id| newest(before, id).is_some_and(|old| Some(old) < newest(after, id)))
            .collect();
        for id in &written {
            self.require(is_allowed(&before.state, actor, "update", id), Fault::Escalation, || {
                format!("{actor} at {} has set {id}", change.index)
            });
        }
        !written.is_empty()
    }

    /// Returns whether values were moved to or from the trash.
    fn observe_values(&mut self, change: &Change<'_>) -> bool {
        let Change { before, after, actor, index, .. } = *change;
        let mut has_moved = false;
        for value in before.values.difference(&after.values) {
            let detail = || format!("{actor} at {index} has deleted a value of {}", value.0);
            self.require(value.0.account() == change.account, Fault::OtherAccountChanged, detail);
            let target = if let Intent::Load(policy) = change.intent {
                before.incarnation(policy)
            } else {
                None
            };
            let governors = before.policies_above(&value.0);
            self.trash.insert(
                value.clone(),
                Deletion {
                    entry: index,
                    actor: actor.clone(),
                    target,
                    is_through_folder: matches!(change.intent, Intent::Folder(_)),
                    governors,
                    folder_writers: before.folder_grantees("update", &value.0),
                    branch_owners: before.branch_owner(&value.0).into_iter().collect(),
                },
            );
            has_moved = true;
        }
        for deletion in self.trash.values_mut().filter(|one| !one.branch_owners.is_empty()) {
            let branch = &deletion.governors[0];
            let current = after.state.resource(&branch.0).filter(|now| now.created_at == branch.1);
            deletion.branch_owners.extend(current.map(|policy| policy.owner.clone()));
        }
        if let Intent::Destroy(id) = change.intent {
            self.destroyed.extend(self.trash.keys().filter(|value| value.0 == *id).cloned());
            self.trash.retain(|value, _| value.0 != *id);
        }
        for value in after.values.difference(&before.values) {
            let detail = || format!("{actor} at {index} has restored a value of {}", value.0);
            self.require(!self.destroyed.contains(value), Fault::DestroyedValueIsBack, detail);
            if let Some(deletion) = self.trash.remove(value) {
                let governs = deletion.governors.iter().any(|one| before.governs(actor, one))
                    || deletion.is_open_to(before, actor, &value.0);
                let is_same_branch = deletion.governors == after.policies_above(&value.0);
                let is_taken_over = !is_same_branch
                    && !deletion.branch_owners.is_empty()
                    && after.branch_owner(&value.0).is_some_and(|new| {
                        !deletion.branch_owners.contains(&new) && new != admin_role(new.account())
                    });
                self.require(governs && !is_taken_over, Fault::InheritedValue, detail);
                has_moved = true;
            }
        }
        has_moved
    }
}
