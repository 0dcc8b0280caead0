//! Compares a directory with policy and generates two policy texts: one of the whole directory, and
//! one of the changes only, which is loaded. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use conclave_api_types::ldap_sync::SkippedEntry;
use conclave_domain::model::annotation;
use conclave_domain::model::records::{MembershipKey, NO_ADDRESS};
use conclave_domain::state::State;
use conclave_domain::types::id::{Id, ResourceId, ResourceKind};
use conclave_outbound::ldap::binding::Binding;
use ipnet::IpNet;

use crate::ldap_sync::directory_snapshot::{DirectoryRecord, DirectorySnapshot};
use crate::ldap_sync::profile::{RemovalPolicy, SyncProfile};
use crate::ldap_sync::ssh_keys;
use crate::ldap_sync::synced::{
    MemberId, PolicyBranch, SyncedRecord, SyncedRecords, annotation_text,
};

const ANY_ADDRESS: &str = "any";
/// How many names the guard lists.
const GUARD_NAMES_MAX: usize = 20;
/// The default guard allows this percentage of removals, or [`GUARD_FEW`] if that is more.
const GUARD_PERCENT: u32 = 10;
/// In a small team, a single person who leaves exceeds any useful percentage.
const GUARD_FEW: usize = 3;
/// Further users wait for the next load. The rest of a policy's size limit is for groups and removals.
const USER_BYTES_MAX: usize = 3 << 20;

/// What a run would change.
#[derive(Debug, Default)]
pub(super) struct SyncChanges {
    /// The policy of the whole directory.
    pub(super) policy: String,
    /// The policy of the next load; empty if there are no changes.
    pub(super) changes: String,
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
    pub(super) unknown_members: usize,
    /// Why the run needs confirmation; `None` if it does not.
    pub(super) guard: Option<String>,
}

/// Compares the content of a directory with the current policy.
pub(super) fn compute_changes(
    state: &State,
    profile: &SyncProfile,
    snapshot: &DirectorySnapshot,
    known: &SyncedRecords,
) -> SyncChanges {
    let branch = PolicyBranch(&profile.branch);
    let is_held = |member: &MemberId| snapshot.report.held.contains_key(member);
    let removal = |member: &MemberId| {
        if snapshot.report.replaced.contains(member) {
            RemovalPolicy::Delete
        } else {
            profile.removal
        }
    };
    let mut proposal = SyncChanges {
        skipped: snapshot.report.skipped.clone(),
        notes: snapshot.report.notes.clone(),
        unknown_members: snapshot.unknown_members,
        ..SyncChanges::default()
    };
    let (mut whole, mut part) = (PolicyText::default(), PolicyText::default());
    let mut desired: BTreeMap<MemberId, ResourceId> = BTreeMap::new();
    let mut spare_keys: Vec<(&str, String)> = Vec::new();
    let (mut postponed, mut without_primary) = (BTreeSet::new(), BTreeSet::new());
    let mut deactivated = Vec::new();
    let users = snapshot.users.iter().map(|(id, record)| (ResourceKind::User, id, record));
    let groups = snapshot.groups.iter().map(|(id, record)| (ResourceKind::Group, id, record));
    for (kind, name, record) in users.chain(groups) {
        let member = (kind, name.clone());
        let id = match branch.id(kind, name) {
            Ok(id) if known.contains_key(&member) || state.resource(&id).is_none() => id,
            Ok(id) => {
                let reason = format!("{id} already exists, and this profile did not create it");
                proposal.skipped.push(SkippedEntry { what: record.dn.clone(), reason });
                continue;
            }
            Err(error) => {
                let (what, reason) = (record.dn.clone(), error.to_string());
                proposal.skipped.push(SkippedEntry { what, reason });
                continue;
            }
        };
        let was_disabled = known.get(&member).is_some_and(|known| known.disabled);
        let mut stated = desired_record(state, profile, (&id, name), record, was_disabled);
        if kind == ResourceKind::Group && omits_primary_members(state, snapshot, known, &member) {
            stated
                .annotations
                .insert(annotation::SYNC_PRIMARY_MEMBERS.to_owned(), "false".to_owned());
            let reason = format!(
                "the users who have it as their primary group are not added; to add them, set its annotation {} to true",
                annotation::SYNC_PRIMARY_MEMBERS
            );
            proposal.notes.push(SkippedEntry { what: id.to_string(), reason });
            without_primary.insert(name);
        }
        whole.record(kind, name, &stated);
        let is_deactivated = record.is_inactive && !was_disabled;
        deactivated.extend(is_deactivated.then(|| id.clone()));
        if !known.contains_key(&member) || !is_up_to_date(state, profile, &id, &stated) {
            if kind == ResourceKind::Group || is_deactivated || part.0.len() < USER_BYTES_MAX {
                part.record(kind, name, &stated);
            } else if known.contains_key(&member) {
                proposal.updated_later.push(id.clone());
            } else {
                proposal.created_later.push(id.clone());
                postponed.insert(member.clone());
            }
        }
        if let Some(keys) = &stated.ssh_keys {
            for key in
                synced_ssh_keys(state, profile, &id).iter().filter(|key| !keys.contains_key(*key))
            {
                spare_keys.push((name, key.clone()));
            }
        }
        *(if kind == ResourceKind::User { &mut proposal.people } else { &mut proposal.groups }) +=
            1;
        desired.insert(member, id);
    }
    let held = known.iter().filter(|(member, _)| is_held(member));
    desired.extend(held.map(|(member, one)| (member.clone(), one.id.clone())));
    let absent: Vec<(&MemberId, &SyncedRecord)> =
        known.iter().filter(|(member, _)| !desired.contains_key(*member)).collect();
    for (member @ (kind, name), one) in &absent {
        let mut marks = marks_of_absent(snapshot, name, one);
        // Other systems may trust the published keys, and a later user of this name would inherit them.
        let keys = match removal(member) {
            RemovalPolicy::Delete => declared_ssh_keys(state, profile, &one.id),
            RemovalPolicy::Disable if !one.disabled => {
                marks.insert(annotation::SYNC_DISABLED.to_owned(), "true".to_owned());
                synced_ssh_keys(state, profile, &one.id)
            }
            RemovalPolicy::Disable | RemovalPolicy::Keep => BTreeSet::new(),
        };
        spare_keys.extend(keys.into_iter().map(|key| (name.as_str(), key)));
        let is_disabled_now = marks.contains_key(annotation::SYNC_DISABLED);
        if removal(member) == RemovalPolicy::Delete || is_disabled_now {
            proposal.removed.push(one.id.clone());
        }
        if removal(member) != RemovalPolicy::Delete && !marks.is_empty() {
            let restricted_to = restrictions(state, &one.id);
            let mut stated =
                PolicyRecord { number: None, annotations: marks, restricted_to, ssh_keys: None };
            if is_disabled_now && *kind == ResourceKind::User {
                stated.disable();
            }
            part.record(*kind, name, &stated);
        }
    }
    for (name, key) in &spare_keys {
        part.delete_key(name, key);
    }
    // Memberships follow the directory. For groups that are gone, the removal setting decides.
    let nobody = BTreeSet::new();
    let (mut current_count, mut expected_count) = (0, 0);
    let mut revoked: Vec<(&str, MemberId)> = Vec::new();
    let mut of_deleted_groups: Vec<MemberId> = Vec::new();
    for (member, id) in known
        .iter()
        .map(|(member, one)| (member, &one.id))
        .chain(desired.iter().filter(|(member, _)| !known.contains_key(*member)))
    {
        let (ResourceKind::Group, group) = member else { continue };
        let current = current_members(state, profile, known, id);
        current_count += current.len();
        let required = match (desired.contains_key(member), removal(member)) {
            (true, _) => snapshot.members.get(group).unwrap_or(&nobody),
            (false, RemovalPolicy::Disable) => &nobody,
            (false, RemovalPolicy::Keep) => continue,
            (false, RemovalPolicy::Delete) => {
                of_deleted_groups.extend(current);
                continue;
            }
        };
        let primary = snapshot.primary_members.get(group).filter(|_| desired.contains_key(member));
        let primary = primary
            .into_iter()
            .flatten()
            .filter(|one| !without_primary.contains(group) || current.contains(*one));
        let required =
            required.iter().chain(primary).filter(|member| desired.contains_key(*member));
        let expected: BTreeSet<&MemberId> = required
            .filter(|one| current.contains(*one) || !(is_held(member) || is_held(one)))
            .collect();
        expected_count += expected.len();
        whole.grant(group, expected.iter().copied());
        let is_added = |one: &&MemberId| !current.contains(*one) && !postponed.contains(*one);
        part.grant(group, expected.iter().copied().filter(is_added));
        for removed in current.into_iter().filter(|member| !expected.contains(member)) {
            // A deleted record loses its memberships anyway.
            if desired.contains_key(&removed) || removal(&removed) != RemovalPolicy::Delete {
                revoked.push((group, removed));
            }
        }
    }
    for (group, member) in &revoked {
        part.revoke(group, member);
    }
    proposal.revoked = revoked.len();
    for (member @ (kind, name), one) in &absent {
        if removal(member) == RemovalPolicy::Delete {
            part.delete(*kind, name);
        }
        // One load cannot delete a record and declare it again.
        if snapshot.report.replaced.contains(*member) {
            proposal.created_later.push(one.id.clone());
        }
    }
    let guard =
        Guard { profile, known, desired: &desired, replaces: !snapshot.report.replaced.is_empty() };
    let mut lost: Vec<MemberId> = revoked.into_iter().map(|(_, member)| member).collect();
    // An explicit percentage applies to deleted groups only as groups.
    if profile.guard_percent.is_none() {
        lost.append(&mut of_deleted_groups);
    }
    let memberships = guard.membership_loss(&lost, current_count, expected_count);
    proposal.guard = guard.reason(&proposal.removed, &memberships);
    // No wrong filter can cause these, so the guard does not count them.
    proposal.removed.append(&mut deactivated);
    (proposal.policy, proposal.changes) = (whole.0, part.0);
    proposal
}

/// Whether a group does without its primary members. One that was imported without them must not give them access
/// until an administrator says so.
fn omits_primary_members(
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

/// A record as the policy text must state it.
struct PolicyRecord {
    number: Option<(&'static str, u64)>,
    annotations: BTreeMap<String, String>,
    restricted_to: Vec<String>,
    /// SSH keys by name, if they are synchronized.
    ssh_keys: Option<BTreeMap<String, String>>,
}

impl PolicyRecord {
    /// Keeps a user from logging in, and saves the address restrictions for the user's return.
    fn disable(&mut self) {
        let before = std::mem::replace(&mut self.restricted_to, vec![NO_ADDRESS.to_owned()]);
        let before = if before.is_empty() { ANY_ADDRESS.to_owned() } else { before.join(" ") };
        self.annotations.insert(annotation::SYNC_RESTRICTED_TO.to_owned(), before);
        self.annotations.insert(annotation::SYNC_DISABLED.to_owned(), "true".to_owned());
    }
}

/// The names of a user's SSH keys that came from the profile's directory.
fn synced_ssh_keys(state: &State, profile: &SyncProfile, id: &ResourceId) -> BTreeSet<String> {
    let mut keys = declared_ssh_keys(state, profile, id);
    keys.retain(|name| ssh_keys::is_from_directory(name));
    keys
}

/// The names of a user's SSH keys that the profile's branch declares.
fn declared_ssh_keys(state: &State, profile: &SyncProfile, id: &ResourceId) -> BTreeSet<String> {
    let prefix = format!("{}/{}/", id.kind(), id.identifier());
    let below = state.resources_with_prefix(id.account(), &prefix).filter_map(|(key, record)| {
        let is_ours = key.kind() == ResourceKind::PublicKey
            && record.policy.as_ref() == Some(&profile.branch);
        let name = key.identifier().strip_prefix(&prefix)?;
        is_ours.then(|| name.to_owned())
    });
    below.collect()
}

fn desired_record(
    state: &State,
    profile: &SyncProfile,
    (id, name): (&ResourceId, &str),
    record: &DirectoryRecord,
    was_disabled: bool,
) -> PolicyRecord {
    let mut annotations = record.annotations.clone();
    for (name, value) in [
        (annotation::SYNC_PROFILE, profile.name.clone()),
        (annotation::SYNC_SOURCE, profile.source()),
        (annotation::SYNC_UPSTREAM_DN, record.dn.clone()),
    ] {
        annotations.insert(name.to_owned(), value);
    }
    annotations
        .extend(record.stable_id.clone().map(|id| (annotation::SYNC_UPSTREAM_ID.to_owned(), id)));
    // An update cannot remove the annotation once the entry has its first name again.
    if record.name != name || state.annotation(id, annotation::SYNC_UPSTREAM_NAME).is_some() {
        annotations.insert(annotation::SYNC_UPSTREAM_NAME.to_owned(), record.name.clone());
    }
    let restricted_to = if was_disabled {
        annotations.insert(annotation::SYNC_DISABLED.to_owned(), "false".to_owned());
        let before = annotation_text(state, id, annotation::SYNC_RESTRICTED_TO)
            .unwrap_or(ANY_ADDRESS)
            .split(' ');
        before.filter(|text| text.parse::<IpNet>().is_ok()).map(str::to_owned).collect()
    } else {
        restrictions(state, id)
    };
    let name = if id.kind() == ResourceKind::User { "uidnumber" } else { "gidnumber" };
    let number = record.number.map(|number| (name, number));
    let mut stated =
        PolicyRecord { number, annotations, restricted_to, ssh_keys: record.ssh_keys.clone() };
    if record.is_inactive {
        stated.disable();
    }
    stated
}

/// The current address restrictions of a user. A policy load without them would lift them.
fn restrictions(state: &State, id: &ResourceId) -> Vec<String> {
    let restricted = state.credential(id).map(|one| &one.restricted_to);
    restricted.into_iter().flatten().map(ToString::to_string).collect()
}

/// Whether a record already is as it must be.
fn is_up_to_date(
    state: &State,
    profile: &SyncProfile,
    id: &ResourceId,
    stated: &PolicyRecord,
) -> bool {
    let number = stated.number.is_none_or(|(name, number)| {
        annotation_text(state, id, &format!("conjur/{name}")) == Some(number.to_string().as_str())
    });
    // A key's name contains its digest.
    let keys = stated.ssh_keys.as_ref().is_none_or(|keys| {
        let there = synced_ssh_keys(state, profile, id);
        keys.keys().all(|name| there.contains(name))
    });
    let is_said =
        |(name, value): (&String, &String)| annotation_text(state, id, name) == Some(value);
    number && keys && stated.annotations.iter().all(is_said)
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
struct Guard<'a> {
    profile: &'a SyncProfile,
    known: &'a SyncedRecords,
    desired: &'a BTreeMap<MemberId, ResourceId>,
    replaces: bool,
}

impl Guard<'_> {
    fn reason(&self, removed: &[ResourceId], memberships: &Loss) -> Option<String> {
        let verb = match self.profile.removal {
            RemovalPolicy::Delete | RemovalPolicy::Keep => "delete",
            RemovalPolicy::Disable if self.replaces => "disable or delete",
            RemovalPolicy::Disable => "disable",
        };
        let advice =
            if self.replaces { ", or `--rebind` if the same people have new entries" } else { "" };
        let mut reasons = Vec::new();
        for (kind, what) in [(ResourceKind::User, "users"), (ResourceKind::Group, "groups")] {
            let names: Vec<&str> =
                removed.iter().filter(|id| id.kind() == kind).map(Id::identifier).collect();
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
        if self.is_exceeded_by(memberships) {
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
        active.peek().is_some() && active.all(|(member, _)| !self.desired.contains_key(member))
    }

    /// `lost` has the member of each membership that ends. A member is one cause, however many groups it leaves. One
    /// that the run removes is none, because it is counted as a user or group.
    fn membership_loss(&self, lost: &[MemberId], total: usize, left: usize) -> Loss {
        let members: BTreeSet<&MemberId> = lost.iter().collect();
        let remaining = members.iter().filter(|member| self.desired.contains_key(**member)).count();
        let causes =
            if self.profile.removal == RemovalPolicy::Keep { members.len() } else { remaining };
        // A single person can be the last member of the only group.
        let is_complete = left == 0 && remaining > 1 || self.are_all_gone(ResourceKind::User);
        Loss { removed: lost.len(), total, causes, is_complete }
    }
}

/// Policy text.
#[derive(Default)]
struct PolicyText(String);

impl PolicyText {
    fn line(&mut self, text: std::fmt::Arguments<'_>) {
        // Writing to a string does not fail.
        let _written = self.0.write_fmt(text);
        self.0.push('\n');
    }

    fn record(&mut self, kind: ResourceKind, name: &str, stated: &PolicyRecord) {
        self.line(format_args!("- !{kind}\n  id: {}", quote(name)));
        if let Some((field, number)) = stated.number {
            self.line(format_args!("  {field}: {number}"));
        }
        if !stated.restricted_to.is_empty() {
            let nets: Vec<String> = stated.restricted_to.iter().map(|net| quote(net)).collect();
            self.line(format_args!("  restricted_to: [{}]", nets.join(", ")));
        }
        if let Some(keys) = stated.ssh_keys.as_ref().filter(|keys| !keys.is_empty()) {
            self.line(format_args!("  public_keys:"));
            for key in keys.values() {
                self.line(format_args!("  - {}", quote(key)));
            }
        }
        self.line(format_args!("  annotations:"));
        for (name, value) in &stated.annotations {
            self.line(format_args!("    {}: {}", quote(name), quote(value)));
        }
    }

    fn grant<'a>(&mut self, group: &str, members: impl Iterator<Item = &'a MemberId>) {
        let mut members = members.peekable();
        if members.peek().is_some() {
            self.line(format_args!("- !grant\n  role: !group {}\n  members:", quote(group)));
            for (kind, name) in members {
                self.line(format_args!("  - !{kind} {}", quote(name)));
            }
        }
    }

    fn revoke(&mut self, group: &str, (kind, name): &MemberId) {
        let (group, name) = (quote(group), quote(name));
        self.line(format_args!("- !revoke\n  role: !group {group}\n  member: !{kind} {name}"));
    }

    fn delete_key(&mut self, user: &str, key: &str) {
        let id = quote(&format!("user/{user}/{key}"));
        self.line(format_args!("- !delete\n  record: !resource {{kind: public_key, id: {id}}}"));
    }

    fn delete(&mut self, kind: ResourceKind, name: &str) {
        self.line(format_args!("- !delete\n  record: !{kind} {}", quote(name)));
    }
}

/// Quotes a text for YAML.
fn quote(text: &str) -> String {
    let mut quoted = String::with_capacity(text.len() + 2);
    quoted.push('"');
    for c in text.chars() {
        match c {
            '"' | '\\' => quoted.extend(['\\', c]),
            c if c.is_control() || matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}') => {
                quoted.extend([format!("\\u{:04X}", u32::from(c))]);
            }
            c => quoted.push(c),
        }
    }
    quoted.push('"');
    quoted
}
