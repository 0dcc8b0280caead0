//! Compares the members of the imported groups with those in the directory. Pure.

use std::collections::{BTreeSet, HashSet};

use conclave_domain::model::annotation;
use conclave_domain::model::records::MembershipKey;
use conclave_domain::state::State;
use conclave_domain::types::id::{ResourceId, ResourceKind};
use conclave_outbound::ldap::binding::Binding;

use crate::ldap_sync::directory_snapshot::DirectorySnapshot;
use crate::ldap_sync::loads::Loads;
use crate::ldap_sync::policy_text::PolicyText;
use crate::ldap_sync::profile::{RemovalPolicy, SyncProfile};
use crate::ldap_sync::synced::{MemberId, PolicyBranch, Safeguard, SyncedRecords, annotation_text};

/// How many memberships there are before and after a run, and the member of each one that ends.
#[derive(Default)]
pub(super) struct MembershipChanges {
    pub(super) before: usize,
    pub(super) after: usize,
    pub(super) revoked: Vec<MemberId>,
    pub(super) of_deleted_groups: Vec<MemberId>,
}

pub(super) struct Memberships<'a> {
    pub(super) state: &'a State,
    pub(super) profile: &'a SyncProfile,
    pub(super) snapshot: &'a DirectorySnapshot,
    pub(super) known: &'a SyncedRecords,
    /// The records that have an entry, or may.
    pub(super) present: &'a HashSet<MemberId>,
}

impl<'a> Memberships<'a> {
    /// Writes the grants and revocations. For groups that are gone, the removal setting decides.
    pub(super) fn write(&self, whole: &mut PolicyText, loads: &mut Loads<'_>) -> MembershipChanges {
        let mut changes = MembershipChanges::default();
        let records = self.known.keys().chain(self.present);
        let groups: BTreeSet<&MemberId> =
            records.filter(|member| member.0 == ResourceKind::Group).collect();
        for group in groups {
            let current = self.known.get(group).map_or_else(BTreeSet::new, |record| {
                current_members(self.state, self.profile, self.known, &record.id)
            });
            changes.before += current.len();
            let expected = match self.removal(group) {
                None => self.expected_members(group, &current),
                Some(RemovalPolicy::Disable) => BTreeSet::new(),
                Some(RemovalPolicy::Keep) => continue,
                Some(RemovalPolicy::Delete) => {
                    changes.of_deleted_groups.extend(current);
                    continue;
                }
            };
            changes.after += expected.len();
            whole.grant(&group.1, expected.iter().copied());
            loads.grant(&group.1, expected.iter().copied().filter(|one| !current.contains(*one)));
            for member in current {
                if !expected.contains(&member) && self.revokes(group, &member) {
                    loads.first().revoke(&group.1, &member);
                    changes.revoked.push(member);
                }
            }
        }
        changes
    }

    fn removal(&self, member: &MemberId) -> Option<RemovalPolicy> {
        (!self.present.contains(member))
            .then(|| self.snapshot.report.removal(member, self.profile.removal))
    }

    fn expected_members(
        &self,
        group: &MemberId,
        current: &BTreeSet<MemberId>,
    ) -> BTreeSet<&'a MemberId> {
        let snapshot = self.snapshot;
        let is_held = |member: &MemberId| snapshot.report.held.contains_key(member);
        let omits_primary = omits_primary_members(self.state, snapshot, self.known, group);
        let primary = snapshot.primary_members.get(&group.1).into_iter().flatten();
        let listed = snapshot.members.get(&group.1).into_iter().flatten();
        listed
            .chain(primary.filter(|one| !omits_primary || current.contains(*one)))
            .filter(|one| self.present.contains(*one))
            .filter(|one| !(is_held(group) || is_held(one)) || current.contains(*one))
            .collect()
    }

    /// Whether a membership that the directory does not have is revoked.
    fn revokes(&self, group: &MemberId, member: &MemberId) -> bool {
        if self.snapshot.report.frozen.contains(member) {
            // It may require a second factor only through this group.
            return self.known.get(group).and_then(|one| one.safeguard)
                != Some(Safeguard::SecondFactor);
        }
        // A deleted record loses its memberships anyway.
        self.removal(member) != Some(RemovalPolicy::Delete)
    }
}

/// Whether a group does without its primary members. One that was imported without them must not give them access
/// until an administrator says so.
pub(super) fn omits_primary_members(
    state: &State,
    snapshot: &DirectorySnapshot,
    known: &SyncedRecords,
    group: &MemberId,
) -> bool {
    let record = known.get(group).filter(|_| snapshot.primary_members.contains_key(&group.1));
    record.is_some_and(|record| {
        match annotation_text(state, &record.id, annotation::SYNC_PRIMARY_MEMBERS) {
            Some(flag) => flag != "true",
            None => !matches!(record.binding, Binding::Id(_)),
        }
    })
}

/// The members of a group that this profile added.
fn current_members(
    state: &State,
    profile: &SyncProfile,
    known: &SyncedRecords,
    group: &ResourceId,
) -> BTreeSet<MemberId> {
    let branch = PolicyBranch(&profile.branch);
    let rows = state.members(group).into_iter();
    let members = rows.filter_map(|(MembershipKey { member, ownership, .. }, row)| {
        let is_ours = !ownership && row.policy.as_ref() == Some(&profile.branch);
        let member = is_ours.then(|| Some((member.kind(), branch.name(&member)?)))??;
        known.contains_key(&member).then_some(member)
    });
    members.collect()
}
