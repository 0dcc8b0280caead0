//! The users, groups and memberships of a directory, as records for policy. Entries that cannot be
//! records are skipped and reported with the reason. Pure.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use conclave_api_types::ldap_sync::SkippedEntry;
use conclave_domain::types::id::ResourceKind;
use conclave_outbound::ldap::account::{AccountState, STATE_ATTRIBUTES};
use conclave_outbound::ldap::dn;
use conclave_outbound::ldap::entry::{
    CREATED_ATTRIBUTE, DirectoryEntry, ID_ATTRIBUTES, PRIMARY_GROUP_ATTRIBUTE, SID_ATTRIBUTE,
};

use crate::ldap_sync::matching::{Baseline, Matcher, Report, name_of, validate_value};
use crate::ldap_sync::profile::AttributeMapping;
use crate::ldap_sync::ssh_keys;
use crate::ldap_sync::synced::{MemberId, SyncedRecords, bound_attributes};

/// Attributes with the members of a group: the first two by DN, the last by `uid`.
pub(super) const MEMBER_ATTRIBUTES: [&str; 2] = ["member", "uniquemember"];
pub(super) const MEMBER_UID_ATTRIBUTE: &str = "memberuid";

/// A user or a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct DirectoryRecord {
    pub(super) dn: String,
    /// Its name in the directory, which differs from that of its record after a rename.
    pub(super) name: String,
    pub(super) stable_id: Option<String>,
    /// Whether its account is disabled or has expired.
    pub(super) inactivity: Option<AccountState>,
    /// Its `uidnumber` or `gidnumber`.
    pub(super) number: Option<u64>,
    /// Further annotations, by name.
    pub(super) annotations: BTreeMap<String, String>,
    /// SSH keys by name, if they are synchronized.
    pub(super) ssh_keys: Option<BTreeMap<String, String>>,
}

/// The content of a directory.
#[derive(Debug, Default)]
pub(super) struct DirectorySnapshot {
    pub(super) users: BTreeMap<String, DirectoryRecord>,
    pub(super) groups: BTreeMap<String, DirectoryRecord>,
    /// The direct members of each group.
    pub(super) members: BTreeMap<String, BTreeSet<MemberId>>,
    /// The users who have each group as their primary one.
    pub(super) primary_members: BTreeMap<String, BTreeSet<MemberId>>,
    /// The names of the users in the directory.
    pub(super) usernames: BTreeSet<String>,
    pub(super) report: Report,
    /// Members of groups that are neither synchronized users nor groups.
    pub(super) unknown_members: usize,
}

impl DirectorySnapshot {
    /// The attributes to request for users, and for groups.
    pub(super) fn attributes(
        mapping: &AttributeMapping,
        known: &SyncedRecords,
    ) -> [Vec<String>; 2] {
        let mut people = vec!["uid", PRIMARY_GROUP_ATTRIBUTE, &mapping.user_id];
        people.extend(STATE_ATTRIBUTES);
        people.extend(mapping.user_number.as_deref());
        people.extend(mapping.user_ssh_keys.as_deref());
        people.extend(mapping.user_annotations.values().map(String::as_str));
        let mut groups = vec!["member", "uniqueMember", "memberUid", &mapping.group_id];
        groups.extend(mapping.group_number.as_deref());
        [people, groups].map(|mut names| {
            names.extend([SID_ATTRIBUTE, CREATED_ATTRIBUTE]);
            names.extend(mapping.stable_id.as_deref().into_iter().chain(ID_ATTRIBUTES));
            names.extend(bound_attributes(known));
            names.sort_unstable();
            names.dedup();
            names.into_iter().map(str::to_owned).collect()
        })
    }

    /// Reads the entries of a directory.
    pub(super) fn from_entries(
        mapping: &AttributeMapping,
        baseline: Baseline<'_>,
        people: &[DirectoryEntry],
        groups: &[DirectoryEntry],
    ) -> Self {
        let mut snapshot = Self::default();
        let report = &mut snapshot.report;
        let mut users = read_records(ResourceKind::User, people, mapping, baseline, report);
        let found = read_records(ResourceKind::Group, groups, mapping, baseline, report);
        snapshot.usernames = users.values().map(|(_, record)| record.name.clone()).collect();
        if let Some(attribute) = &mapping.user_ssh_keys {
            for (entry, record) in users.values_mut() {
                let (keys, others) = ssh_keys::parse_keys(entry.values(attribute));
                record.ssh_keys = Some(keys);
                let what = &entry.dn;
                report.skipped.extend(others.into_iter().map(|reason| SkippedEntry {
                    what: what.clone(),
                    reason: format!("a value of {attribute} was skipped: {reason}"),
                }));
            }
        }
        let people = with_held(ResourceKind::User, &users, report);
        let groups = with_held(ResourceKind::Group, &found, report);
        snapshot.primary_members = primary_members(&people, &groups);
        let mut by_name: HashMap<String, MemberId> = HashMap::new();
        let mut by_uid: HashMap<&str, MemberId> = HashMap::new();
        for &(id, entry) in &people {
            by_name.extend(
                dn::normalize(&entry.dn).map(|name| (name, (ResourceKind::User, id.clone()))),
            );
            for uid in entry.values("uid") {
                by_uid.insert(uid, (ResourceKind::User, id.clone()));
            }
        }
        for &(id, entry) in &groups {
            by_name.extend(
                dn::normalize(&entry.dn).map(|name| (name, (ResourceKind::Group, id.clone()))),
            );
        }
        for &(id, entry) in &groups {
            let names = MEMBER_ATTRIBUTES.iter().flat_map(|attribute| entry.values(attribute));
            let names = names.map(|name| dn::normalize(name).and_then(|name| by_name.get(&name)));
            let uids =
                entry.values(MEMBER_UID_ATTRIBUTE).iter().map(|uid| by_uid.get(uid.as_str()));
            let members = snapshot.members.entry(id.clone()).or_default();
            for member in names.chain(uids) {
                match member {
                    // A group that contains itself means nothing.
                    Some((ResourceKind::Group, inner)) if inner == id => {}
                    Some(member) => {
                        members.insert(member.clone());
                    }
                    None => snapshot.unknown_members += 1,
                }
            }
        }
        let strip = |records: Records<'_>| {
            records.into_iter().map(|(id, (_, record))| (id, record)).collect()
        };
        (snapshot.users, snapshot.groups) = (strip(users), strip(found));
        break_cycles(&mut snapshot.members, &mut snapshot.report.skipped);
        snapshot
    }
}

type Records<'e> = BTreeMap<String, (&'e DirectoryEntry, DirectoryRecord)>;

/// All entries that stand for a record, or may.
fn with_held<'a>(
    kind: ResourceKind,
    records: &'a Records<'_>,
    report: &'a Report,
) -> Vec<(&'a String, &'a DirectoryEntry)> {
    let held = report.held.iter().filter(|(member, _)| member.0 == kind);
    let held = held.flat_map(|((_, id), entries)| entries.iter().map(move |entry| (id, entry)));
    held.chain(records.iter().map(|(id, (entry, _))| (id, *entry))).collect()
}

/// Converts entries to records, by id.
fn read_records<'e>(
    kind: ResourceKind,
    entries: &'e [DirectoryEntry],
    mapping: &AttributeMapping,
    baseline: Baseline<'_>,
    report: &mut Report,
) -> Records<'e> {
    let (name_attribute, number_attribute, values) = if kind == ResourceKind::User {
        (&mapping.user_id, mapping.user_number.as_deref(), Some(&mapping.user_annotations))
    } else {
        (&mapping.group_id, mapping.group_number.as_deref(), None)
    };
    let id_attribute = mapping.stable_id.as_deref();
    let matched = Matcher { kind, name_attribute, baseline, report }.run(entries);
    let mut bearers = HashMap::<&str, usize>::new();
    for name in matched.values().copied().flat_map(|entry| name_of(entry, name_attribute)) {
        *bearers.entry(name).or_default() += 1;
    }
    let mut records = BTreeMap::new();
    for (id, entry) in matched {
        let known = baseline.known.get(&(kind, id.clone()));
        // A rename must not divert the logins of another user.
        let named = name_of(entry, name_attribute).and_then(|name| {
            if name == id || bearers[name] == 1 {
                Ok(name)
            } else {
                Err(format!("its entry shares the name {name:?} with another"))
            }
        });
        if let Some(known) = known.filter(|_| named != Ok(id.as_str())) {
            let change = named
                .clone()
                .map_or_else(|why| why, |name| format!("its entry is now named {name:?}"));
            let reason = format!("it keeps its ID, although {change}");
            report.notes.push(SkippedEntry { what: known.id.to_string(), reason });
        }
        let (name, dn) = match (named, known) {
            (Err(_), Some(known)) => (
                known
                    .renamed_to
                    .as_deref()
                    .filter(|former| {
                        !bearers.contains_key(former)
                            || name_of(entry, name_attribute) == Ok(*former)
                    })
                    .unwrap_or(&id),
                &known.dn,
            ),
            (named, _) => (named.unwrap_or(&id), &entry.dn),
        };
        let number = number_attribute.and_then(|attribute| match entry.values(attribute) {
            [number] => number.parse().ok(),
            _ => None,
        });
        let mut annotations = BTreeMap::new();
        for (name, attribute) in values.into_iter().flatten() {
            // Skip attributes with several values, and values that policy cannot hold.
            if let [value] = entry.values(attribute)
                && !value.trim().is_empty()
                && validate_value(value).is_none()
            {
                annotations.insert(name.clone(), value.clone());
            }
        }
        let record = DirectoryRecord {
            dn: dn.clone(),
            name: name.to_owned(),
            stable_id: entry.ids(id_attribute).next(),
            inactivity: baseline.inactivity(entry),
            number,
            annotations,
            ssh_keys: None,
        };
        records.insert(id, (entry, record));
    }
    records
}

fn primary_members(
    users: &[(&String, &DirectoryEntry)],
    groups: &[(&String, &DirectoryEntry)],
) -> BTreeMap<String, BTreeSet<MemberId>> {
    let by_sid: HashMap<&[u8], &String> =
        groups.iter().filter_map(|&(id, entry)| Some((entry.bytes(SID_ATTRIBUTE)?, id))).collect();
    let group_of =
        |user: &DirectoryEntry| by_sid.get(user.primary_group_sid()?.as_slice()).copied();
    let mut members = BTreeMap::<_, BTreeSet<_>>::new();
    for &(id, entry) in users {
        if let Some(group) = group_of(entry) {
            members.entry(group.clone()).or_default().insert((ResourceKind::User, id.clone()));
        }
    }
    members
}

/// Removes the memberships that close a cycle of groups, and reports them. Which ones depends only
/// on the ids of the groups, not on the order of entries.
fn break_cycles(
    members: &mut BTreeMap<String, BTreeSet<MemberId>>,
    skipped: &mut Vec<SkippedEntry>,
) {
    let inner: BTreeMap<String, Vec<String>> = members
        .iter()
        .map(|(id, members)| {
            let groups = members.iter().filter(|(kind, _)| *kind == ResourceKind::Group);
            (id.clone(), groups.map(|(_, id)| id.clone()).collect())
        })
        .collect();
    // By id: whether everything below the group has been visited.
    let mut visited: HashMap<&str, bool> = HashMap::new();
    for start in inner.keys() {
        if visited.contains_key(start.as_str()) {
            continue;
        }
        visited.insert(start, false);
        let mut path: Vec<(&str, usize)> = vec![(start, 0)];
        while let Some((group, followed)) = path.last_mut() {
            let (group, at) = (*group, *followed);
            *followed += 1;
            let Some(next) = inner.get(group).and_then(|groups| groups.get(at)) else {
                visited.insert(group, true);
                path.pop();
                continue;
            };
            match visited.get(next.as_str()) {
                None => {
                    visited.insert(next, false);
                    path.push((next, 0));
                }
                Some(true) => {}
                Some(false) => {
                    if let Some(members) = members.get_mut(group) {
                        members.remove(&(ResourceKind::Group, next.clone()));
                    }
                    let reason = format!(
                        "member group {next:?} was skipped because it would create a cycle"
                    );
                    skipped.push(SkippedEntry { what: format!("group {group}"), reason });
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use conclave_domain::types::time::Timestamp;

    use super::*;
    use crate::ldap_sync::absent::Lookups;
    use crate::ldap_sync::matching::Rebind;

    fn entry(dn: &str, attributes: &[(&str, &str)]) -> DirectoryEntry {
        let mut entry = DirectoryEntry { dn: dn.to_owned(), ..DirectoryEntry::default() };
        for (name, value) in attributes {
            entry.attributes.entry((*name).to_owned()).or_default().push((*value).to_owned());
        }
        entry
    }

    fn read(people: &[DirectoryEntry], groups: &[DirectoryEntry]) -> DirectorySnapshot {
        let baseline = Baseline {
            known: &BTreeMap::new(),
            lookups: &Lookups::default(),
            rebind: &Rebind::Nothing,
            now: Timestamp(0),
            shadow_expire: conclave_outbound::ldap::account::ShadowExpire::Enforce,
        };
        DirectorySnapshot::from_entries(&mapping(), baseline, people, groups)
    }

    fn mapping() -> AttributeMapping {
        AttributeMapping {
            user_id: "uid".to_owned(),
            group_id: "cn".to_owned(),
            user_number: Some("uidNumber".to_owned()),
            group_number: None,
            stable_id: None,
            user_ssh_keys: None,
            user_annotations: BTreeMap::from([("ldap-sync/mail".to_owned(), "mail".to_owned())]),
        }
    }

    #[test]
    fn entries_without_a_valid_id_are_skipped_with_a_reason() {
        let good = [("uid", "jane.doe"), ("uidnumber", "7"), ("mail", "j@example.org")];
        let people = [
            entry("cn=a,dc=x", &good),
            entry("cn=b,dc=x", &[("uid", "star*"), ("mail", "one"), ("mail", "two")]),
            entry("cn=c,dc=x", &[]),
            entry("cn=d,dc=x", &[("uid", "one"), ("uid", "two")]),
            entry("cn=e,dc=x", &[("uid", "twin")]),
            entry("cn=f,dc=x", &[("uid", "twin")]),
            entry("cn=g,dc=x", &[("uid", "a/b")]),
            entry("cn=h,dc=x", &[("uid", " a")]),
            entry("cn=i,dc=x", &[("uid", "a\u{85}b")]),
            entry("cn=j,dc=x", &[("uid", "..")]),
            entry("cn=a/../k,dc=x", &[("uid", "k")]),
            entry("cn=l,dc=x", &[("uid", &"l".repeat(201))]),
        ];
        let snapshot = read(&people, &[]);
        assert_eq!(snapshot.users.keys().collect::<Vec<_>>(), ["jane.doe", "star*"]);
        let jane = &snapshot.users["jane.doe"];
        assert_eq!(
            (jane.number, jane.annotations["ldap-sync/mail"].as_str()),
            (Some(7), "j@example.org")
        );
        assert!(snapshot.users["star*"].annotations.is_empty());
        assert_eq!(snapshot.report.skipped.len(), 10);
        for (at, part) in [
            "the entry has no uid",
            "2 values for uid",
            "a reserved character",
            "a space",
            "control",
            "are reserved",
            "'..' path segment",
            "longer than 200",
            "2 entries have the uid \"twin\"",
            "2 entries have",
        ]
        .iter()
        .enumerate()
        {
            let reason = &snapshot.report.skipped[at].reason;
            assert!(reason.contains(part), "{reason} {part}");
        }
    }

    #[test]
    fn nested_groups_are_read_and_cycles_broken() {
        let people =
            [entry("cn=A\\, B,dc=x", &[("uid", "a")]), entry("cn=c,dc=x", &[("uid", "c")])];
        let groups = [
            entry(
                "cn=one,dc=x",
                &[("cn", "one"), ("member", "CN=a\\2c b, dc=x"), ("member", "cn=two,dc=x")],
            ),
            entry(
                "cn=two,dc=x",
                &[("cn", "two"), ("uniquemember", "cn=three,dc=x"), ("memberuid", "c")],
            ),
            entry(
                "cn=three,dc=x",
                &[("cn", "three"), ("member", "cn=one,dc=x"), ("member", "cn=gone,dc=x")],
            ),
            entry("cn=own,dc=x", &[("cn", "own"), ("member", "cn=own,dc=x")]),
        ];
        let snapshot = read(&people, &groups);
        let of = |group: &str| -> Vec<String> {
            snapshot.members[group].iter().map(|(kind, id)| format!("{kind} {id}")).collect()
        };
        assert_eq!(of("one"), ["group two", "user a"]);
        assert_eq!(of("two"), ["group three", "user c"]);
        assert!(of("three").is_empty());
        assert!(of("own").is_empty());
        assert_eq!(snapshot.unknown_members, 1);
        assert_eq!(snapshot.report.skipped.len(), 1, "{:?}", snapshot.report.skipped);
        assert!(
            snapshot.report.skipped[0]
                .reason
                .contains("\"one\" was skipped because it would create a cycle")
        );
        let turned: Vec<DirectoryEntry> = groups.iter().rev().cloned().collect();
        let again = read(&people, &turned);
        assert_eq!(again.members, snapshot.members);
    }
}
