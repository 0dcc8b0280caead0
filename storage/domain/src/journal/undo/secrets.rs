//! The part of an undo that concerns the secrets of a move, or of a write to a folder.

use std::collections::{BTreeMap, BTreeSet};

use super::{Conflict, Planner};
use crate::access::rbac::{Subject, admin_role, is_allowed};
use crate::journal::archive::Archive;
use crate::journal::delta::RowChange;
use crate::journal::reversal::Reversal;
use crate::journal::rows::subject;
use crate::journal::selection::SkipReason;
use crate::model::effect::RowKey;
use crate::model::feature_level::SECRET_CHANGES;
use crate::model::journal::Attachment;
use crate::model::outcome::Rejection;
use crate::model::records::PermissionKey;
use crate::types::id::ResourceKind;
use crate::types::time::LogIndex;

impl Planner<'_> {
    /// A secret or permit that has moved looks as if it had been removed, but the undo would leave it in effect.
    pub(super) fn refuse_moved_rows<A: Archive>(&mut self, archive: &A) -> Result<(), A::Error> {
        let has_moves = self.current.feature_level() >= SECRET_CHANGES;
        let Some(selection) = self.selection.as_ref().filter(|_| has_moves) else { return Ok(()) };
        let mut removals = BTreeMap::<LogIndex, Vec<&RowChange>>::new();
        for change in self.delta.changes.iter().filter(|change| change.before.is_none()) {
            if matches!(change.key, RowKey::Resource(_) | RowKey::Permission(_))
                && let Some(entry) = selection.removal(&change.key)
                && self.current.row(&change.key).is_none()
                && self.authority.governs(self.delta, change)
            {
                removals.entry(entry).or_default().push(change);
            }
        }
        for (entry, changes) in removals {
            if archive.delta(entry)?.moves().next().is_some() {
                let moved = changes.iter().map(|change| Conflict::Moved(change.key.clone(), entry));
                self.plan.conflicts.extend(moved);
            }
        }
        Ok(())
    }

    /// Adds the writes for the secrets, and turns what would leave some of them or their readers behind into a refusal.
    pub(super) fn revert_secrets(
        &mut self,
        reversal: Reversal,
        actor: Option<Subject<'_>>,
    ) -> Result<(), Rejection> {
        let Reversal { secrets, events, effects, mut changed, destroyed } = reversal;
        for (change, reason) in &self.plan.skipped {
            let is_record = matches!(change.key, RowKey::Resource(_));
            let Some(row) = change.rows().next().filter(|_| is_record || change.after.is_some())
            else {
                continue;
            };
            if let (SkipReason::Forbidden, Some(actor)) = (reason, actor) {
                let policy = self.delta.governor(self.current, row);
                let resource = policy.unwrap_or_else(|| admin_role(&self.plan.summary.account));
                let (role, privilege) = (actor.role.clone(), "update".to_owned());
                return Err(Rejection::Forbidden { role, privilege, resource });
            }
            changed.extend(subject(row).cloned());
        }
        changed.extend(secrets.keys().filter(|id| self.next.resource(id).is_none()).cloned());
        if changed.is_empty() && self.delta.moves().next().is_some() {
            self.check_access_after_move();
        }
        self.plan.conflicts.extend(changed.into_iter().map(Conflict::SecretChanged));
        self.plan.conflicts.extend(destroyed.into_iter().map(Conflict::Destroyed));
        for effect in effects {
            self.write(effect);
        }
        (self.plan.secrets, self.plan.new_versions) = (secrets, events);
        Ok(())
    }

    /// Moving secrets back must not take back a revocation, or change the access to other secrets.
    fn check_access_after_move(&mut self) {
        let (current, next, delta) = (self.current, &self.next, self.delta);
        for change in delta.changes.iter().filter(|change| change.after.is_some()) {
            if let RowKey::Permission(PermissionKey { role, privilege, .. }) = &change.key
                && current.row(&change.key).is_none()
                && delta.moves().any(|(old, new)| {
                    is_allowed(next, role, privilege, old)
                        && !is_allowed(current, role, privilege, new)
                })
            {
                self.plan.conflicts.insert(Conflict::Revoked(change.key.clone()));
            }
        }
        let reverted = self.plan.changes.iter().flat_map(RowChange::rows).filter_map(subject);
        let folders: BTreeSet<_> =
            reverted.filter(|id| id.kind() == ResourceKind::Folder).collect();
        for folder in folders {
            let other =
                current.variables_in(folder).find(|(id, _)| !delta.secrets.contains_key(*id));
            self.plan.conflicts.extend(other.map(|(id, _)| Conflict::NotMoved(id.clone())));
        }
    }

    /// A deleted secret that has been created again with a value must not leave its folder with a mix of both.
    pub(super) fn refuse_superseded_values(&mut self) {
        for attachment in &self.plan.superseded {
            if let Attachment::Value(id, _) = attachment
                && self.current.secret(id).is_some()
            {
                self.plan.conflicts.insert(Conflict::SecretChanged(id.clone()));
            }
        }
    }
}
