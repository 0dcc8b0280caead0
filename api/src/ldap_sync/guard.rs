//! The removal limit, which stops a run after a wrong filter, a lost permission or a wrong clock. Pure.

use std::collections::HashSet;

use conclave_domain::types::id::{Id, ResourceId, ResourceKind};
use conclave_outbound::ldap::account::AccountState;

use crate::ldap_sync::memberships::MembershipChanges;
use crate::ldap_sync::profile::{RemovalPolicy, SyncProfile};
use crate::ldap_sync::synced::{MemberId, SyncedRecords};

/// How many names the guard lists.
const GUARD_NAMES_MAX: usize = 20;
/// The default guard allows this percentage of removals, or [`GUARD_FEW`] if that is more.
const GUARD_PERCENT: u32 = 10;
/// In a small team, a single person who leaves exceeds any useful percentage.
const GUARD_FEW: usize = 3;

/// The records that a run disables or deletes.
#[derive(Default)]
pub(super) struct Removals {
    pub(super) disabled: Vec<ResourceId>,
    pub(super) deleted: Vec<ResourceId>,
    /// Users whom the directory itself calls disabled. The guard does not count them.
    exempt: Vec<ResourceId>,
}

impl Removals {
    /// An expiry counts, because it is only as reliable as the clock of this node.
    pub(super) fn add_inactive(&mut self, id: &ResourceId, account: AccountState) {
        let list =
            if account == AccountState::Disabled { &mut self.exempt } else { &mut self.disabled };
        list.push(id.clone());
    }

    pub(super) fn into_ids(self) -> Vec<ResourceId> {
        [self.deleted, self.disabled, self.exempt].concat()
    }
}

/// What a run takes away from the users, the groups or the memberships.
struct Loss {
    removed: usize,
    total: usize,
    /// How many separate changes in the directory explain it.
    causes: usize,
    /// Whether nothing remains, as after a wrong filter or a lost permission in the directory.
    is_complete: bool,
}

/// Decides whether a run removes so much that it needs confirmation.
pub(super) struct Guard<'a> {
    pub(super) profile: &'a SyncProfile,
    pub(super) known: &'a SyncedRecords,
    /// The records that have an entry, or may.
    pub(super) present: &'a HashSet<MemberId>,
    pub(super) replaces: bool,
}

impl Guard<'_> {
    pub(super) fn reason(
        &self,
        removed: &Removals,
        memberships: &MembershipChanges,
    ) -> Option<String> {
        let verb = match (removed.disabled.is_empty(), removed.deleted.is_empty()) {
            (true, _) => "delete",
            (false, true) => "disable",
            (false, false) => "disable or delete",
        };
        let advice =
            if self.replaces { ", or `--rebind` if the same people have new entries" } else { "" };
        let mut reasons = Vec::new();
        for (kind, what) in [(ResourceKind::User, "users"), (ResourceKind::Group, "groups")] {
            let names: Vec<&str> = removed
                .disabled
                .iter()
                .chain(&removed.deleted)
                .filter(|id| id.kind() == kind)
                .map(Id::identifier)
                .collect();
            let removed = names.len();
            let total = self.known.keys().filter(|(known, _)| *known == kind).count();
            let is_complete = self.are_all_gone(kind);
            if self.is_exceeded_by(&Loss { removed, total, causes: removed, is_complete }) {
                let mut names = names[..removed.min(GUARD_NAMES_MAX)].join(", ");
                if removed > GUARD_NAMES_MAX {
                    names.push_str(", and more");
                }
                reasons.push(format!("{verb} {removed} of {total} {what} ({names})"));
            }
        }
        let memberships = self.membership_loss(memberships);
        if self.is_exceeded_by(&memberships) {
            let Loss { removed, total, .. } = memberships;
            reasons.push(format!("revoke {removed} of {total} memberships"));
        }
        (!reasons.is_empty()).then(|| {
            let limit = match self.profile.guard_percent {
                Some(percent) => format!("ldap-sync/guard_percent = {percent}"),
                None => format!(
                    "the default limit (ldap-sync/guard_percent = {GUARD_PERCENT} or {GUARD_FEW} \
                     removals, whichever is more, but never all)"
                ),
            };
            format!(
                "the run would {}, which exceeds {limit}; to run it anyway, use `conclave \
                 ldap-sync apply {} --force`{advice}",
                reasons.join(" and "),
                self.profile.name
            )
        })
    }

    fn is_exceeded_by(&self, loss: &Loss) -> bool {
        let exceeds =
            |percent: u32| loss.removed as u128 * 100 > u128::from(percent) * loss.total as u128;
        match self.profile.guard_percent {
            Some(percent) => exceeds(percent),
            None if loss.is_complete => loss.removed > 0,
            None => loss.causes > GUARD_FEW && exceeds(GUARD_PERCENT),
        }
    }

    /// Records that earlier runs disabled are ignored, because they accumulate.
    fn are_all_gone(&self, kind: ResourceKind) -> bool {
        let active = self.known.iter().filter(|(member, one)| member.0 == kind && !one.disabled);
        let mut active = active.peekable();
        active.peek().is_some() && active.all(|(member, _)| !self.present.contains(member))
    }

    /// A member is one cause, however many groups it leaves. One that the removal setting removes is none, because it
    /// is counted as a user or group.
    fn membership_loss(&self, changes: &MembershipChanges) -> Loss {
        let mut lost: Vec<&MemberId> = changes.revoked.iter().collect();
        // An explicit percentage applies to deleted groups only as groups.
        if self.profile.guard_percent.is_none() {
            lost.extend(&changes.of_deleted_groups);
        }
        let members: HashSet<&MemberId> = lost.iter().copied().collect();
        let remaining = members.iter().filter(|member| self.present.contains(**member)).count();
        let causes =
            if self.profile.removal == RemovalPolicy::Keep { members.len() } else { remaining };
        // A single person can be the last member of the only group.
        let is_complete =
            changes.after == 0 && remaining > 1 || self.are_all_gone(ResourceKind::User);
        Loss { removed: lost.len(), total: changes.before, causes, is_complete }
    }
}
