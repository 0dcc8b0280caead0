//! Decides which record each directory entry stands for. Pure.
//!
//! The stable ID decides first, so a renamed entry keeps its record, and nobody can take a record by taking its name.
//! Only the remaining entries are matched by name.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use conclave_api_types::ldap_sync::SkippedEntry;
use conclave_domain::rules::mfa::REQUIRED_GROUP;
use conclave_domain::types::id::{ResourceId, ResourceKind};
use conclave_domain::types::time::Timestamp;
use conclave_outbound::ldap::account::{AccountState, ShadowExpire};
use conclave_outbound::ldap::binding::Binding;
use conclave_outbound::ldap::entry::DirectoryEntry;

use crate::ldap_sync::absent::{Lookups, Whereabouts};
use crate::ldap_sync::profile::RemovalPolicy;
use crate::ldap_sync::synced::{
    MemberId, Safeguard, SyncedRecord, SyncedRecords, bound_attributes,
};

/// Longest accepted id, and longest value of an annotation, in bytes.
const ID_BYTES_MAX: usize = 200;
const VALUE_BYTES_MAX: usize = 4096;

/// Which records go to another entry of their name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum Rebind {
    #[default]
    Nothing,
    Only(ResourceId),
    /// Except those whose own entry still exists.
    All,
}

/// What entries are compared with.
#[derive(Clone, Copy)]
pub(super) struct Baseline<'a> {
    pub(super) known: &'a SyncedRecords,
    pub(super) lookups: &'a Lookups,
    pub(super) rebind: &'a Rebind,
    pub(super) now: Timestamp,
    pub(super) shadow_expire: ShadowExpire,
}

impl Baseline<'_> {
    /// Why an entry's user is disabled. A lockout does not count, because it would last until the next run.
    pub(super) fn inactivity(&self, entry: &DirectoryEntry) -> Option<AccountState> {
        let state = AccountState::of(entry, self.now, self.shadow_expire);
        (!matches!(state, AccountState::Active | AccountState::Locked)).then_some(state)
    }

    fn rebinds(&self, name: &str, record: &SyncedRecord) -> bool {
        match self.rebind {
            Rebind::Nothing => false,
            Rebind::Only(id) => *id == record.id,
            Rebind::All => {
                !matches!(self.lookups.whereabouts(name, record), Whereabouts::Excluded(_))
            }
        }
    }
}

/// Whatever is not a plain match.
#[derive(Debug, Default)]
pub(super) struct Report {
    pub(super) skipped: Vec<SkippedEntry>,
    pub(super) notes: Vec<SkippedEntry>,
    /// Records whose entry may be one of these skipped ones. They only lose the memberships that none of them has.
    pub(super) held: BTreeMap<MemberId, Vec<DirectoryEntry>>,
    /// Records whose entry is gone, and whose name another entry has.
    pub(super) replaced: BTreeSet<MemberId>,
    /// Records whose name another entry has, with the reason why they are not replaced.
    pub(super) contested: BTreeMap<MemberId, String>,
    /// The contested groups through which users need a second factor. They keep their members.
    pub(super) frozen: BTreeSet<MemberId>,
}

impl Report {
    /// What happens to a record that no entry has matched.
    pub(super) fn removal(&self, member: &MemberId, configured: RemovalPolicy) -> RemovalPolicy {
        if self.replaced.contains(member) {
            RemovalPolicy::Delete
        } else if self.held.contains_key(member) || self.frozen.contains(member) {
            RemovalPolicy::Keep
        } else if configured == RemovalPolicy::Delete && self.contested.contains_key(member) {
            // The next run would give the name to the other entry.
            RemovalPolicy::Disable
        } else {
            configured
        }
    }
}

/// Matches the users, or the groups.
pub(super) struct Matcher<'a> {
    pub(super) kind: ResourceKind,
    pub(super) name_attribute: &'a str,
    pub(super) baseline: Baseline<'a>,
    pub(super) report: &'a mut Report,
}

type Candidates<'e> = BTreeMap<String, Vec<&'e DirectoryEntry>>;

impl<'a> Matcher<'a> {
    /// The entries by the names of their records.
    pub(super) fn run(mut self, entries: &[DirectoryEntry]) -> BTreeMap<String, &DirectoryEntry> {
        let (by_id, others) = self.group_by_id(entries);
        let mut matched = BTreeMap::new();
        for (name, entries) in &by_id {
            matched.extend(
                self.choose(name, entries, "the same stable ID").map(|one| (name.clone(), one)),
            );
        }
        for (name, entries) in self.group_by_name(others, &by_id) {
            if let Some(record) = self.record(&name).filter(|_| by_id.contains_key(&name)) {
                let reason = format!(
                    "{} belongs to the entry {}; give the new entry another name, or delete that record",
                    record.id, by_id[&name][0].dn
                );
                self.skip(&entries, &reason);
            } else if !self.withholds(&name, &entries)
                && let Some(entry) =
                    self.choose(&name, &entries, &format!("the {} {name:?}", self.name_attribute))
                && self.accepts(&name, entry)
            {
                matched.insert(name, entry);
            }
        }
        self.report
            .held
            .retain(|(kind, name), _| *kind != self.kind || !matched.contains_key(name));
        self.report.replaced.retain(|member| !self.report.held.contains_key(member));
        matched
    }

    /// The entries that have the ID of a record, and the others.
    fn group_by_id<'e>(
        &self,
        entries: &'e [DirectoryEntry],
    ) -> (Candidates<'e>, Vec<&'e DirectoryEntry>) {
        let bound = self.records().filter_map(|(name, record)| {
            let Binding::Id(id) = &record.binding else { return None };
            Some((id, name))
        });
        let names: HashMap<_, _> = bound.collect();
        let attributes = bound_attributes(self.baseline.known);
        let (mut by_id, mut others) = (Candidates::new(), Vec::new());
        for entry in entries {
            match attributes.iter().find_map(|name| names.get(&entry.id(name)?).copied()) {
                Some(name) => by_id.entry(name.clone()).or_default().push(entry),
                None => others.push(entry),
            }
        }
        (by_id, others)
    }

    fn group_by_name<'e>(
        &mut self,
        entries: Vec<&'e DirectoryEntry>,
        by_id: &Candidates<'_>,
    ) -> Candidates<'e> {
        let (mut by_dn, mut renamed) = (HashMap::new(), HashMap::new());
        for (name, record) in self.records().filter(|(name, _)| !by_id.contains_key(*name)) {
            by_dn.insert(record.dn.as_str(), name);
            renamed.extend(record.renamed_to.as_deref().map(|new| (new, (name.as_str(), record))));
        }
        let mut by_name = Candidates::new();
        for entry in entries {
            match name_of(entry, self.name_attribute) {
                Ok(name) => {
                    let former = renamed.get(name).filter(|(first_name, record)| {
                        self.baseline.rebinds(first_name, record)
                            || record.safeguard.is_some()
                            || record.binding.is_same(entry) != Some(false)
                    });
                    by_name
                        .entry(former.map_or(name, |one| one.0).to_owned())
                        .or_default()
                        .push(entry);
                }
                Err(reason) => {
                    self.skip(&[entry], &reason);
                    if let Some(name) = by_dn.get(entry.dn.as_str()) {
                        self.hold(name, &[entry]);
                    }
                }
            }
        }
        by_name
    }

    /// Among several entries for one record, the one with the known DN is chosen, and the others are skipped.
    fn choose<'e>(
        &mut self,
        name: &str,
        entries: &[&'e DirectoryEntry],
        shared: &str,
    ) -> Option<&'e DirectoryEntry> {
        let dn = self.record(name).map(|record| &record.dn);
        let (chosen, others): (Vec<&DirectoryEntry>, Vec<_>) =
            entries.iter().copied().partition(|entry| entries.len() == 1 || dn == Some(&entry.dn));
        self.skip(&others, &format!("{} entries have {shared}", entries.len()));
        self.hold(name, &others);
        chosen.first().copied()
    }

    /// Skips the new entries of a name if its record must not be replaced, and returns whether it did.
    fn withholds(&mut self, name: &str, entries: &[&DirectoryEntry]) -> bool {
        let Some(record) = self.record(name) else { return false };
        if self.baseline.rebinds(name, record)
            || entries.iter().any(|entry| record.binding.is_same(entry) != Some(false))
        {
            return false;
        }
        let Some(reason) = obstacle(record, self.baseline.lookups.whereabouts(name, record)) else {
            return false;
        };
        self.skip(entries, &format!("{} belongs to another entry, and {reason}", record.id));
        let member = (self.kind, name.to_owned());
        if record.safeguard == Some(Safeguard::SecondFactor) {
            self.report.frozen.insert(member.clone());
        }
        self.report.contested.insert(member, reason);
        true
    }

    /// Whether an entry gets the record of its name in the next load.
    fn accepts(&mut self, name: &str, entry: &DirectoryEntry) -> bool {
        let record = self.record(name).map(|record| (record, record.binding.is_same(entry)));
        let reason = match (record, self.baseline.inactivity(entry).and_then(AccountState::refusal))
        {
            (None, None) | (Some((_, Some(true))), _) => return true,
            (Some((record, _)), _) if self.baseline.rebinds(name, record) => {
                self.note(
                    record,
                    format!("it is rebound to the entry {}, which gets its access; its credentials work again", entry.dn),
                );
                return true;
            }
            (Some((record, None)), _) => format!(
                "it may not be the entry that {} was imported from; use --rebind-only if it is, or else delete that record",
                record.id
            ),
            (_, Some(reason)) => reason.to_owned(),
            (Some((record, _)), None) => {
                self.note(
                    record,
                    format!("it is deleted and created again for the new entry {}", entry.dn),
                );
                self.report.replaced.insert((self.kind, name.to_owned()));
                return false;
            }
        };
        self.skip(&[entry], &reason);
        self.hold(name, &[entry]);
        false
    }

    fn records(&self) -> impl Iterator<Item = (&'a String, &'a SyncedRecord)> + use<'a> {
        let (kind, known) = (self.kind, self.baseline.known);
        known
            .iter()
            .filter(move |(member, _)| member.0 == kind)
            .map(|(member, record)| (&member.1, record))
    }

    fn record(&self, name: &str) -> Option<&'a SyncedRecord> {
        self.baseline.known.get(&(self.kind, name.to_owned()))
    }

    fn hold(&mut self, name: &str, skipped: &[&DirectoryEntry]) {
        let Some(record) = self.record(name) else { return };
        for entry in skipped.iter().filter(|entry| record.binding.is_same(entry) != Some(false)) {
            self.report
                .held
                .entry((self.kind, name.to_owned()))
                .or_default()
                .push((*entry).clone());
        }
    }

    fn skip(&mut self, entries: &[&DirectoryEntry], reason: &str) {
        let skipped = entries
            .iter()
            .map(|entry| SkippedEntry { what: entry.dn.clone(), reason: reason.to_owned() });
        self.report.skipped.extend(skipped);
    }

    fn note(&mut self, record: &SyncedRecord, reason: String) {
        self.report.notes.push(SkippedEntry { what: record.id.to_string(), reason });
    }
}

/// Why a record cannot be replaced, and the remedy.
fn obstacle(record: &SyncedRecord, whereabouts: Whereabouts<'_>) -> Option<String> {
    let cause = match (record.safeguard, whereabouts) {
        (Some(Safeguard::SecondFactor), _) => {
            format!("it is in {REQUIRED_GROUP}, which a new group would not be")
        }
        (Some(Safeguard::Disabled), _) => {
            "an administrator has disabled it, but a new user would be enabled".to_owned()
        }
        (None, Whereabouts::Excluded(_)) => {
            "its own entry still exists outside the filter or base".to_owned()
        }
        (None, Whereabouts::Unknown) => {
            "the directory cannot be searched for its own entry".to_owned()
        }
        (None, Whereabouts::Deleted) => {
            let reason = "it owns resources; give them another owner, or delete the record";
            return record.is_protected.then(|| reason.to_owned());
        }
    };
    Some(format!("{cause}; use --rebind-only to give it to the new entry, or delete the record"))
}

/// The name of an entry, or why it cannot be that of a record.
pub(super) fn name_of<'e>(entry: &'e DirectoryEntry, attribute: &str) -> Result<&'e str, String> {
    match entry.values(attribute) {
        [id] => validate_id(id).or_else(|| validate_value(&entry.dn)).map_or(Ok(id.as_str()), Err),
        [] => Err(format!("the entry has no {attribute} attribute")),
        several => Err(format!(
            "the entry has {} values for {attribute}; exactly one is required",
            several.len()
        )),
    }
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
pub(super) fn validate_value(value: &str) -> Option<String> {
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
