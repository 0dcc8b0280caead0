//! Applies, on an edge, the frames from a member to the edge's own state.
//!
//! Values are sealed with the edge's keys as they arrive. Nothing is visible before its commit, so a client never sees
//! half of a change. Rows that are not committed yet survive a broken connection, so a slow link makes progress.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::Arc;

use conclave_domain::model::effect::{Effect, Row, RowKey};
use conclave_domain::model::feature_level;
use conclave_domain::model::records::{Account, Revision, Sealed};
use conclave_domain::state::State;
use conclave_domain::types::id::RoleId;
use conclave_domain::types::time::Timestamp;
use conclave_storage::StorageError;

use super::profile::Profile;
use super::wire::{Frame, RowDigest, WireError, digest};
use crate::credentials::error::CredentialError;
use crate::credentials::signing_keys::new_signing_key;
use crate::ports::{Cipher, StateStore};

/// Why a frame cannot be applied.
#[derive(Debug, thiserror::Error)]
pub enum ReplicaError {
    /// The frame is invalid.
    #[error(transparent)]
    Wire(#[from] WireError),
    /// The disk has failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The key for tokens cannot be created.
    #[error(transparent)]
    Credential(#[from] CredentialError),
}

/// The copy of a part.
pub struct Replica {
    edge: RoleId,
    store: StateStore,
    cipher: Arc<Cipher>,
    /// The stored rows that have not been removed since the last commit.
    kept: BTreeMap<RowDigest, RowKey>,
    removed: Vec<RowKey>,
    added: BTreeMap<RowDigest, (Row, Option<Sealed>)>,
    has_remnants: bool,
}

impl Replica {
    /// Continues with the rows that the store has.
    pub fn open(
        edge: RoleId,
        store: StateStore,
        cipher: Arc<Cipher>,
    ) -> Result<Self, ReplicaError> {
        let rows = store.read(|view| view.state.rows()).into_iter().filter(|row| !is_own(row));
        let kept =
            rows.map(|row| Ok((digest(&row)?, row.key()))).collect::<Result<_, WireError>>()?;
        let (removed, added) = Default::default();
        // The previous run may have ended before it scrubbed.
        Ok(Self { edge, store, cipher, kept, removed, added, has_remnants: true })
    }

    /// The rows that it has, committed or not.
    pub fn rows(&self) -> BTreeSet<RowDigest> {
        self.kept.keys().chain(self.added.keys()).copied().collect()
    }

    /// Whether the next commit changes any row.
    pub fn has_changes(&self) -> bool {
        !self.removed.is_empty() || !self.added.is_empty()
    }

    /// Whether data has been withdrawn since the last call, and may still be in the files of the database.
    pub fn take_remnants(&mut self) -> bool {
        take(&mut self.has_remnants)
    }

    /// Applies one frame. A commit with changes blocks on the disk.
    pub fn apply(&mut self, frame: Frame) -> Result<(), ReplicaError> {
        match frame {
            Frame::Remove(digests) => {
                for digest in digests.iter().filter(|one| self.added.remove(*one).is_none()) {
                    self.removed.extend(self.kept.remove(digest));
                }
            }
            Frame::Add(row, _) if is_own(&row) => return Err(WireError::Unknown.into()),
            Frame::Add(row, value) => {
                let sealed = match (&*row, value) {
                    (Row::SecretVersion(id, ..), Some(value)) => {
                        Some(self.cipher.seal(id, &value)?)
                    }
                    _ => None,
                };
                self.added.insert(digest(&row)?, (*row, sealed));
            }
            Frame::Commit { index, .. } => self.commit(index)?,
        }
        Ok(())
    }

    /// Deletes the whole copy.
    pub fn clear(&mut self) -> Result<(), ReplicaError> {
        self.apply(Frame::Remove(self.rows().into_iter().collect()))?;
        self.commit(self.store.applied_index())
    }

    fn commit(&mut self, index: u64) -> Result<(), ReplicaError> {
        let mut effects = self.own_rows(self.store.current().view().state)?;
        let removed = take(&mut self.removed);
        for key in &removed {
            if let RowKey::SecretVersion(id, version) = key {
                effects.push(Effect::Delete(RowKey::SecretValue(id.clone(), *version)));
            }
            effects.push(Effect::Delete(key.clone()));
        }
        let mut added = Vec::from_iter(take(&mut self.added));
        added.sort_by_cached_key(|(_, (row, _))| row.key());
        for (digest, (row, sealed)) in added {
            self.kept.insert(digest, row.key());
            if let (Row::SecretVersion(id, version, _), Some(sealed)) = (&row, sealed) {
                effects.push(Effect::put(Row::SecretValue(id.clone(), *version, sealed)));
            }
            effects.push(Effect::put(row));
        }
        self.store.write_copy(index, &effects)?;
        let is_withdrawn = |key| self.store.read(|view| is_withdrawn(view.state, key));
        self.has_remnants |= removed.iter().any(is_withdrawn);
        Ok(())
    }

    /// The edge signs tokens with a key of its own, which it replaces whenever the cluster replaces the account's.
    fn own_rows(&self, state: &State) -> Result<Vec<Effect>, ReplicaError> {
        let Some(new) = self.added.values().find_map(|(row, _)| Profile::of_row(row)) else {
            return Ok(Vec::new());
        };
        if Profile::stored(state, &self.edge)
            .is_some_and(|old| old.token_key_id == new.token_key_id)
        {
            return Ok(Vec::new());
        }
        let name = self.edge.account();
        let signing_key = new_signing_key(&self.cipher, name)?;
        let account = Account { created_at: Timestamp(0), revision: Revision(0), signing_key };
        let rows = [Row::Account(name.clone(), account), Row::Level(feature_level::NEWEST)];
        Ok(rows.map(Effect::put).into())
    }
}

/// Whether a row is the edge's own, and never comes from the cluster.
fn is_own(row: &Row) -> bool {
    matches!(row, Row::Account(..) | Row::Keyring(_) | Row::Level(_))
}

/// Whether a removed row was more than the routine effect of a new value.
fn is_withdrawn(state: &State, key: &RowKey) -> bool {
    let RowKey::SecretVersion(id, version) = key else {
        return !matches!(key, RowKey::KvHistory(_));
    };
    let newest = state.secret(id).and_then(|secret| secret.versions.last_key_value());
    newest.and_then(|(newest, _)| newest.evicted()).is_none_or(|evicted| *version > evicted)
}
