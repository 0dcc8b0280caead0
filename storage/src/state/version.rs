//! The immutable versions of the state, which are all that readers use.

use std::sync::{Arc, Mutex, PoisonError};

use conclave_domain::journal::Archive;
use conclave_domain::model::effect::{CaRow, Row};
use conclave_domain::model::pki::records::CertificateId;
use conclave_domain::model::records::{Availability, Sealed, SecretVersion, Version};
use conclave_domain::state::State;
use conclave_domain::types::id::ResourceId;
use conclave_domain::types::time::{LogIndex, Timestamp};

use super::generation::Generation;
use super::journal::Journal;
use crate::audit::AuditChain;
use crate::audit::files::SegmentFiles;
use crate::engine::{Engine, EngineSnapshot};
use crate::error::StorageError;
use crate::keys;
use crate::snapshot::applied_mark::AppliedMark;

/// A consistent view of the state for the duration of one read.
pub struct View<'a> {
    /// All but secret values.
    pub state: &'a State,
    /// The last entry applied.
    pub applied: LogIndex,
    engine: &'a dyn EngineSnapshot,
    segments: &'a SegmentFiles,
}

impl View<'_> {
    /// This view with a copy of its state, such as a [recording](State::recording).
    pub fn with_state<'s>(&'s self, state: &'s State) -> View<'s> {
        View { state, applied: self.applied, engine: self.engine, segments: self.segments }
    }

    /// The encrypted value of a version of a secret; `None` if that version is deleted or no longer kept. Whatever
    /// returns or uses a value gets it here.
    ///
    /// # Errors
    /// As [`Self::stored_value`].
    pub fn secret_value(
        &self,
        resource: &ResourceId,
        version: Version,
    ) -> Result<Option<Sealed>, StorageError> {
        let record = self.state.secret(resource).and_then(|secret| secret.versions.get(&version));
        if record.is_some_and(|record| record.availability() == Availability::Deleted) {
            return Ok(None);
        }
        self.stored_value(resource, version)
    }

    /// The encrypted value of the newest version; `None` if that gives the variable no current value.
    ///
    /// # Errors
    /// As [`Self::stored_value`].
    pub fn current_value(&self, resource: &ResourceId) -> Result<Option<Sealed>, StorageError> {
        let newest = self.state.secret(resource).and_then(|one| one.versions.last_key_value());
        let current = newest.filter(|(_, record)| record.has_value());
        current.map_or(Ok(None), |(version, _)| self.stored_value(resource, *version))
    }

    /// As [`Self::secret_value`], but includes deleted versions. It is only for the maintenance of keys.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`], also if memory knows the version but its row is missing.
    /// [`StorageError::Database`].
    pub fn stored_value(
        &self,
        resource: &ResourceId,
        version: Version,
    ) -> Result<Option<Sealed>, StorageError> {
        let value = self.journal().value(resource, version)?;
        let is_known = || {
            let secret = self.state.secret(resource);
            secret
                .and_then(|secret| secret.versions.get(&version))
                .is_some_and(SecretVersion::is_stored)
        };
        if value.is_none() && is_known() {
            return Err(StorageError::corrupt("a secret's version", "its value is missing"));
        }
        Ok(value)
    }

    /// The history, the deltas and the trash.
    pub fn journal(&self) -> Journal<'_> {
        Journal(self.engine)
    }

    /// The audit records.
    pub fn audit_chain(&self) -> AuditChain<'_> {
        AuditChain { head: self.state.audit_head(), rows: self.engine, files: self.segments }
    }

    /// A certificate that a service CA issued, as DER; `None` if it is not in the inventory.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`], [`StorageError::Database`].
    pub fn certificate_der(&self, id: &CertificateId) -> Result<Option<Vec<u8>>, StorageError> {
        let key = keys::certificate_der_key(id);
        let Some(value) = self.engine.get(&key)? else { return Ok(None) };
        let row = keys::decode_row(&key, &value)?;
        let Row::ServiceCa(CaRow::CertificateDer(_, der)) = row else {
            return Err(StorageError::corrupt(
                "a certificate",
                "the stored row has an unexpected type",
            ));
        };
        Ok(Some(der))
    }
}

/// One version of the state: the rows in memory and the values in the database at the same log index.
/// It never changes, and holding it delays no write. It does keep old rows alive, so do not hold it
/// while waiting.
pub struct StateVersion {
    pub(super) state: State,
    pub(super) mark: Option<AppliedMark>,
    /// Declared before the generation, so that it is dropped before the database's files are removed.
    pub(super) rows: Arc<dyn EngineSnapshot>,
    pub(super) generation: Arc<Generation>,
    /// The last entry that destroyed a value. Versions share it, so that a scrub can tell when all older ones are gone.
    pub(super) epoch: Arc<u64>,
    /// The first audit record. Versions share it, so that no file is removed while one of them can be read.
    pub(super) audit_hold: Arc<u64>,
    /// The last result of [`Self::at`], with the number of memberships that it lacks.
    without_expired: Mutex<Option<(usize, Arc<StateVersion>)>>,
}

impl StateVersion {
    pub(super) fn new(
        state: State,
        mark: Option<AppliedMark>,
        generation: Arc<Generation>,
        previous: Option<&Self>,
    ) -> Self {
        let rows = Arc::clone(generation.engine()).snapshot().into();
        let last_destroy = state.retention().map_or(0, |retention| retention.last_destroy.0);
        let epoch = match previous {
            Some(previous) if *previous.epoch == last_destroy => Arc::clone(&previous.epoch),
            _ => Arc::new(last_destroy),
        };
        let first = state.audit_head().first;
        let audit_hold = previous
            .filter(|one| *one.audit_hold == first && one.generation.number == generation.number)
            .map_or_else(|| generation.segments.hold(first), |one| Arc::clone(&one.audit_hold));
        Self { state, mark, rows, generation, epoch, audit_hold, without_expired: Mutex::default() }
    }

    /// This version without the temporary memberships that have expired by a time. A member enforces their expiry in
    /// this way even if the entry that removes them never arrives.
    #[must_use]
    pub fn at(self: Arc<Self>, now: Timestamp) -> Arc<Self> {
        let count = self.state.access_requests().expired_memberships(now).count();
        let mut cached = self.without_expired.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, version)) = cached.as_ref().filter(|(lacking, _)| *lacking == count) {
            return Arc::clone(version);
        }
        let Some(state) = self.state.without_expired_memberships(now) else {
            return Arc::clone(&self);
        };
        let version = Arc::new(Self {
            state,
            mark: self.mark.clone(),
            rows: Arc::clone(&self.rows),
            generation: Arc::clone(&self.generation),
            epoch: Arc::clone(&self.epoch),
            audit_hold: Arc::clone(&self.audit_hold),
            without_expired: Mutex::default(),
        });
        *cached = Some((count, Arc::clone(&version)));
        version
    }

    pub(crate) fn generation_number(&self) -> u64 {
        self.generation.number
    }

    pub(crate) fn last_destroy(&self) -> u64 {
        *self.epoch
    }

    /// Reads this version.
    pub fn view(&self) -> View<'_> {
        let applied = LogIndex(self.mark.as_ref().map_or(0, |mark| mark.index));
        View {
            state: &self.state,
            applied,
            engine: &*self.rows,
            segments: &self.generation.segments,
        }
    }
}
