//! Tells a deleted entry from one that only the profile's filter or base excludes.

use std::collections::{BTreeMap, HashMap, HashSet};

use conclave_api_core::blocking::off_runtime;
use conclave_domain::types::id::ResourceKind;
use conclave_outbound::client::OutboundClient;
use conclave_outbound::ldap::binding::Binding;
use conclave_outbound::ldap::client::{DirectoryError, LdapConnection};
use conclave_outbound::ldap::entry::DirectoryEntry;
use conclave_outbound::ldap::lookup::parse_id;

use crate::ldap_sync::profile::{RemovalPolicy, SyncProfile};
use crate::ldap_sync::synced::{SyncedRecord, SyncedRecords, bound_attributes};

/// What has become of an entry that the profile's search did not return.
#[derive(Clone, Copy)]
pub(super) enum Whereabouts<'a> {
    Deleted,
    /// It is one of these.
    Excluded(&'a [DirectoryEntry]),
    Unknown,
}

/// The entries that were found for each [`SyncedRecord::lookup_key`].
#[derive(Default)]
pub(super) struct Lookups(HashMap<(ResourceKind, String), Vec<DirectoryEntry>>);

/// The users or the groups that the profile's search returned.
pub(super) struct Listing<'a> {
    pub(super) kind: ResourceKind,
    pub(super) base: &'a str,
    pub(super) name_attribute: &'a str,
    pub(super) entries: &'a [DirectoryEntry],
}

/// The records to look up by one attribute, and the value of each.
#[derive(Default)]
struct Query {
    keys: Vec<(ResourceKind, String)>,
    values: Vec<Vec<u8>>,
}

impl Lookups {
    pub(super) fn whereabouts(&self, name: &str, record: &SyncedRecord) -> Whereabouts<'_> {
        match self.0.get(&record.lookup_key(name)).map(Vec::as_slice) {
            None => Whereabouts::Unknown,
            Some([]) => Whereabouts::Deleted,
            Some(entries) => Whereabouts::Excluded(entries),
        }
    }

    /// Looks up the entries of the records that a listing lacks.
    pub(super) async fn search(
        &mut self,
        session: &mut LdapConnection,
        outbound: &OutboundClient,
        profile: &SyncProfile,
        known: &SyncedRecords,
        listing: &Listing<'_>,
    ) -> Result<(), DirectoryError> {
        let queries = off_runtime(|| listing.queries(known, profile.removal));
        if queries.is_empty() {
            return Ok(());
        }
        let base = session.highest_base(outbound, listing.base).await?;
        for (attribute, Query { keys, mut values }) in queries {
            // A server also returns nothing if it cannot search by the attribute, so it must find a listed entry.
            values.extend(listing.any_value(&attribute));
            let found = session
                .find_by_values(outbound, &base, &attribute, &values, profile.page_size)
                .await?;
            let is_reliable = listing.entries.is_empty()
                || found.get(keys.len()).is_some_and(|control| !control.is_empty());
            let results = keys.into_iter().zip(found);
            self.0.extend(results.filter(|(_, entries)| is_reliable || !entries.is_empty()));
        }
        Ok(())
    }
}

impl Listing<'_> {
    /// Only the records whose treatment depends on the result, so that disabled leavers add no searches.
    fn queries(&self, known: &SyncedRecords, removal: RemovalPolicy) -> BTreeMap<String, Query> {
        let attributes = bound_attributes(known);
        let (mut ids, mut names) = (HashSet::<String>::new(), HashSet::<&String>::new());
        for entry in self.entries {
            ids.extend(attributes.iter().filter_map(|attribute| entry.id(attribute)));
            names.extend(entry.values(self.name_attribute));
        }
        let keeps_users = self.kind == ResourceKind::User && removal == RemovalPolicy::Keep;
        let mut queries = BTreeMap::<String, Query>::new();
        for ((_, name), record) in known.iter().filter(|(member, _)| member.0 == self.kind) {
            let is_named = || record.renamed_to.iter().chain([name]).any(|one| names.contains(one));
            let sought = if let Binding::Id(id) = &record.binding {
                if ids.contains(id) { None } else { parse_id(id) }
            } else {
                (!is_named()).then(|| (self.name_attribute, name.as_bytes().to_vec()))
            };
            if let Some((attribute, value)) = sought
                && ((keeps_users && !record.disabled) || is_named())
            {
                let query = queries.entry(attribute.to_owned()).or_default();
                query.keys.push(record.lookup_key(name));
                query.values.push(value);
            }
        }
        queries
    }

    fn any_value(&self, attribute: &str) -> Option<Vec<u8>> {
        self.entries.iter().find_map(|entry| entry.bytes(attribute)).map(<[u8]>::to_vec)
    }
}
