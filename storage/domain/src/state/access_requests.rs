//! The requests for temporary access, and the memberships that they have started.

use crate::model::access_request::{
    AccessRequest, RequestKey, RequestNumber, TemporaryKey, TemporaryMembership,
};
use crate::model::effect::Row;
use crate::types::id::{AccountName, RoleId};
use crate::types::persistent::{InlineMap, Map, Set};
use crate::types::time::{LogIndex, Timestamp};

/// All requests and temporary memberships, with their indexes.
#[derive(Debug, Default, Clone)]
pub struct AccessRequests {
    records: Map<RequestKey, AccessRequest>,
    /// The requests that are not closed, first to end first.
    open: Set<(Timestamp, RequestKey)>,
    /// Each request under its group and under its member.
    by_role: InlineMap<RoleId, Set<RequestKey>>,
    last_changes: InlineMap<AccountName, LogIndex>,
    memberships: Map<TemporaryKey, TemporaryMembership>,
    by_expiry: Set<(Timestamp, TemporaryKey)>,
    /// The first of `by_expiry`, which every request of a client compares with the time.
    first_expiry: Option<Timestamp>,
}

impl AccessRequests {
    /// One request.
    pub fn get(&self, key: &RequestKey) -> Option<&AccessRequest> {
        self.records.get(key)
    }

    /// The requests of an account, by ID.
    pub fn of_account(&self, account: &AccountName) -> Vec<(&RequestKey, &AccessRequest)> {
        let key = |byte| RequestKey { account: account.clone(), number: RequestNumber([byte; 6]) };
        self.records.range(key(0)..=key(u8::MAX)).collect()
    }

    /// The requests for a group, or of a member.
    pub(crate) fn of_role<'a>(
        &'a self,
        role: &RoleId,
    ) -> impl Iterator<Item = (&'a RequestKey, &'a AccessRequest)> + use<'a> {
        let keys = self.by_role.get(role).into_iter().flat_map(Set::iter);
        keys.filter_map(|key| self.records.get_key_value(key))
    }

    /// The requests that are not closed, first to end first.
    pub fn open(&self) -> impl Iterator<Item = (&RequestKey, &AccessRequest)> {
        self.open.iter().filter_map(|(_, key)| self.records.get_key_value(key))
    }

    /// The last entry that has changed a request of an account. It is only a hint that something is new.
    pub fn last_change(&self, account: &AccountName) -> LogIndex {
        self.last_changes.get(account).copied().unwrap_or_default()
    }

    /// One temporary membership.
    pub fn membership(&self, key: &TemporaryKey) -> Option<&TemporaryMembership> {
        self.memberships.get(key)
    }

    /// Whether a temporary membership has expired by a time, and is still there.
    pub fn has_expired_membership(&self, now: Timestamp) -> bool {
        self.first_expiry.is_some_and(|first| first <= now)
    }

    /// Whether there is any temporary membership.
    pub fn has_memberships(&self) -> bool {
        self.first_expiry.is_some()
    }

    /// The temporary memberships that have expired by a time, first to expire first.
    pub fn expired_memberships(&self, now: Timestamp) -> impl Iterator<Item = &TemporaryKey> {
        self.by_expiry
            .iter()
            .take_while(move |(expires_at, _)| *expires_at <= now)
            .map(|(_, key)| key)
    }

    pub(super) fn put(&mut self, key: &RequestKey, request: &AccessRequest) {
        self.delete(key);
        if request.closure.is_none() {
            self.open.insert((request.deadline(), key.clone()));
        }
        for role in [&request.terms.key.group, &request.terms.key.member] {
            self.by_role.get_or_default(role.clone()).insert(key.clone());
        }
        let last = self.last_changes.get_or_default(key.account.clone());
        *last = request.changed_in.max(*last);
        self.records.insert(key.clone(), request.clone());
    }

    pub(super) fn delete(&mut self, key: &RequestKey) {
        let Some(request) = self.records.remove(key) else { return };
        self.open.remove(&(request.deadline(), key.clone()));
        for role in [&request.terms.key.group, &request.terms.key.member] {
            let keys = self.by_role.get_or_default(role.clone());
            keys.remove(key);
            if keys.is_empty() {
                self.by_role.remove(role);
            }
        }
    }

    /// Replaces or removes a membership, and returns whether it existed.
    pub(super) fn set_membership(
        &mut self,
        key: &TemporaryKey,
        row: Option<&TemporaryMembership>,
    ) -> bool {
        let old = self.memberships.remove(key);
        if let Some(old) = &old {
            self.by_expiry.remove(&(old.expires_at, key.clone()));
        }
        if let Some(row) = row {
            self.by_expiry.insert((row.expires_at, key.clone()));
            self.memberships.insert(key.clone(), row.clone());
        }
        self.first_expiry = self.by_expiry.first().map(|(expires_at, _)| *expires_at);
        old.is_some()
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = Row> {
        let requests = self
            .records
            .iter()
            .map(|(key, one)| Row::AccessRequest(key.clone(), Box::new(one.clone())));
        let memberships = self.memberships.iter();
        requests.chain(
            memberships
                .map(|(key, one)| Row::TemporaryMembership(key.clone(), Box::new(one.clone()))),
        )
    }
}
