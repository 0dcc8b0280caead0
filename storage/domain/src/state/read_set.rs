//! The rows that some work has read, including those that it has found absent.
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "most rows are only found by their declared facets"
)]

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound::{Included, Unbounded};

use crate::model::effect::{Row, RowKey};
use crate::model::facet::{Facet, Facets};
use crate::model::pki::acme::records::{AcmeAccount, AcmeBinding, AcmeOrder};
use crate::model::precondition::Query;
use crate::model::tables::rows::{CaRow, Table};
use crate::types::id::{AccountName, IDENTIFIER_BYTES_MAX, Id, ResourceKind};
use crate::types::time::Timestamp;

/// The work has the same result in every state that agrees on these rows. See [`super::State::recording`].
#[derive(Debug, Default)]
pub struct ReadSet {
    facets: HashMap<Id, Facets>,
    keys: BTreeSet<RowKey>,
    /// No prefix begins with another one.
    prefixes: BTreeMap<(Table, ResourceKind, AccountName), BTreeSet<String>>,
    /// The variables and folders whose inherited permissions were read.
    pub(super) inheritors: BTreeSet<Id>,
    /// The names by which annotations were searched.
    pub(super) annotations: BTreeSet<&'static str>,
    pub(super) revisions: BTreeSet<AccountName>,
    /// The temporary memberships that expire by this time.
    pub(super) expiries_through: Option<Timestamp>,
    /// The bytes of the tables that were read as a whole.
    pub(super) tables: BTreeSet<u8>,
}

impl ReadSet {
    /// Whether adding or removing a row can change the result. If it is overwritten, ask about both values.
    pub fn contains(&self, row: &Row) -> bool {
        let declarer =
            |policy: &Option<Id>| policy.as_ref().is_some_and(|id| self.has(Facet::Declared, id));
        self.contains_key(&row.key())
            || match row {
                Row::Role(_, role) => declarer(&role.policy),
                Row::Resource(_, resource) => {
                    declarer(&resource.policy) || self.has(Facet::Owned, &resource.owner)
                }
                Row::Membership(_, membership) => declarer(&membership.policy),
                Row::Permission(_, permission) => declarer(&permission.policy),
                Row::Annotation(_, _, annotation) => declarer(&annotation.policy),
                Row::PolicyVersion(_, _, text) => self.has(Facet::Texts, &text.role),
                Row::TemporaryMembership(_, row) => Some(row.expires_at) <= self.expiries_through,
                Row::AccessRequest(_, row) => [&row.terms.key.group, &row.terms.key.member]
                    .iter()
                    .any(|id| self.has(Facet::Issued, id)),
                Row::CountedToken(_, host)
                | Row::ServiceCa(
                    CaRow::AcmeAccount(_, AcmeAccount { host, .. })
                    | CaRow::AcmeBinding(_, AcmeBinding { host, .. })
                    | CaRow::AcmeOrder(_, AcmeOrder { host, .. }),
                ) => self.has(Facet::Issued, host),
                Row::HostFactoryToken(_, token) => self.has(Facet::Issued, &token.factory),
                Row::Lease(_, lease) => {
                    [&lease.variable, &lease.holder].iter().any(|id| self.has(Facet::Issued, id))
                }
                _ => false,
            }
    }

    /// Whether it contains the row with this key, whatever its value.
    pub(crate) fn contains_key(&self, key: &RowKey) -> bool {
        self.tables.contains(&key.table_byte())
            || self.has_facet_of(key)
            || self.keys.contains(key)
            || match key {
                RowKey::Resource(id) => self.has_prefix_of(Table::Resource, id),
                RowKey::Membership(key) => {
                    key.is_nesting() && self.has(Facet::Subgroups, &key.role)
                }
                RowKey::KvHistory(path) => self.has_prefix_of(Table::KvHistory, &path.0),
                RowKey::Annotation(_, name) => self.annotations.contains(name.as_str()),
                RowKey::Permission(key) => {
                    key.resource.kind() == ResourceKind::Folder
                        && (self.has_inheritor(&key.resource)
                            || self.has_prefix_of(Table::Permission, &key.resource))
                }
                _ => false,
            }
    }

    pub(crate) fn has_revision(&self, account: &AccountName) -> bool {
        self.revisions.contains(account)
    }

    /// Adds what other work has read about the IDs that this set already names, except for one.
    pub fn extend_known(&mut self, other: &Self, except: &Id) {
        for (_, id) in self.keys.iter().flat_map(RowKey::facets).flatten() {
            self.facets.entry(id.clone()).or_default();
        }
        for (id, facets) in self.facets.iter_mut().filter(|(id, _)| *id != except) {
            facets.extend(other.facets.get(id).copied().unwrap_or_default());
        }
    }

    pub(crate) fn add_key(&mut self, key: RowKey) {
        if !self.has_facet_of(&key) {
            self.keys.insert(key);
        }
    }

    pub(super) fn add_facets(&mut self, id: &Id, facets: Facets) {
        match self.facets.get_mut(id) {
            Some(known) => known.extend(facets),
            None => self.facets.extend([(id.clone(), facets)]),
        }
    }

    pub(super) fn add_prefix(
        &mut self,
        table: Table,
        account: &AccountName,
        kind: ResourceKind,
        prefix: &str,
    ) {
        let all = self.prefixes.entry((table, kind, account.clone())).or_default();
        if !begins_with_any(prefix, all) {
            let later = all.range::<str, _>((Included(prefix), Unbounded));
            let longer: Vec<_> = later.take_while(|one| one.starts_with(prefix)).cloned().collect();
            for one in &longer {
                all.remove(one);
            }
            all.insert(prefix.to_owned());
        }
    }

    /// The queries for its rows of the policy, sorted; `None` if they are too wide to be listed.
    pub(super) fn to_queries(&self) -> Option<Vec<Query>> {
        let of_policy = [Table::Resource, Table::TemporaryMembership, Table::Issuer];
        if of_policy.iter().any(|table| self.tables.contains(&(*table as u8)))
            || !self.annotations.is_empty()
            || !self.revisions.is_empty()
            || self
                .facets
                .keys()
                .chain(&self.inheritors)
                .any(|id| id.identifier().len() > IDENTIFIER_BYTES_MAX)
        {
            return None;
        }
        let mut queries: Vec<_> =
            self.facets.iter().map(|(id, facets)| Query::Facets(id.clone(), *facets)).collect();
        queries.extend(self.keys.iter().filter_map(|key| match key {
            RowKey::Membership(key) => Some(Query::Membership(key.clone())),
            RowKey::Permission(key) => Some(Query::Permission(key.clone())),
            RowKey::Issuer(key) => Some(Query::Issuers(key.account.clone())),
            _ => None,
        }));
        queries.extend(self.inheritors.iter().cloned().map(Query::Inherited));
        for ((_, kind, account), prefixes) in
            self.prefixes.iter().filter(|(key, _)| key.0 != Table::KvHistory)
        {
            queries.extend(
                prefixes.iter().map(|prefix| Query::Prefix(account.clone(), *kind, prefix.clone())),
            );
        }
        queries.sort_unstable();
        queries.dedup();
        Some(queries)
    }

    fn has(&self, facet: Facet, id: &Id) -> bool {
        self.facets.get(id).is_some_and(|facets| facets.contains(facet))
    }

    fn has_facet_of(&self, key: &RowKey) -> bool {
        key.facets().into_iter().flatten().any(|(facet, id)| self.has(facet, id))
    }

    fn has_prefix_of(&self, table: Table, id: &Id) -> bool {
        let all = self.prefixes.get(&(table, id.kind(), id.account().clone()));
        all.is_some_and(|all| begins_with_any(id.identifier(), all))
    }

    fn has_inheritor(&self, folder: &Id) -> bool {
        [ResourceKind::Variable, ResourceKind::Folder].into_iter().any(|kind| {
            let later = self.inheritors.range(folder.at_prefix(kind, folder.path())..);
            let similar =
                later.take_while(|id| id.kind() == kind && id.account() == folder.account());
            similar
                .map_while(|id| id.identifier().strip_prefix(folder.path()))
                .any(|rest| rest.is_empty() || rest.starts_with('/'))
        })
    }
}

fn begins_with_any(text: &str, prefixes: &BTreeSet<String>) -> bool {
    let nearest = prefixes.range::<str, _>((Unbounded, Included(text))).next_back();
    nearest.is_some_and(|prefix| text.starts_with(prefix.as_str()))
}
