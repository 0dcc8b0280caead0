//! The part of an undo that takes values and credentials out of the trash.

use std::collections::BTreeMap;

use super::{Conflict, Planner};
use crate::journal::delta::Summary;
use crate::journal::paths::{Branch, Fate, TrashedPaths};
use crate::journal::rows::{attached_row, attachment, subject};
use crate::journal::selection::{Verdict, may_inherit};
use crate::model::effect::{Effect, Row, RowKey};
use crate::model::issuer::issuer_policy;
use crate::model::journal::Attachment;
use crate::rules::mfa;
use crate::state::State;
use crate::types::id::ResourceId;

impl Planner<'_> {
    pub(super) fn restore(&mut self, mut trash: Vec<Row>) {
        let paths = TrashedPaths::take_from(&mut trash);
        let base = self.next.clone();
        let Summary { index, at, decided_at, .. } = self.plan.summary;
        let at = decided_at.unwrap_or(at);
        // `keys exposed` could not list a password or token that was in the trash when the keys were stolen.
        let is_exposed =
            self.current.compromise().is_some_and(|compromise| index < compromise.index);
        for mut row in trash {
            let key = row.key();
            if !self.is_restorable(&base, &row) {
                self.leave_in_trash(&row);
                continue;
            }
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
                    credential.disabled |= base.credential(role).is_some_and(|now| now.disabled);
                    mfa::drop_outdated_seed(self.current, credential);
                    let is_replaced =
                        self.delta.attached.contains(&Attachment::Credential(role.clone()));
                    base.credential(role)
                        .is_none_or(|present| is_replaced && present.rotated_at == at)
                }
                Row::HostFactoryToken(..) if is_exposed => false,
                // It comes back only with its host's API key, which precedes it in the trash.
                Row::SecretId(name, record) => {
                    !is_exposed
                        && self.plan.restored.contains(&Attachment::Credential(name.host.clone()))
                        && !self.next.secret_ids().is_superseded(&record.digest, index, at)
                }
                Row::Bindings(role, _) | Row::Holds(role, _) | Row::CredentialIssuers(role, _)
                    if role.kind().has_credentials() =>
                {
                    self.plan.restored.contains(&Attachment::Credential(role.clone()))
                }
                _ => attached_row(&base, &key).is_none(),
            };
            if is_vacant {
                self.restore_row(key, row);
            } else {
                self.leave_in_trash(&row);
            }
        }
        let branch = |policy: &ResourceId| self.branch(&base, policy);
        let selected = paths.select(&base, &self.next, &self.plan.superseded, branch);
        for (row, fate) in selected {
            if fate != Fate::Kept {
                self.plan.taken_from_trash.push(row.key());
            }
            if fate == Fate::Restored {
                self.write(Effect::put(row));
            } else {
                self.plan.paths.note(&base, row, fate);
            }
        }
    }

    fn branch(&self, base: &State, policy: &ResourceId) -> Branch {
        if self.selection.as_ref().is_none_or(|selection| selection.is_taken_over(policy)) {
            return Branch::Withheld;
        }
        let change = self.delta.find(&RowKey::Resource(policy.clone()));
        match change.filter(|one| one.after.is_none()).and_then(|one| one.before.as_deref()) {
            None => Branch::Unaffected,
            Some(row) if self.is_restorable(base, row) => Branch::Restored,
            Some(_) => Branch::Withheld,
        }
    }

    /// Whether the selection has a place for a row of the trash.
    fn is_restorable(&self, base: &State, row: &Row) -> bool {
        let Some(selection) = &self.selection else { return true };
        let Some(id) = holder(row) else { return false };
        let Some(new) = base.resource(&id) else { return false };
        let fits = match self.delta.before(&RowKey::Resource(id.clone())) {
            // The new factory may have other layers.
            Some(Row::Resource(_, old)) if matches!(row, Row::HostFactoryToken(..)) => {
                new.created_at == old.created_at
            }
            Some(Row::Resource(_, old)) => {
                may_inherit(&id, old, new)
                    && !selection.is_taken_over(&new.owner)
                    && !new
                        .policy
                        .as_ref()
                        .is_some_and(|policy| selection.is_branch_taken_over(policy))
            }
            _ => true,
        };
        fits && !matches!(selection.of_record(&id), Some(Verdict::Skip(_)))
            && self.authority.governs_record(self.delta, &id)
    }

    pub(super) fn leave_in_trash(&mut self, row: &Row) {
        if holder(row).is_some_and(|id| self.authority.governs_record(self.delta, &id)) {
            self.plan.superseded.extend(attachment(&row.key()));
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
            for (permit, _) in self.next.permissions(id) {
                let is_of_new_user = self
                    .selection
                    .as_ref()
                    .is_some_and(|selection| selection.new_user_behind(&permit.role).is_some());
                let permit = RowKey::Permission(permit);
                if is_of_new_user || self.delta.before(&permit).is_none() {
                    self.plan.conflicts.insert(Conflict::WiderAccess(permit));
                }
            }
        }
        if let RowKey::Credential(host) = &key {
            // They end with the API key that is replaced.
            for secret_id in self.next.secret_id_keys(host) {
                self.write(Effect::Delete(secret_id));
            }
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
}

/// The record that a row of the trash belongs to.
fn holder(row: &Row) -> Option<ResourceId> {
    if let Row::Issuer(key, _) = row { issuer_policy(key) } else { subject(row).cloned() }
}
