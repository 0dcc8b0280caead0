//! Compares a directory with policy, and generates the policy of the whole directory and the loads that make the
//! changes. Pure.

use std::collections::{BTreeMap, BTreeSet, HashSet, VecDeque};

use conclave_api_types::ldap_sync::SkippedEntry;
use conclave_domain::model::annotation;
use conclave_domain::rules::mfa::REQUIRED_GROUP;
use conclave_domain::state::State;
use conclave_domain::types::id::{ResourceId, ResourceKind};
use conclave_outbound::ldap::binding::Binding;

use crate::ldap_sync::absent::Whereabouts;
use crate::ldap_sync::directory_snapshot::{DirectoryRecord, DirectorySnapshot};
use crate::ldap_sync::guard::{Guard, Removals};
use crate::ldap_sync::loads::Loads;
use crate::ldap_sync::matching::Baseline;
use crate::ldap_sync::memberships::{Memberships, omits_primary_members};
use crate::ldap_sync::policy_record::{
    PolicyRecord, declared_ssh_keys, desired_record, is_up_to_date, synced_ssh_keys,
};
use crate::ldap_sync::policy_text::PolicyText;
use crate::ldap_sync::profile::{RemovalPolicy, SyncProfile};
use crate::ldap_sync::synced::{MemberId, PolicyBranch, Safeguard, SyncedRecord};

/// What a run would change.
#[derive(Debug, Default)]
pub(super) struct SyncChanges {
    /// The policy of the whole directory.
    pub(super) policy: String,
    /// The policies of the loads that remain to be planned.
    pub(super) loads: VecDeque<String>,
    /// Whether the first load deletes records that another comparison must then create again.
    pub(super) replaces: bool,
    /// Records that a later load of the run creates.
    pub(super) created_later: Vec<ResourceId>,
    /// Records that a later load of the run updates.
    pub(super) updated_later: Vec<ResourceId>,
    pub(super) people: usize,
    pub(super) groups: usize,
    /// Records to disable or delete.
    pub(super) removed: Vec<ResourceId>,
    /// Memberships to revoke.
    pub(super) revoked: usize,
    pub(super) skipped: Vec<SkippedEntry>,
    pub(super) notes: Vec<SkippedEntry>,
    /// Records that need the decision of an administrator. Each has a note.
    pub(super) held: usize,
    pub(super) unknown_members: usize,
    /// Why the run needs confirmation; `None` if it does not.
    pub(super) guard: Option<String>,
}

/// Compares the content of a directory with the current policy.
pub(super) fn compute_changes(
    state: &State,
    profile: &SyncProfile,
    snapshot: &DirectorySnapshot,
    baseline: Baseline<'_>,
) -> SyncChanges {
    let mut comparison = Comparison {
        state,
        profile,
        snapshot,
        baseline,
        whole: PolicyText::default(),
        loads: Loads::new(snapshot),
        present: HashSet::new(),
        removals: Removals::default(),
        changes: SyncChanges {
            replaces: !snapshot.report.replaced.is_empty(),
            skipped: snapshot.report.skipped.clone(),
            notes: snapshot.report.notes.clone(),
            unknown_members: snapshot.unknown_members,
            ..SyncChanges::default()
        },
    };
    for (kind, records) in
        [(ResourceKind::User, &snapshot.users), (ResourceKind::Group, &snapshot.groups)]
    {
        for (name, record) in records {
            comparison.import((kind, name.clone()), record);
        }
    }
    for (member, record) in baseline.known {
        if !comparison.present.contains(member) {
            comparison.settle_unmatched(member, record);
        }
    }
    comparison.finish()
}

struct Comparison<'a> {
    state: &'a State,
    profile: &'a SyncProfile,
    snapshot: &'a DirectorySnapshot,
    baseline: Baseline<'a>,
    whole: PolicyText,
    loads: Loads<'a>,
    /// The records that have an entry.
    present: HashSet<MemberId>,
    removals: Removals,
    changes: SyncChanges,
}

impl Comparison<'_> {
    fn import(&mut self, member: MemberId, record: &DirectoryRecord) {
        let known = self.baseline.known.get(&member);
        let reason = match PolicyBranch(&self.profile.branch).id(member.0, &member.1) {
            Ok(id) if known.is_some() || self.state.resource(&id).is_none() => {
                self.declare(&member, &id, record, known);
                self.present.insert(member);
                return;
            }
            Ok(id) => format!("{id} already exists, and this profile did not create it"),
            Err(error) => error.to_string(),
        };
        self.changes.skipped.push(SkippedEntry { what: record.dn.clone(), reason });
    }

    fn declare(
        &mut self,
        member: &MemberId,
        id: &ResourceId,
        record: &DirectoryRecord,
        known: Option<&SyncedRecord>,
    ) {
        let (state, profile, kind, name) = (self.state, self.profile, member.0, member.1.as_str());
        let was_disabled = known.is_some_and(|known| known.disabled);
        let mut stated = desired_record(state, profile, (id, name), record);
        if kind == ResourceKind::Group {
            self.changes.groups += 1;
            self.mark_omitted_members(member, id, &mut stated);
        } else {
            self.changes.people += 1;
        }
        self.whole.record(kind, name, &stated);
        let deactivation = record.inactivity.filter(|_| !was_disabled);
        if let Some(account) = deactivation {
            self.removals.add_inactive(id, account);
        }
        if let Some(keys) = &stated.ssh_keys {
            let mut spare = synced_ssh_keys(state, profile, id);
            spare.retain(|key| !keys.contains_key(key));
            self.delete_keys(name, &spare);
        }
        if known.is_some() && is_up_to_date(state, profile, id, &stated) {
            return;
        }
        if kind == ResourceKind::Group || deactivation.is_some() {
            self.loads.first().record(kind, name, &stated);
        } else if !self.loads.add_user(member, &stated, known.is_none()) {
            let SyncChanges { created_later, updated_later, .. } = &mut self.changes;
            let later = if known.is_some() { updated_later } else { created_later };
            later.push(id.clone());
        }
    }

    fn mark_omitted_members(
        &mut self,
        group: &MemberId,
        id: &ResourceId,
        stated: &mut PolicyRecord,
    ) {
        if omits_primary_members(self.state, self.snapshot, self.baseline.known, group) {
            let flag = annotation::SYNC_PRIMARY_MEMBERS;
            stated.annotations.insert(flag.to_owned(), "false".to_owned());
            let reason = format!(
                "the users who have it as their primary group are not added; to add them, set its annotation {flag} to true"
            );
            self.note(id, reason);
        }
    }

    /// Keeps, disables or deletes a record that no entry has matched.
    fn settle_unmatched(&mut self, member: &MemberId, record: &SyncedRecord) {
        let (state, profile, snapshot) = (self.state, self.profile, self.snapshot);
        let (kind, name, id) = (member.0, member.1.as_str(), &record.id);
        let removal = snapshot.report.removal(member, profile.removal);
        let is_kept_user =
            removal == RemovalPolicy::Keep && kind == ResourceKind::User && !record.disabled;
        self.report_hold(member, record, is_kept_user);
        self.report_lost_safeguard(record, removal);
        let disables = match removal {
            RemovalPolicy::Delete => return self.delete(member, id),
            RemovalPolicy::Disable if record.disabled => false,
            RemovalPolicy::Disable => {
                self.delete_keys(name, &synced_ssh_keys(state, profile, id));
                self.removals.disabled.push(id.clone());
                true
            }
            RemovalPolicy::Keep => is_kept_user && self.deactivate_if_ended(member, record),
        };
        let is_held = snapshot.report.held.contains_key(member);
        let marks = if is_held { BTreeMap::new() } else { marks_of_absent(snapshot, name, record) };
        let mut stated = PolicyRecord::annotated(state, id, marks);
        if disables && kind == ResourceKind::User {
            stated.disable();
        } else if disables {
            stated.annotations.insert(annotation::SYNC_DISABLED.to_owned(), "true".to_owned());
        }
        if !stated.annotations.is_empty() {
            self.loads.first().record(kind, name, &stated);
        }
    }

    /// Lists a kept user as disabled if its entry is deleted or inactive, and returns whether it did.
    fn deactivate_if_ended(&mut self, user: &MemberId, record: &SyncedRecord) -> bool {
        let (baseline, snapshot) = (self.baseline, self.snapshot);
        let skipped = snapshot.report.held.get(user).map(Vec::as_slice);
        let entries = match (baseline.lookups.whereabouts(&user.1, record), skipped) {
            (Whereabouts::Excluded(entries), _) | (_, Some(entries)) => entries,
            (Whereabouts::Deleted, None) => {
                self.removals.disabled.push(record.id.clone());
                return true;
            }
            (Whereabouts::Unknown, None) => return false,
        };
        // Any of them may be the user's entry.
        let accounts: Option<Vec<_>> =
            entries.iter().map(|entry| baseline.inactivity(entry)).collect();
        let Some(&[account, ..]) = accounts.as_deref() else { return false };
        self.removals.add_inactive(&record.id, account);
        true
    }

    fn delete(&mut self, member: &MemberId, id: &ResourceId) {
        // Other systems may trust the published keys, and a later user of this name would inherit them.
        let keys = declared_ssh_keys(self.state, self.profile, id);
        self.delete_keys(&member.1, &keys);
        self.loads.first().delete(member.0, &member.1);
        self.removals.deleted.push(id.clone());
        // One load cannot delete a record and declare it again.
        if self.snapshot.report.replaced.contains(member) {
            self.changes.created_later.push(id.clone());
        }
    }

    fn delete_keys(&mut self, user: &str, keys: &BTreeSet<String>) {
        for key in keys {
            self.loads.first().delete_key(user, key);
        }
    }

    fn report_hold(&mut self, member: &MemberId, record: &SyncedRecord, is_kept_user: bool) {
        let report = &self.snapshot.report;
        let whereabouts = self.baseline.lookups.whereabouts(&member.1, record);
        let cause = if let Some(reason) = report.contested.get(member) {
            format!("another entry has its name, and {reason}")
        } else if report.held.contains_key(member) {
            "its entry may be among the skipped ones, so it gains no memberships".to_owned()
        } else if is_kept_user && matches!(whereabouts, Whereabouts::Unknown) {
            "its entry may have been deleted; allow the bind user to search by its ID, or delete the record".to_owned()
        } else {
            return;
        };
        self.changes.held += 1;
        self.note(&record.id, format!("it is held back: {cause}"));
    }

    fn report_lost_safeguard(&mut self, record: &SyncedRecord, removal: RemovalPolicy) {
        let reason = match (record.safeguard, removal) {
            (Some(Safeguard::Disabled), RemovalPolicy::Delete) => {
                "an administrator has disabled it; once it is deleted, a new entry of its name becomes an enabled user".to_owned()
            }
            (Some(Safeguard::SecondFactor), RemovalPolicy::Disable | RemovalPolicy::Delete) if !record.disabled => {
                format!("it is in {REQUIRED_GROUP}; once it is removed, its members may no longer need a second factor")
            }
            _ => return,
        };
        self.note(&record.id, reason);
    }

    fn note(&mut self, id: &ResourceId, reason: String) {
        self.changes.notes.push(SkippedEntry { what: id.to_string(), reason });
    }

    /// Adds the memberships, and asks the guard.
    fn finish(mut self) -> SyncChanges {
        let (state, profile, snapshot) = (self.state, self.profile, self.snapshot);
        self.present.extend(snapshot.report.held.keys().cloned());
        let (known, present) = (self.baseline.known, &self.present);
        let memberships = Memberships { state, profile, snapshot, known, present }
            .write(&mut self.whole, &mut self.loads);
        let guard = Guard { profile, known, present, replaces: self.changes.replaces };
        SyncChanges {
            guard: guard.reason(&self.removals, &memberships),
            removed: self.removals.into_ids(),
            revoked: memberships.revoked.len(),
            policy: self.whole.0,
            loads: self.loads.into_texts(),
            ..self.changes
        }
    }
}

/// The annotations that keep another entry from passing for a record whose own entry is gone.
fn marks_of_absent(
    snapshot: &DirectorySnapshot,
    name: &str,
    record: &SyncedRecord,
) -> BTreeMap<String, String> {
    let mut marks = BTreeMap::new();
    if record.binding == Binding::Unbound {
        marks.insert(annotation::SYNC_UPSTREAM_ID.to_owned(), annotation::value::NONE.to_owned());
    }
    if record.id.kind() == ResourceKind::User
        && record
            .renamed_to
            .as_ref()
            .is_some_and(|new| new != name && snapshot.usernames.contains(new))
    {
        marks.insert(annotation::SYNC_UPSTREAM_NAME.to_owned(), name.to_owned());
    }
    marks
}
