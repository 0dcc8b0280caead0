//! Compares a directory with policy and generates two policy texts: one of the whole directory, and
//! one of the changes only, which is loaded. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use conclave_api_types::ldap_sync::SkippedEntry;
use conclave_domain::model::annotation;
use conclave_domain::model::records::{MembershipKey, NO_ADDRESS};
use conclave_domain::state::State;
use conclave_domain::types::id::{Id, IdError, ResourceId, ResourceKind};
use ipnet::IpNet;

use crate::ldap_sync::directory_snapshot::{DirectoryRecord, DirectorySnapshot, MemberId};
use crate::ldap_sync::profile::{RemovalPolicy, SyncProfile};
use crate::ldap_sync::ssh_keys;

const ANY_ADDRESS: &str = "any";
/// How many names the guard lists.
const GUARD_NAMES_MAX: usize = 20;
/// The default guard allows this percentage of removals, or [`GUARD_FEW`] if that is more.
const GUARD_PERCENT: u32 = 10;
/// In a small team, a single person who leaves exceeds any useful percentage.
const GUARD_FEW: usize = 3;

/// What a run would change.
#[derive(Debug, Default)]
pub(super) struct SyncChanges {
    /// The policy of the whole directory.
    pub(super) policy: String,
    /// The policy of the changes; empty if there are none.
    pub(super) changes: String,
    pub(super) people: usize,
    pub(super) groups: usize,
    /// Records to disable or delete.
    pub(super) removed: Vec<ResourceId>,
    /// Memberships to revoke.
    pub(super) revoked: usize,
    pub(super) skipped: Vec<SkippedEntry>,
    pub(super) unknown_members: usize,
    /// Why the run needs confirmation; `None` if it does not.
    pub(super) guard: Option<String>,
}

/// Converts ids of the directory to ids in the policy that a profile writes to, and back.
struct PolicyBranch<'a>(&'a ResourceId);

impl PolicyBranch<'_> {
    fn id(&self, kind: ResourceKind, id: &str) -> Result<ResourceId, IdError> {
        let identifier = match (self.0.identifier(), kind) {
            ("root", _) => id.to_owned(),
            (branch, ResourceKind::User) => format!("{id}@{}", branch.replace('/', "-")),
            (branch, _) => format!("{branch}/{id}"),
        };
        Id::new(self.0.account().clone(), kind, &identifier)
    }

    /// The directory's id for a policy id; `None` if that is outside the branch.
    fn name(&self, id: &ResourceId) -> Option<String> {
        let branch = self.0.identifier();
        let name = if branch == "root" {
            Some(id.identifier())
        } else if id.kind() == ResourceKind::User {
            id.identifier().strip_suffix(&format!("@{}", branch.replace('/', "-")))
        } else {
            id.identifier().strip_prefix(&format!("{branch}/"))
        };
        name.map(str::to_owned)
    }
}

/// An existing record that this profile created.
struct SyncedRecord {
    id: ResourceId,
    disabled: bool,
}

fn synced_records(state: &State, profile: &SyncProfile) -> BTreeMap<MemberId, SyncedRecord> {
    let branch = PolicyBranch(&profile.branch);
    let declared = state.declared_by(&profile.branch).resources.into_iter();
    let records = declared.filter_map(|id| {
        if !matches!(id.kind(), ResourceKind::User | ResourceKind::Group)
            || annotation(state, &id, annotation::SYNC_PROFILE) != Some(&profile.name)
        {
            return None;
        }
        let disabled = annotation(state, &id, annotation::SYNC_DISABLED) == Some("true");
        Some(((id.kind(), branch.name(&id)?), SyncedRecord { id, disabled }))
    });
    records.collect()
}

fn annotation<'a>(state: &'a State, id: &ResourceId, name: &str) -> Option<&'a str> {
    state.annotation(id, name).map(|annotation| annotation.value.as_str())
}

/// Compares the content of a directory with the current policy.
pub(super) fn compute_changes(
    state: &State,
    profile: &SyncProfile,
    snapshot: &DirectorySnapshot,
) -> SyncChanges {
    let branch = PolicyBranch(&profile.branch);
    let known = synced_records(state, profile);
    let mut proposal = SyncChanges {
        skipped: snapshot.skipped.clone(),
        unknown_members: snapshot.unknown_members,
        ..SyncChanges::default()
    };
    let (mut whole, mut part) = (PolicyText::default(), PolicyText::default());
    let mut desired: BTreeMap<MemberId, ResourceId> = BTreeMap::new();
    let mut spare_keys: Vec<(&str, String)> = Vec::new();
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
        let stated = desired_record(state, profile, &id, record, was_disabled);
        whole.record(kind, name, &stated);
        if !known.contains_key(&member)
            || was_disabled
            || !is_up_to_date(state, profile, &id, &stated)
        {
            part.record(kind, name, &stated);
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
    let absent: Vec<(&MemberId, &SyncedRecord)> =
        known.iter().filter(|(member, _)| !desired.contains_key(*member)).collect();
    if profile.removal == RemovalPolicy::Disable {
        for ((kind, name), one) in absent.iter().filter(|(_, one)| !one.disabled) {
            part.record(*kind, name, &disabled_record(state, &one.id));
            // Other systems may trust the published keys, so a disabled user must not keep any.
            let keys = synced_ssh_keys(state, profile, &one.id).into_iter();
            spare_keys.extend(keys.map(|key| (name.as_str(), key)));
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
        let current = current_members(state, profile, &known, id);
        current_count += current.len();
        let required = match (desired.contains_key(member), profile.removal) {
            (true, _) => snapshot.members.get(group).unwrap_or(&nobody),
            (false, RemovalPolicy::Disable) => &nobody,
            (false, RemovalPolicy::Keep) => continue,
            (false, RemovalPolicy::Delete) => {
                of_deleted_groups.extend(current);
                continue;
            }
        };
        let required = required.iter().filter(|member| desired.contains_key(*member));
        let expected: BTreeSet<&MemberId> = required.collect();
        expected_count += expected.len();
        whole.grant(group, expected.iter().copied());
        part.grant(group, expected.iter().copied().filter(|member| !current.contains(*member)));
        for removed in current.into_iter().filter(|member| !expected.contains(member)) {
            // A deleted record loses its memberships anyway.
            if desired.contains_key(&removed) || profile.removal != RemovalPolicy::Delete {
                revoked.push((group, removed));
            }
        }
    }
    for (group, member) in &revoked {
        part.revoke(group, member);
    }
    proposal.revoked = revoked.len();
    if profile.removal == RemovalPolicy::Delete {
        for ((kind, name), _) in &absent {
            part.delete(*kind, name);
        }
    }
    if profile.removal != RemovalPolicy::Keep {
        let removed = absent
            .iter()
            .filter(|(_, one)| !one.disabled || profile.removal == RemovalPolicy::Delete);
        proposal.removed = removed.map(|(_, one)| one.id.clone()).collect();
    }
    let guard = Guard { profile, known: &known, desired: &desired };
    let mut lost: Vec<MemberId> = revoked.into_iter().map(|(_, member)| member).collect();
    // An explicit percentage applies to deleted groups only as groups.
    if profile.guard_percent.is_none() {
        lost.append(&mut of_deleted_groups);
    }
    let memberships = guard.membership_loss(&lost, current_count, expected_count);
    proposal.guard = guard.reason(&proposal.removed, &memberships);
    (proposal.policy, proposal.changes) = (whole.0, part.0);
    proposal
}

/// The members of a group that this profile added.
fn current_members(
    state: &State,
    profile: &SyncProfile,
    known: &BTreeMap<MemberId, SyncedRecord>,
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

/// The names of a user's SSH keys that came from the profile's directory.
fn synced_ssh_keys(state: &State, profile: &SyncProfile, id: &ResourceId) -> BTreeSet<String> {
    let prefix = format!("{}/{}/", id.kind(), id.identifier());
    let below = state.resources_with_prefix(id.account(), &prefix).filter_map(|(key, record)| {
        let is_ours = key.kind() == ResourceKind::PublicKey
            && record.policy.as_ref() == Some(&profile.branch);
        let name = key.identifier().strip_prefix(&prefix)?;
        (is_ours && ssh_keys::is_from_directory(name)).then(|| name.to_owned())
    });
    below.collect()
}

fn desired_record(
    state: &State,
    profile: &SyncProfile,
    id: &ResourceId,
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
    let restricted_to = if was_disabled {
        annotations.insert(annotation::SYNC_DISABLED.to_owned(), "false".to_owned());
        let before =
            annotation(state, id, annotation::SYNC_RESTRICTED_TO).unwrap_or(ANY_ADDRESS).split(' ');
        before.filter(|text| text.parse::<IpNet>().is_ok()).map(str::to_owned).collect()
    } else {
        restrictions(state, id)
    };
    let name = if id.kind() == ResourceKind::User { "uidnumber" } else { "gidnumber" };
    let number = record.number.map(|number| (name, number));
    PolicyRecord { number, annotations, restricted_to, ssh_keys: record.ssh_keys.clone() }
}

/// The current address restrictions of a user. A policy load without them would lift them.
fn restrictions(state: &State, id: &ResourceId) -> Vec<String> {
    let restricted = state.credential(id).map(|one| &one.restricted_to);
    restricted.into_iter().flatten().map(ToString::to_string).collect()
}

/// A disabled record: a user who cannot log in, or a group that is marked as gone.
fn disabled_record(state: &State, id: &ResourceId) -> PolicyRecord {
    let mut annotations =
        BTreeMap::from([(annotation::SYNC_DISABLED.to_owned(), "true".to_owned())]);
    let mut restricted_to = Vec::new();
    if id.kind() == ResourceKind::User {
        let before = restrictions(state, id);
        let before = if before.is_empty() { ANY_ADDRESS.to_owned() } else { before.join(" ") };
        annotations.insert(annotation::SYNC_RESTRICTED_TO.to_owned(), before);
        restricted_to.push(NO_ADDRESS.to_owned());
    }
    PolicyRecord { number: None, annotations, restricted_to, ssh_keys: None }
}

/// Whether a record already is as it must be.
fn is_up_to_date(
    state: &State,
    profile: &SyncProfile,
    id: &ResourceId,
    stated: &PolicyRecord,
) -> bool {
    let number = stated.number.is_none_or(|(name, number)| {
        annotation(state, id, &format!("conjur/{name}")) == Some(number.to_string().as_str())
    });
    // A key's name contains its digest.
    let keys = stated.ssh_keys.as_ref().is_none_or(|keys| {
        let there = synced_ssh_keys(state, profile, id);
        keys.keys().all(|name| there.contains(name))
    });
    let is_said = |(name, value): (&String, &String)| annotation(state, id, name) == Some(value);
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
    known: &'a BTreeMap<MemberId, SyncedRecord>,
    desired: &'a BTreeMap<MemberId, ResourceId>,
}

impl Guard<'_> {
    fn reason(&self, removed: &[ResourceId], memberships: &Loss) -> Option<String> {
        let verb = if self.profile.removal == RemovalPolicy::Delete { "delete" } else { "disable" };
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
                 ldap-sync apply {} --force`",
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
