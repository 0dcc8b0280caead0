//! The users, groups and memberships of a directory, as records for policy. Entries that cannot be
//! records are skipped and reported with the reason. Pure.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use conclave_api_types::ldap_sync::SkippedEntry;
use conclave_domain::types::id::ResourceKind;
use conclave_outbound::ldap::dn;

use crate::ldap_sync::profile::AttributeMapping;
use crate::ldap_sync::ssh_keys;

/// Attributes with the members of a group: the first two by DN, the last by `uid`.
pub(super) const MEMBER_ATTRIBUTES: [&str; 2] = ["member", "uniquemember"];
pub(super) const MEMBER_UID_ATTRIBUTE: &str = "memberuid";
/// Longest accepted id, and longest value of an annotation, in bytes.
const ID_BYTES_MAX: usize = 200;
const VALUE_BYTES_MAX: usize = 4096;

/// An LDAP entry, with attribute names in lower case.
#[derive(Debug, Clone, Default)]
pub(super) struct DirectoryEntry {
    pub(super) dn: String,
    pub(super) attributes: HashMap<String, Vec<String>>,
}

impl DirectoryEntry {
    fn values(&self, name: &str) -> &[String] {
        self.attributes.get(&name.to_lowercase()).map_or(&[], Vec::as_slice)
    }
}

/// A user or a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct DirectoryRecord {
    pub(super) dn: String,
    /// Its `uidnumber` or `gidnumber`.
    pub(super) number: Option<u64>,
    /// Further annotations, by name.
    pub(super) annotations: BTreeMap<String, String>,
    /// SSH keys by name, if they are synchronized.
    pub(super) ssh_keys: Option<BTreeMap<String, String>>,
}

/// A user or a group by its id within the branch.
pub(super) type MemberId = (ResourceKind, String);

/// The content of a directory.
#[derive(Debug, Default)]
pub(super) struct DirectorySnapshot {
    pub(super) users: BTreeMap<String, DirectoryRecord>,
    pub(super) groups: BTreeMap<String, DirectoryRecord>,
    /// The direct members of each group.
    pub(super) members: BTreeMap<String, BTreeSet<MemberId>>,
    pub(super) skipped: Vec<SkippedEntry>,
    /// Members of groups that are neither synchronized users nor groups.
    pub(super) unknown_members: usize,
}

impl DirectorySnapshot {
    /// Reads the entries of a directory.
    pub(super) fn from_entries(
        mapping: &AttributeMapping,
        people: &[DirectoryEntry],
        groups: &[DirectoryEntry],
    ) -> Self {
        let mut snapshot = Self::default();
        let skipped = &mut snapshot.skipped;
        let user_number = mapping.user_number.as_deref();
        let mut users = records_by_id(
            people,
            &mapping.user_id,
            user_number,
            &mapping.user_annotations,
            skipped,
        );
        let group_number = mapping.group_number.as_deref();
        let found =
            records_by_id(groups, &mapping.group_id, group_number, &BTreeMap::new(), skipped);
        if let Some(attribute) = &mapping.user_ssh_keys {
            for (entry, record) in users.values_mut() {
                let (keys, others) = ssh_keys::parse_keys(entry.values(attribute));
                record.ssh_keys = Some(keys);
                let what = &entry.dn;
                skipped.extend(others.into_iter().map(|reason| SkippedEntry {
                    what: what.clone(),
                    reason: format!("a value of {attribute} was skipped: {reason}"),
                }));
            }
        }
        let mut by_name: HashMap<String, MemberId> = HashMap::new();
        let mut by_uid: HashMap<&str, MemberId> = HashMap::new();
        for (id, (entry, _)) in &users {
            by_name.extend(
                dn::normalize(&entry.dn).map(|name| (name, (ResourceKind::User, id.clone()))),
            );
            for uid in entry.values("uid") {
                by_uid.insert(uid, (ResourceKind::User, id.clone()));
            }
        }
        for (id, (entry, _)) in &found {
            by_name.extend(
                dn::normalize(&entry.dn).map(|name| (name, (ResourceKind::Group, id.clone()))),
            );
        }
        for (id, (entry, _)) in &found {
            let names = MEMBER_ATTRIBUTES.iter().flat_map(|attribute| entry.values(attribute));
            let names = names.map(|name| dn::normalize(name).and_then(|name| by_name.get(&name)));
            let uids =
                entry.values(MEMBER_UID_ATTRIBUTE).iter().map(|uid| by_uid.get(uid.as_str()));
            let mut members = BTreeSet::new();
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
            snapshot.members.insert(id.clone(), members);
        }
        let strip = |records: BTreeMap<String, (&DirectoryEntry, DirectoryRecord)>| {
            records.into_iter().map(|(id, (_, record))| (id, record)).collect()
        };
        (snapshot.users, snapshot.groups) = (strip(users), strip(found));
        break_cycles(&mut snapshot.members, &mut snapshot.skipped);
        snapshot
    }
}

/// Converts entries to records, by id. If several entries have the same id, all are skipped.
fn records_by_id<'e>(
    entries: &'e [DirectoryEntry],
    id_attribute: &str,
    number_attribute: Option<&str>,
    values: &BTreeMap<String, String>,
    skipped: &mut Vec<SkippedEntry>,
) -> BTreeMap<String, (&'e DirectoryEntry, DirectoryRecord)> {
    let mut by_id: BTreeMap<&str, Vec<&DirectoryEntry>> = BTreeMap::new();
    for entry in entries {
        let checked_id = match entry.values(id_attribute) {
            [id] => validate_id(id).map_or(Ok(id.as_str()), Err),
            [] => Err(format!("the entry has no {id_attribute} attribute")),
            several => Err(format!(
                "the entry has {} values for {id_attribute}; exactly one is required",
                several.len()
            )),
        };
        let checked_id = checked_id.and_then(|id| validate_value(&entry.dn).map_or(Ok(id), Err));
        match checked_id {
            Ok(id) => by_id.entry(id).or_default().push(entry),
            Err(reason) => skipped.push(SkippedEntry { what: entry.dn.clone(), reason }),
        }
    }
    let mut records = BTreeMap::new();
    for (id, entries) in by_id {
        let [entry] = entries[..] else {
            let reason = format!("{} entries have the {id_attribute} {id:?}", entries.len());
            skipped.extend(
                entries
                    .iter()
                    .map(|entry| SkippedEntry { what: entry.dn.clone(), reason: reason.clone() }),
            );
            continue;
        };
        let number = number_attribute.and_then(|attribute| match entry.values(attribute) {
            [number] => number.parse().ok(),
            _ => None,
        });
        let mut annotations = BTreeMap::new();
        for (name, attribute) in values {
            // Skip attributes with several values, and values that policy cannot hold.
            if let [value] = entry.values(attribute)
                && !value.trim().is_empty()
                && validate_value(value).is_none()
            {
                annotations.insert(name.clone(), value.clone());
            }
        }
        let record = DirectoryRecord { dn: entry.dn.clone(), number, annotations, ssh_keys: None };
        records.insert(id.to_owned(), (entry, record));
    }
    records
}

/// Why an id is not valid; `None` if it is.
fn validate_id(id: &str) -> Option<String> {
    let reason = if id.trim().is_empty() {
        "it is empty"
    } else if id.trim() != id {
        "it begins or ends with a space"
    } else if id.len() > ID_BYTES_MAX {
        "it is longer than 200 bytes"
    } else if id.chars().any(char::is_control) {
        "it contains a control character"
    } else if id.contains(['/', ':']) {
        "it contains a reserved character ('/' or ':')"
    } else if matches!(id, "." | "..") {
        "'.' and '..' are reserved"
    } else {
        return None;
    };
    let shown: String = id.chars().take(64).collect();
    Some(format!("{shown:?} is not a valid ID: {reason}"))
}

/// Why a text cannot be the value of an annotation; `None` if it can.
fn validate_value(value: &str) -> Option<String> {
    if value.len() > VALUE_BYTES_MAX {
        Some(format!("its name or value is longer than {VALUE_BYTES_MAX} bytes"))
    } else if value.contains('\0') {
        Some("its name or value contains a NUL character".to_owned())
    } else if value.split('/').any(|part| part == "..") {
        // Policy would read that as a path, and store another text.
        Some("its name or value contains a '..' path segment".to_owned())
    } else {
        None
    }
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
    use super::*;

    fn entry(dn: &str, attributes: &[(&str, &str)]) -> DirectoryEntry {
        let mut entry = DirectoryEntry { dn: dn.to_owned(), ..DirectoryEntry::default() };
        for (name, value) in attributes {
            entry.attributes.entry((*name).to_owned()).or_default().push((*value).to_owned());
        }
        entry
    }

    fn mapping() -> AttributeMapping {
        AttributeMapping {
            user_id: "uid".to_owned(),
            group_id: "cn".to_owned(),
            user_number: Some("uidNumber".to_owned()),
            group_number: None,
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
        let snapshot = DirectorySnapshot::from_entries(&mapping(), &people, &[]);
        assert_eq!(snapshot.users.keys().collect::<Vec<_>>(), ["jane.doe", "star*"]);
        let jane = &snapshot.users["jane.doe"];
        assert_eq!(
            (jane.number, jane.annotations["ldap-sync/mail"].as_str()),
            (Some(7), "j@example.org")
        );
        assert!(snapshot.users["star*"].annotations.is_empty());
        assert_eq!(snapshot.skipped.len(), 10);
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
            let reason = &snapshot.skipped[at].reason;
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
        let snapshot = DirectorySnapshot::from_entries(&mapping(), &people, &groups);
        let of = |group: &str| -> Vec<String> {
            snapshot.members[group].iter().map(|(kind, id)| format!("{kind} {id}")).collect()
        };
        assert_eq!(of("one"), ["group two", "user a"]);
        assert_eq!(of("two"), ["group three", "user c"]);
        assert!(of("three").is_empty());
        assert!(of("own").is_empty());
        assert_eq!(snapshot.unknown_members, 1);
        assert_eq!(snapshot.skipped.len(), 1, "{:?}", snapshot.skipped);
        assert!(
            snapshot.skipped[0]
                .reason
                .contains("\"one\" was skipped because it would create a cycle")
        );
        let turned: Vec<DirectoryEntry> = groups.iter().rev().cloned().collect();
        let again = DirectorySnapshot::from_entries(&mapping(), &people, &turned);
        assert_eq!(again.members, snapshot.members);
    }
}
