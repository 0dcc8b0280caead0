//! The rows of ACME in memory, and queries on them.

use std::ops::Bound;

use crate::model::derived::Source;
use crate::model::effect::CaRowKey;
use crate::model::pki::acme::records::{AcmeAccount, AcmeBinding, AcmeId, AcmeOrder, SpentId};
use crate::model::pki::issuance::KeyDigest;
use crate::types::id::{AccountName, RoleId};
use crate::types::persistent::{InlineMap, Map, Set};
use crate::types::time::Timestamp;

/// Orders stay this long after their end, so that limits for a day can be checked.
const ORDERS_KEPT_MS: i64 = 24 * 3_600_000;

/// Accounts, orders, bindings, and what counts no more.
#[derive(Debug, Default, Clone)]
pub struct AcmeState {
    pub(crate) bindings: Map<AcmeId, AcmeBinding>,
    /// Bindings and accounts by their host.
    of_host: Set<(RoleId, AcmeId)>,
    pub(crate) accounts: Map<AcmeId, AcmeAccount>,
    by_thumbprint: Map<(AccountName, [u8; 32]), AcmeId>,
    keys: Set<(AccountName, KeyDigest)>,
    pub(crate) orders: Map<AcmeId, AcmeOrder>,
    by_host: Set<(RoleId, Timestamp, AcmeId)>,
    orders_by_end: Set<(Timestamp, AcmeId)>,
    pub(crate) spent: InlineMap<SpentId, Timestamp>,
    spent_by_end: Set<(Timestamp, SpentId)>,
}

/// Queries.
impl AcmeState {
    /// How many bindings and accounts a host has.
    pub(crate) fn count_of_host(&self, host: &RoleId) -> usize {
        let first = AcmeId { account: host.account().clone(), id: String::new() };
        self.of_host.range((host.clone(), first)..).take_while(|(other, _)| other == host).count()
    }

    /// A binding.
    pub fn binding(&self, id: &AcmeId) -> Option<&AcmeBinding> {
        self.bindings.get(id)
    }

    /// The bindings of an account whose ids follow `after`, in order.
    pub fn bindings_after(
        &self,
        account: &AccountName,
        after: &str,
    ) -> impl Iterator<Item = (&AcmeId, &AcmeBinding)> {
        rows_after(&self.bindings, AcmeId { account: account.clone(), id: after.to_owned() })
    }

    /// The ACME accounts of an account whose ids follow `after`, in order.
    pub fn accounts_after(
        &self,
        account: &AccountName,
        after: &str,
    ) -> impl Iterator<Item = (&AcmeId, &AcmeAccount)> {
        rows_after(&self.accounts, AcmeId { account: account.clone(), id: after.to_owned() })
    }

    /// An ACME account.
    pub fn account(&self, id: &AcmeId) -> Option<&AcmeAccount> {
        self.accounts.get(id)
    }

    /// The account with a key.
    pub fn account_by_thumbprint(
        &self,
        account: &AccountName,
        thumbprint: &[u8; 32],
    ) -> Option<(&AcmeId, &AcmeAccount)> {
        let id = self.by_thumbprint.get(&(account.clone(), *thumbprint))?;
        self.accounts.get_key_value(id)
    }

    /// Whether a key is that of an account.
    pub fn has_key(&self, account: &AccountName, key: KeyDigest) -> bool {
        self.keys.contains(&(account.clone(), key))
    }

    /// An order.
    pub fn order(&self, id: &AcmeId) -> Option<&AcmeOrder> {
        self.orders.get(id)
    }

    /// The orders of a host since a time, oldest first.
    pub fn orders_since<'a>(
        &'a self,
        host: &'a RoleId,
        since: Timestamp,
    ) -> impl Iterator<Item = (&'a AcmeId, &'a AcmeOrder)> {
        let first = AcmeId { account: host.account().clone(), id: String::new() };
        let range = self.by_host.range((host.clone(), since, first)..);
        range
            .take_while(move |(owner, ..)| owner == host)
            .filter_map(|(_, _, id)| self.orders.get_key_value(id))
    }

    /// The bindings and accounts of a host that end with a source.
    pub(crate) fn keys_ending_with(&self, host: &RoleId, source: Source) -> Vec<CaRowKey> {
        let first = AcmeId { account: host.account().clone(), id: String::new() };
        let known = self.of_host.range((host.clone(), first)..).take_while(|(one, _)| one == host);
        let ids = known.map(|(_, id)| id);
        let rows = ids.flat_map(|id| {
            let account = (self.accounts.contains_key(id) && id.account_kind().ends_with(source))
                .then(|| CaRowKey::AcmeAccount(id.clone()));
            let binding = (self.bindings.contains_key(id) && id.binding_kind().ends_with(source))
                .then(|| CaRowKey::AcmeBinding(id.clone()));
            account.into_iter().chain(binding)
        });
        rows.collect()
    }

    /// The rows that end with a host: another one with the same id must not get its rights.
    pub(crate) fn keys_of_host(&self, host: &RoleId) -> Vec<CaRowKey> {
        let mut keys = self.keys_ending_with(host, Source::Role);
        let orders = self.orders_since(host, Timestamp(i64::MIN));
        keys.extend(orders.map(|(id, _)| CaRowKey::AcmeOrder(id.clone())));
        keys
    }

    /// Whether a nonce or token counts no more.
    pub fn is_spent(&self, id: &SpentId) -> bool {
        self.spent.get(id).is_some()
    }

    /// Orders, bindings, nonces and tokens of an account that have ended, some at a time.
    pub fn ended(
        &self,
        account: &AccountName,
        at: Timestamp,
        count: usize,
    ) -> (Vec<AcmeId>, Vec<AcmeId>, Vec<SpentId>) {
        let kept_since = Timestamp(at.0.saturating_sub(ORDERS_KEPT_MS));
        let orders = self.orders_by_end.iter().take_while(|(end, _)| *end < kept_since);
        let orders = orders.map(|(_, id)| id).filter(|id| id.account == *account);
        let bindings = self.bindings.iter().filter(|(_, one)| one.expires_at < at);
        let bindings = bindings.map(|(id, _)| id).filter(|id| id.account == *account);
        let spent = self.spent_by_end.iter().take_while(|(end, _)| *end < at);
        let spent = spent.map(|(_, id)| id).filter(|id| id.account == *account);
        (
            bindings.take(count).cloned().collect(),
            orders.take(count).cloned().collect(),
            spent.take(count).cloned().collect(),
        )
    }
}

fn rows_after<V: Clone>(
    rows: &Map<AcmeId, V>,
    after: AcmeId,
) -> impl Iterator<Item = (&AcmeId, &V)> {
    let account = after.account.clone();
    let following = rows.range((Bound::Excluded(after), Bound::Unbounded));
    following.take_while(move |(id, _)| id.account == account)
}

/// Writes.
impl AcmeState {
    pub(crate) fn put_binding(&mut self, id: &AcmeId, binding: &AcmeBinding) {
        self.delete_binding(id);
        self.of_host.insert((binding.host.clone(), id.clone()));
        self.bindings.insert(id.clone(), binding.clone());
    }

    pub(crate) fn delete_binding(&mut self, id: &AcmeId) {
        if let Some(before) = self.bindings.remove(id) {
            self.of_host.remove(&(before.host.clone(), id.clone()));
        }
    }

    pub(crate) fn put_account(&mut self, id: &AcmeId, account: &AcmeAccount) {
        self.delete_account(id);
        let key = (id.account.clone(), account.thumbprint);
        self.by_thumbprint.insert(key, id.clone());
        self.keys.insert((id.account.clone(), account.key));
        self.of_host.insert((account.host.clone(), id.clone()));
        self.accounts.insert(id.clone(), account.clone());
    }

    pub(crate) fn delete_account(&mut self, id: &AcmeId) {
        if let Some(before) = self.accounts.remove(id) {
            self.by_thumbprint.remove(&(id.account.clone(), before.thumbprint));
            self.keys.remove(&(id.account.clone(), before.key));
            self.of_host.remove(&(before.host.clone(), id.clone()));
        }
    }

    pub(crate) fn put_order(&mut self, id: &AcmeId, order: &AcmeOrder) {
        self.delete_order(id);
        self.by_host.insert((order.host.clone(), order.created_at, id.clone()));
        self.orders_by_end.insert((order.expires_at, id.clone()));
        self.orders.insert(id.clone(), order.clone());
    }

    pub(crate) fn delete_order(&mut self, id: &AcmeId) {
        if let Some(before) = self.orders.remove(id) {
            self.by_host.remove(&(before.host.clone(), before.created_at, id.clone()));
            self.orders_by_end.remove(&(before.expires_at, id.clone()));
        }
    }

    pub(crate) fn put_spent(&mut self, id: &SpentId, expires_at: Timestamp) {
        self.delete_spent(id);
        self.spent_by_end.insert((expires_at, id.clone()));
        self.spent.insert(id.clone(), expires_at);
    }

    pub(crate) fn delete_spent(&mut self, id: &SpentId) {
        if let Some(before) = self.spent.remove(id) {
            self.spent_by_end.remove(&(before, id.clone()));
        }
    }
}
