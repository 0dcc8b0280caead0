//! Plans an undo. The API uses the plan for dry runs, and the log computes it again before it applies it.
//!
//! From [`REVOCATION`] on, an undo reverts the rows that its actor governs and that nobody has revoked since, and can
//! be repeated for the others. Below that level, it reverts all rows or none.
//!
//! The secrets of a write to a folder or of a move are an exception: it reverts all of them, or none.
//!
//! An undo is a load of the old rows, and passes the checks of a load. The state cannot tell a mistaken removal from a
//! later revocation, so the undo also reads the later deltas.

mod secrets;
mod trash;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::archive::{Archive, Changes, Decision, Write};
use super::authority::Authority;
use super::delta::{Delta, RowChange, SecretChange, Source, Summary};
use super::later::{Later, added_since};
use super::paths::PathChanges;
use super::reversal;
use super::rows::{
    anchor, attached_row, attachment, declaring_policy, grantee, policy_row, subject,
};
use super::selection::{Selection, SkipReason, Verdict, compare};
use crate::access::folder;
use crate::access::rbac::{Subject, admin_role, is_allowed};
use crate::model::declare::rows::Journaled;
use crate::model::effect::{Effect, Row, RowKey};
use crate::model::event::Event;
use crate::model::feature_level::{REVOCATION, SECRET_CHANGES, SECRET_IDS_END_WITH_HOST};
use crate::model::journal::{Attachment, JournalEvent, MovedValues};
use crate::model::kv::KvEvent;
use crate::model::outcome::Rejection;
use crate::model::outcome::reason;
use crate::model::records::{Credential, Role};
use crate::rules::lost_bindings;
use crate::rules::policy::removal_effects;
use crate::rules::secret_move::{self, Pair};
use crate::state::State;
use crate::types::id::{Id, ResourceId, ResourceKind};
use crate::types::time::{LogIndex, Timestamp};

/// Why an entry cannot be undone in the current state.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Conflict {
    /// This later entry has already undone it.
    AlreadyUndone(LogIndex),
    /// Later entries have already reverted every row.
    NothingToUndo,
    /// The row has been changed again.
    Changed(RowKey),
    /// This later entry has removed the row, or a record that it refers to.
    Removed(RowKey, LogIndex),
    /// The row belongs to an earlier incarnation of this record.
    Replaced(RowKey, Id),
    /// A row that would be restored refers to this role or resource, which no longer exists.
    Missing(Id),
    /// This later row would be deleted, too.
    Dependent(RowKey),
    /// This later permission would give access to restored values.
    WiderAccess(RowKey),
    /// This secret has been set, deleted, moved or created again.
    SecretChanged(ResourceId),
    /// The earlier value of this secret can no longer be read.
    Destroyed(ResourceId),
    /// This permit on moved secrets was revoked, and its role would get them back under their old IDs.
    Revoked(RowKey),
    /// This secret was not part of a move, but is in a folder whose permits would move back.
    NotMoved(ResourceId),
    /// The row lives on under another ID, to which this later entry has moved it.
    Moved(RowKey, LogIndex),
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
    /// The changes of the entry that are not reverted.
    pub skipped: Vec<(RowChange, SkipReason)>,
    /// The secrets that get an earlier value or move back.
    pub secrets: BTreeMap<ResourceId, SecretChange>,
    /// What is taken out of the trash.
    pub restored: BTreeSet<Attachment>,
    /// What stays in the trash, because it was replaced, was deleted again, or may have been stolen.
    pub superseded: BTreeSet<Attachment>,
    /// What happens to the KV paths that cannot return as they were.
    pub paths: PathChanges,
    /// What prevents the undo.
    pub conflicts: BTreeSet<Conflict>,
    taken_from_trash: Vec<RowKey>,
    new_versions: Vec<Event>,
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
    let authority = Authority::new(state, &summary, actor);
    let mut selection = None;
    if state.feature_level() >= REVOCATION {
        let is_governed = if delta.secrets.is_empty() {
            delta.changes.iter().any(|change| authority.governs(&delta, change))
        } else {
            authority.governs_entry()
        };
        if !is_governed {
            return Ok(Err(refusal(state, &summary, &authority, actor)));
        }
        let later = Later::read(state, archive, entry, &delta)?;
        selection = Some(Selection::new(state, &delta, &authority, later));
    }
    let mut planner = Planner::new(state, &delta, &authority, selection, summary.clone());
    let trash = archive.trash(entry)?;
    if summary.undone_by.is_some() && planner.selection.is_none() {
        for row in &trash {
            planner.leave_in_trash(row);
        }
    } else {
        delta.changes.iter().for_each(|change| planner.revert(change, now));
        planner.check_references();
        planner.refuse_moved_rows(archive)?;
        // The first undo has reverted all secrets. A later one can only restore the permits that it has skipped.
        let is_first = summary.undone_by.is_none();
        if is_first && !delta.secrets.is_empty() {
            let reversal = reversal::plan(state, archive, &delta, actor, now)?;
            if let Err(rejection) = reversal.and_then(|one| planner.revert_secrets(one, actor)) {
                return Ok(Err(rejection));
            }
        }
        planner.remove_attachments();
        planner.restore(trash);
        if is_first && summary.folders().next().is_some() && state.feature_level() >= SECRET_CHANGES
        {
            planner.refuse_superseded_values();
        }
        if state.retention().is_some_and(|row| entry < row.timeline_start) {
            // The lost part of the log may have undone this entry too.
            for hold in lost_bindings::holds(&planner.next, |id| state.resource(id).is_none()) {
                planner.write(hold);
            }
        }
        // A secret that was deleted from a folder belongs to the folder's readers, including the new ones.
        if summary.folders().next().is_none() {
            let permits = planner.revocable_folder_permits(actor);
            let later = added_since(&planner.next, archive, entry, &delta, &permits)?;
            planner.plan.conflicts.extend(later.into_iter().map(Conflict::WiderAccess));
        }
    }
    Ok(planner.finish(actor))
}

/// Refuses a role that governs no part of an entry, without reading the entry's rows. Returns the summary.
///
/// # Errors
/// The rejections of [`plan`].
pub fn check_actor(
    state: &State,
    entry: LogIndex,
    summary: Option<Summary>,
    actor: Subject<'_>,
    now: Timestamp,
) -> Result<Summary, Rejection> {
    let summary = check_entry(state, entry, summary, Some(actor), now)?;
    let authority = Authority::new(state, &summary, Some(actor));
    if state.feature_level() >= REVOCATION && !authority.governs_entry() {
        return Err(refusal(state, &summary, &authority, Some(actor)));
    }
    Ok(summary)
}

/// Names a folder or policy that the actor lacks. If there is none, the entry has changed only what is reserved for `admin`.
fn refusal(
    state: &State,
    summary: &Summary,
    authority: &Authority<'_>,
    actor: Option<Subject<'_>>,
) -> Rejection {
    let Some(actor) = actor else { return Rejection::UndoConflict };
    let mut policies = summary.policies.iter().map(|policy| authority.successor(policy));
    let resource = summary
        .folders()
        .next()
        .cloned()
        .or_else(|| policies.find(|policy| !is_allowed(state, actor, "update", policy)))
        .unwrap_or_else(|| admin_role(&summary.account));
    Rejection::Forbidden { role: actor.role.clone(), privilege: "update".into(), resource }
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
        .filter(|summary| actor.is_none_or(|actor| summary.is_open_to(state, actor.role)))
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
    /// The variable of each restored value.
    pub fn restored_variables(&self) -> impl Iterator<Item = &ResourceId> {
        self.restored.iter().filter_map(|attachment| {
            if let Attachment::Value(id, _) = attachment { Some(id) } else { None }
        })
    }

    /// The secrets that move back, each with its current and its former ID.
    pub fn moves(&self) -> Vec<Pair> {
        let moves = self.secrets.iter().filter_map(|(to, change)| {
            let Source::Moved(from) = &change.source else { return None };
            Some((from.clone(), to.clone()))
        });
        moves.collect()
    }

    pub(super) fn into_changes(
        mut self,
        state: &State,
        index: LogIndex,
        values: Option<&MovedValues>,
    ) -> Result<Changes, Rejection> {
        let moves = self.moves();
        if !self.conflicts.is_empty() || moves.is_empty() != values.is_none() {
            return Err(Rejection::UndoConflict);
        }
        if let Some(values) = values {
            self.effects.extend(secret_move::transfer(state, &moves, values)?);
        }
        let entry = self.summary.index;
        let mut events =
            vec![Event::Journal(JournalEvent::Undone(self.summary.account.clone(), entry))];
        events.extend(self.changes.iter().filter_map(RowChange::to_event));
        events.append(&mut self.new_versions);
        events.extend(
            moves.into_iter().map(|(from, to)| Event::Journal(JournalEvent::Moved { from, to })),
        );
        let mut restored = self.restored.iter().peekable();
        while let Some(Attachment::Value(id, version)) = restored.next() {
            if !matches!(restored.peek(), Some(Attachment::Value(next, _)) if next == id) {
                events.push(Event::Journal(JournalEvent::Restored(id.clone(), *version)));
            }
        }
        let metadata = self.paths.metadata.into_iter();
        events
            .extend(metadata.map(|(path, entries)| Event::Kv(KvEvent::MetadataSet(path, entries))));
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
    authority: &'a Authority<'a>,
    /// `None` below [`REVOCATION`].
    selection: Option<Selection<'a>>,
    /// The policies that an undo without a selection requires.
    policies: BTreeSet<ResourceId>,
    plan: Plan,
}

impl<'a> Planner<'a> {
    fn new(
        current: &'a State,
        delta: &'a Delta,
        authority: &'a Authority<'a>,
        selection: Option<Selection<'a>>,
        summary: Summary,
    ) -> Self {
        let plan = Plan {
            summary,
            effects: Vec::new(),
            changes: Vec::new(),
            skipped: Vec::new(),
            secrets: BTreeMap::new(),
            restored: BTreeSet::new(),
            superseded: BTreeSet::new(),
            paths: PathChanges::default(),
            conflicts: BTreeSet::new(),
            taken_from_trash: Vec::new(),
            new_versions: Vec::new(),
        };
        let (next, policies) = (current.clone(), BTreeSet::new());
        Self { current, next, delta, authority, selection, policies, plan }
    }

    fn write(&mut self, effect: Effect) {
        self.next.apply(&effect);
        self.plan.effects.push(effect);
    }

    fn require_update(&mut self, row: &Row) {
        if self.selection.is_none() {
            self.policies.extend(self.delta.governing_policy(
                self.current,
                row,
                self.plan.summary.at,
            ));
        }
    }

    fn revert(&mut self, change: &RowChange, now: Timestamp) {
        let RowChange { key, before, .. } = change;
        if matches!(key, RowKey::TemporaryMembership(_)) {
            return;
        }
        let verdict = match &self.selection {
            Some(selection) => selection.of(change),
            None => compare(self.current, change),
        };
        if matches!(verdict, Verdict::Revert | Verdict::Conflict) {
            change.rows().for_each(|row| self.require_update(row));
        }
        match verdict {
            Verdict::Revert => {}
            Verdict::Keep | Verdict::Done => return,
            Verdict::Skip(reason) => return self.plan.skipped.push((change.clone(), reason)),
            Verdict::Conflict => {
                self.plan.conflicts.insert(Conflict::Changed(key.clone()));
                return;
            }
        }
        let current = policy_row(self.current, key).map(Arc::new);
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
            // Its tokens and sessions have ended with the deletion.
            Some(Row::Role(id, old)) if self.selection.is_some() && id.kind().has_credentials() => {
                let created_at = if now == old.created_at { Timestamp(now.0 + 1) } else { now };
                self.write(Effect::put(Row::Role(id.clone(), Role { created_at, ..old.clone() })));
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
        for id in rows.flat_map(|row| [anchor(row), grantee(row), declaring_policy(row)]).flatten()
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
                && self.selection.as_ref().is_none_or(|selection| {
                    matches!(selection.of_record(id), Some(Verdict::Revert | Verdict::Keep))
                        && self.authority.governs_record(self.delta, id)
                })
        };
        let mut keys = Vec::new();
        for attachment in attached {
            if let Attachment::Value(id, version) = attachment
                && !self.delta.secrets.contains_key(id)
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
            if is_own
                || key.journaled() == Journaled::Disposable
                || matches!(key, RowKey::Credential(_) | RowKey::PolicyVersion(..))
                || matches!(
                    key,
                    RowKey::Bindings(_) | RowKey::Holds(_) | RowKey::CredentialIssuers(_)
                )
                || matches!(key, RowKey::SecretId(_))
                    && current.feature_level() >= SECRET_IDS_END_WITH_HOST
            {
                self.write(effect);
            } else if !matches!(key, RowKey::SecretValue(..)) {
                self.plan.conflicts.insert(Conflict::Dependent(key));
            }
        }
    }

    /// The folder permits that cover restored values. Those that the actor cannot revoke are left out: an outer branch
    /// has decided that they apply to whatever the actor stores there.
    fn revocable_folder_permits(&self, actor: Option<Subject<'_>>) -> BTreeSet<RowKey> {
        let folders: BTreeSet<_> =
            self.plan.restored_variables().flat_map(folder::inherited_from).collect();
        let rows = folders.iter().flat_map(|folder| self.next.permissions(folder));
        rows.filter(|(_, row)| authorize(self.current, actor, row.policy.clone()).is_ok())
            .map(|(key, _)| RowKey::Permission(key))
            .collect()
    }

    fn finish(mut self, actor: Option<Subject<'_>>) -> Result<Plan, Rejection> {
        if self.policies.is_empty() {
            let delta = self.delta;
            delta.changes.iter().flat_map(RowChange::rows).for_each(|row| self.require_update(row));
        }
        authorize(self.current, actor, self.policies)?;
        let mut plan = self.plan;
        if plan.effects.is_empty() && plan.conflicts.is_empty() {
            plan.conflicts.extend(plan.summary.undone_by.map(Conflict::AlreadyUndone));
            plan.conflicts.extend(plan.skipped.iter().filter_map(skip_as_conflict));
            if plan.conflicts.is_empty() {
                plan.conflicts.insert(Conflict::NothingToUndo);
            }
        }
        let remaining = plan.skipped.iter().filter(|(change, reason)| {
            matches!(reason, SkipReason::Forbidden | SkipReason::Missing(_))
                || matches!(&change.key, RowKey::Resource(id) if id.kind() == ResourceKind::Variable)
        });
        plan.summary.scope.remaining =
            self.authority.policies_of(self.delta, remaining.map(|(change, _)| change));
        Ok(plan)
    }
}

/// Explains why an undo has no effect.
fn skip_as_conflict((change, reason): &(RowChange, SkipReason)) -> Option<Conflict> {
    match reason {
        SkipReason::Forbidden => None,
        SkipReason::Removed(entry) => Some(Conflict::Removed(change.key.clone(), *entry)),
        SkipReason::Replaced(id) => Some(Conflict::Replaced(change.key.clone(), id.clone())),
        SkipReason::Missing(id) => Some(Conflict::Missing(id.clone())),
        SkipReason::Regranted => Some(Conflict::Changed(change.key.clone())),
    }
}
