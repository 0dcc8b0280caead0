//! Plans an undo. The API uses the plan for dry runs, and the log computes it again before it applies it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::archive::{Archive, Changes, Decision, Write};
use super::delta::{Delta, RowChange, Summary};
use super::rows::{
    attached_row, attachment, declaring_policy, grantee, is_equivalent, policy_row, subject,
};
use crate::effect::{Effect, Row, RowKey};
use crate::event::Event;
use crate::evolve::removal_effects;
use crate::id::{Id, ResourceId};
use crate::journal_types::{Attachment, JournalEvent};
use crate::outcome::Rejection;
use crate::outcome::reason;
use crate::rbac::{Subject, is_allowed};
use crate::records::Credential;
use crate::state::State;
use crate::time::{LogIndex, Timestamp};

/// Why an entry cannot be undone in the current state.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Conflict {
    /// This later entry has already undone it.
    AlreadyUndone(LogIndex),
    /// Later entries have already reverted every row.
    NothingToUndo,
    /// The row has been changed again.
    Changed(RowKey),
    /// A row that would be restored refers to this role or resource, which no longer exists.
    Missing(Id),
    /// This later row would be deleted, too.
    Dependent(RowKey),
    /// This later permission would give access to restored values.
    WiderAccess(RowKey),
}

/// What an undo would do. It is applied only if there are no conflicts.
#[derive(Debug)]
pub struct Plan {
    /// The entry to undo.
    pub summary: Summary,
    /// The writes to the state.
    pub effects: Vec<Effect>,
    /// The rows of the policy that change.
    pub changes: Vec<RowChange>,
    /// What is taken out of the trash.
    pub restored: BTreeSet<Attachment>,
    /// What stays in the trash, because something newer has replaced it or it may have been stolen.
    pub superseded: BTreeSet<Attachment>,
    /// What prevents the undo.
    pub conflicts: BTreeSet<Conflict>,
    taken_from_trash: Vec<RowKey>,
}

/// Plans the undo of an entry for a role, or for the operator if `actor` is `None`.
///
/// # Errors
/// The outer error is that of the archive. The inner one is [`Rejection::Invalid`] if the actor's account has no such
/// change, [`Rejection::UndoExpired`], or [`Rejection::Forbidden`].
pub fn plan<A: Archive>(
    state: &State,
    archive: &A,
    entry: LogIndex,
    actor: Option<Subject<'_>>,
    now: Timestamp,
) -> Decision<Plan, A> {
    let summary = match check_entry(state, entry, archive.summary(entry)?, actor, now) {
        Ok(summary) => summary,
        Err(rejection) => return Ok(Err(rejection)),
    };
    let delta = archive.delta(entry)?;
    let mut planner = Planner::new(state, &delta, summary);
    if let Some(undo) = planner.plan.summary.undone_by {
        planner.plan.conflicts.insert(Conflict::AlreadyUndone(undo));
    } else {
        delta.changes.iter().for_each(|change| planner.revert(change));
        planner.check_references();
        planner.remove_attachments();
        planner.restore(archive.trash(entry)?);
    }
    Ok(planner.finish(actor))
}

fn check_entry(
    state: &State,
    entry: LogIndex,
    summary: Option<Summary>,
    actor: Option<Subject<'_>>,
    now: Timestamp,
) -> Result<Summary, Rejection> {
    let retention = state.retention().filter(|retention| entry > retention.trash_after);
    let retention = retention.ok_or(Rejection::UndoExpired)?;
    let summary = summary
        .filter(|summary| actor.is_none_or(|actor| *actor.role.account() == summary.account))
        .filter(|summary| !retention.predates(entry, &summary.account))
        .ok_or_else(|| Rejection::Invalid(reason::not_a_change(entry.0)))?;
    if summary.is_final(state, now) { Err(Rejection::UndoExpired) } else { Ok(summary) }
}

/// Checks that the actor has `update` on all these policies.
pub(super) fn authorize(
    state: &State,
    actor: Option<Subject<'_>>,
    policies: impl IntoIterator<Item = ResourceId>,
) -> Result<(), Rejection> {
    let Some(actor) = actor else { return Ok(()) };
    match policies.into_iter().find(|policy| !is_allowed(state, actor, "update", policy)) {
        Some(resource) => Err(Rejection::Forbidden {
            role: actor.role.clone(),
            privilege: "update".into(),
            resource,
        }),
        None => Ok(()),
    }
}

impl Plan {
    pub(super) fn into_changes(self, index: LogIndex) -> Result<Changes, Rejection> {
        if !self.conflicts.is_empty() {
            return Err(Rejection::UndoConflict);
        }
        let entry = self.summary.index;
        let mut events =
            vec![Event::Journal(JournalEvent::Undone(self.summary.account.clone(), entry))];
        events.extend(self.changes.iter().filter_map(RowChange::to_event));
        let mut restored = self.restored.iter().peekable();
        while let Some(Attachment::Value(id, version)) = restored.next() {
            if !matches!(restored.peek(), Some(Attachment::Value(next, _)) if next == id) {
                events.push(Event::Journal(JournalEvent::Restored(id.clone(), *version)));
            }
        }
        let mut writes =
            vec![Write::Summary(Box::new(Summary { undone_by: Some(index), ..self.summary }))];
        writes.extend(
            self.taken_from_trash.into_iter().map(|key| Write::Trash(entry, Effect::Delete(key))),
        );
        Ok(Changes { events, effects: self.effects, writes })
    }
}

struct Planner<'a> {
    current: &'a State,
    /// The state with the effects so far.
    next: State,
    delta: &'a Delta,
    policies: BTreeSet<ResourceId>,
    plan: Plan,
}

impl<'a> Planner<'a> {
    fn new(current: &'a State, delta: &'a Delta, summary: Summary) -> Self {
        let plan = Plan {
            summary,
            effects: Vec::new(),
            changes: Vec::new(),
            restored: BTreeSet::new(),
            superseded: BTreeSet::new(),
            conflicts: BTreeSet::new(),
            taken_from_trash: Vec::new(),
        };
        Self { current, next: current.clone(), delta, policies: BTreeSet::new(), plan }
    }

    fn write(&mut self, effect: Effect) {
        self.next.apply(&effect);
        self.plan.effects.push(effect);
    }

    fn require_update(&mut self, row: &Row) {
        self.policies.extend(self.delta.governing_policy(self.current, row, self.plan.summary.at));
    }

    fn revert(&mut self, change: &RowChange) {
        let RowChange { key, before, after } = change;
        let current = policy_row(self.current, key).map(Arc::new);
        let is_as_left = current == *after && before != after;
        if !is_as_left && is_equivalent(current.as_deref(), before.as_deref()) {
            return;
        }
        change.rows().for_each(|row| self.require_update(row));
        if !is_as_left {
            self.plan.conflicts.insert(Conflict::Changed(key.clone()));
            return;
        }
        match before.as_deref() {
            None => self.write(Effect::Delete(key.clone())),
            // A deleted credential is restored from the trash.
            Some(Row::Credential(role, old)) => {
                if let Some(present) = self.current.credential(role) {
                    let restricted_to = old.restricted_to.clone();
                    self.write(Effect::put(Row::Credential(
                        role.clone(),
                        Credential { restricted_to, ..present.clone() },
                    )));
                }
            }
            Some(row) => self.write(Effect::put(row.clone())),
        }
        self.plan.changes.push(RowChange {
            key: key.clone(),
            before: current,
            after: before.clone(),
        });
    }

    fn check_references(&mut self) {
        let rows = self.plan.changes.iter().filter_map(|change| change.after.as_deref());
        for id in rows.flat_map(|row| [subject(row), grantee(row), declaring_policy(row)]).flatten()
        {
            let exists = self.next.resource(id).is_some() || self.next.role(id).is_some();
            let retention = self.current.retention();
            if !exists
                || retention
                    .is_some_and(|kept| kept.predates(self.plan.summary.index, id.account()))
            {
                self.plan.conflicts.insert(Conflict::Missing(id.clone()));
            }
        }
    }

    /// Removes what the entry attached, and checks that the removed records leave nothing else behind.
    fn remove_attachments(&mut self) {
        let (current, attached) = (self.current, &self.delta.attached);
        let is_reverted = |id: &Id| {
            let key = RowKey::Resource(id.clone());
            self.delta
                .find(&key)
                .is_some_and(|change| change.after.as_deref() == policy_row(current, &key).as_ref())
        };
        let mut keys = Vec::new();
        for attachment in attached {
            if let Attachment::Value(id, version) = attachment
                && let Some(secret) = current.secret(id).filter(|_| is_reverted(id))
                && secret
                    .versions
                    .keys()
                    .all(|other| attached.contains(&Attachment::Value(id.clone(), *other)))
            {
                keys.extend([
                    RowKey::SecretVersion(id.clone(), *version),
                    RowKey::SecretValue(id.clone(), *version),
                ]);
            }
        }
        for key in keys {
            attached_row(current, &key).inspect(|row| self.require_update(row));
            self.write(Effect::Delete(key));
        }
        let removed = self.plan.changes.iter().filter(|change| {
            change.after.is_none() && matches!(change.key, RowKey::Role(_) | RowKey::Resource(_))
        });
        for effect in removal_effects(
            &self.next,
            removed.flat_map(RowChange::rows).filter_map(subject).cloned(),
        ) {
            let key = effect.key();
            let is_own = attachment(&key).is_some_and(|attachment| attached.contains(&attachment));
            if is_own || matches!(key, RowKey::Credential(_) | RowKey::PolicyVersion(..)) {
                self.write(effect);
            } else if !matches!(key, RowKey::SecretValue(..)) {
                self.plan.conflicts.insert(Conflict::Dependent(key));
            }
        }
    }

    fn restore(&mut self, trash: Vec<Row>) {
        let base = self.next.clone();
        let Summary { index, at, .. } = self.plan.summary;
        // `keys exposed` could not list a password or token that was in the trash when the keys were stolen.
        let is_exposed =
            self.current.compromise().is_some_and(|compromise| index < compromise.index);
        for mut row in trash {
            let key = row.key();
            if let Some(id) = subject(&row).filter(|id| base.resource(id).is_none()) {
                self.plan.conflicts.insert(Conflict::Missing(id.clone()));
                continue;
            }
            #[expect(
                clippy::wildcard_enum_match_arm,
                reason = "the same rule applies to all other rows"
            )]
            let is_vacant = match &mut row {
                Row::SecretVersion(id, ..) | Row::SecretValue(id, ..) => base.secret(id).is_none(),
                Row::PolicyVersion(id, _, text) => {
                    base.role(&text.role).is_some()
                        && base.policy_versions(id).is_none_or(BTreeMap::is_empty)
                }
                Row::Credential(role, credential) => {
                    credential.password_hash.take_if(|_| is_exposed);
                    let is_replaced =
                        self.delta.attached.contains(&Attachment::Credential(role.clone()));
                    base.credential(role)
                        .is_none_or(|present| is_replaced && present.rotated_at == at)
                }
                Row::HostFactoryToken(..) if is_exposed => false,
                _ => attached_row(&base, &key).is_none(),
            };
            if is_vacant {
                self.restore_row(key, row);
            } else {
                self.plan.superseded.extend(attachment(&key));
            }
        }
    }

    fn restore_row(&mut self, key: RowKey, row: Row) {
        if let Some(resource) =
            subject(&row).and_then(|id| self.delta.before(&RowKey::Resource(id.clone())))
        {
            self.require_update(resource);
        }
        if let Row::SecretVersion(id, ..) = &row
            && self.next.secret(id).is_none()
        {
            self.require_update(&row);
            let permits =
                self.next.permissions(id).into_iter().map(|(key, _)| RowKey::Permission(key));
            self.plan.conflicts.extend(
                permits.filter(|key| self.delta.before(key).is_none()).map(Conflict::WiderAccess),
            );
        }
        if attached_row(&self.next, &key).is_some() {
            // An explicit deletion moves the replaced row to the trash.
            self.write(Effect::Delete(key.clone()));
        }
        if !matches!(key, RowKey::SecretVersion(..)) {
            self.plan.restored.extend(attachment(&key));
        }
        self.plan.taken_from_trash.push(key);
        self.write(Effect::put(row));
    }

    fn finish(mut self, actor: Option<Subject<'_>>) -> Result<Plan, Rejection> {
        if self.policies.is_empty() {
            let delta = self.delta;
            delta.changes.iter().flat_map(RowChange::rows).for_each(|row| self.require_update(row));
        }
        authorize(self.current, actor, self.policies)?;
        if self.plan.effects.is_empty() && self.plan.conflicts.is_empty() {
            self.plan.conflicts.insert(Conflict::NothingToUndo);
        }
        Ok(self.plan)
    }
}
