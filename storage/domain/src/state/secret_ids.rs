//! The secret IDs of hosts, and the recent revocations that an undo must respect.

use crate::model::effect::Row;
use crate::model::secret_id::{Accessor, SecretId, SecretIdDigest, SecretIdKey};
use crate::types::id::RoleId;
use crate::types::persistent::{InlineMap, Map, Set};
use crate::types::time::{LogIndex, Timestamp};

/// All secret IDs, with their indexes.
#[derive(Debug, Default, Clone)]
pub struct SecretIds {
    records: Map<SecretIdKey, SecretId>,
    by_digest: Map<SecretIdDigest, Vec<SecretIdKey>>,
    revocations: InlineMap<SecretIdDigest, LogIndex>,
    revocations_by_entry: Set<(LogIndex, SecretIdDigest)>,
}

impl SecretIds {
    /// One secret ID.
    pub fn get(&self, key: &SecretIdKey) -> Option<&SecretId> {
        self.records.get(key)
    }

    /// The registrations of a value, oldest first. Each belongs to a different host.
    pub fn with_digest(&self, digest: &SecretIdDigest) -> Vec<(&SecretIdKey, &SecretId)> {
        let keys = self.by_digest.get(digest).into_iter().flatten();
        let mut found: Vec<_> = keys.filter_map(|key| self.records.get_key_value(key)).collect();
        found.sort_by_key(|&(key, record)| (record.created_at, key));
        found
    }

    /// All secret IDs, by host and accessor.
    pub fn all(&self) -> impl Iterator<Item = (&SecretIdKey, &SecretId)> {
        self.records.iter()
    }

    /// The secret IDs of a host, by accessor.
    pub fn of_host(&self, host: &RoleId) -> Vec<(&SecretIdKey, &SecretId)> {
        let key = |byte: u8| SecretIdKey { host: host.clone(), accessor: Accessor([byte; 16]) };
        self.records.range(key(0)..=key(u8::MAX)).collect()
    }

    /// Whether the value has been registered again or revoked, for any host, since an entry deleted it.
    pub(crate) fn is_superseded(
        &self,
        digest: &SecretIdDigest,
        deletion: LogIndex,
        deleted_at: Timestamp,
    ) -> bool {
        self.with_digest(digest).iter().any(|(_, record)| record.created_at >= deleted_at)
            || self.revocations.get(digest).is_some_and(|entry| *entry > deletion)
    }

    /// The values that were last revoked by this entry or an earlier one.
    pub(crate) fn revoked_through(&self, last: LogIndex) -> Vec<SecretIdDigest> {
        let old = self.revocations_by_entry.iter().take_while(|(entry, _)| *entry <= last);
        old.map(|(_, digest)| *digest).collect()
    }

    pub(super) fn put(&mut self, key: &SecretIdKey, record: &SecretId) {
        self.delete(key);
        self.by_digest.get_or_default(record.digest).push(key.clone());
        self.records.insert(key.clone(), record.clone());
    }

    pub(super) fn delete(&mut self, key: &SecretIdKey) {
        let Some(record) = self.records.remove(key) else { return };
        let keys = self.by_digest.get_or_default(record.digest);
        keys.retain(|other| other != key);
        if keys.is_empty() {
            self.by_digest.remove(&record.digest);
        }
    }

    pub(super) fn put_revocation(&mut self, digest: SecretIdDigest, entry: LogIndex) {
        self.delete_revocation(digest);
        self.revocations.insert(digest, entry);
        self.revocations_by_entry.insert((entry, digest));
    }

    pub(super) fn delete_revocation(&mut self, digest: SecretIdDigest) {
        if let Some(entry) = self.revocations.remove(&digest) {
            self.revocations_by_entry.remove(&(entry, digest));
        }
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = Row> {
        let records = self.all().map(|(key, record)| Row::SecretId(key.clone(), record.clone()));
        let revocations = self.revocations.iter();
        records.chain(revocations.map(|(digest, entry)| Row::SecretIdRevocation(*digest, *entry)))
    }
}
