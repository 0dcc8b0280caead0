//! Maintains this member's copy of the [audit chain](crate::audit): compacts and seals it, finds and replaces missing
//! files, and removes those that are no longer needed. All methods block, and fail if the disk or the database does.

use std::ops::ControlFlow;
use std::sync::{Arc, PoisonError};

use conclave_domain::model::audit::AuditRecord;
use conclave_domain::model::feature_level;
use rangemap::RangeSet;

use super::generation::{CURRENT_FILE, Generation, generation_name};
use super::{StateStore, StateVersion};
use crate::audit::files::SegmentFiles;
use crate::audit::{SEGMENT_RECORDS, SealedSegment};
use crate::error::StorageError;
use crate::keys::{Table, audit_key};

/// Keeps the files of all audit records that had not expired when it was taken.
pub struct AuditHold {
    generation: Arc<Generation>,
    _first: Arc<u64>,
}

impl AuditHold {
    pub(crate) fn files(&self) -> &SegmentFiles {
        &self.generation.segments
    }
}

impl StateStore {
    /// [`crate::audit::AuditChain::records`] of the newest version.
    pub fn audit_records(
        &self,
        from: u64,
        limit: usize,
        bytes: usize,
    ) -> Result<Vec<(u64, AuditRecord)>, StorageError> {
        self.read(|view| view.audit_chain().records(from, limit, bytes))
    }

    /// Performs one step of compaction, and returns whether one was due. Entries are applied meanwhile.
    pub fn compact_audit_chain(&self) -> Result<bool, StorageError> {
        let _alone = self.0.audit_lock.lock().unwrap_or_else(PoisonError::into_inner);
        let planned_on = self.current();
        let (level, view) = (planned_on.state.feature_level(), planned_on.view());
        if level < feature_level::AUDIT_SEGMENTS {
            return Ok(false);
        }
        let records = self.fail_points().segment_records().unwrap_or(SEGMENT_RECORDS);
        let batch = match view.audit_chain().plan_compaction(records)? {
            None if level >= feature_level::SEALED_SEGMENTS => view.audit_chain().seal_next()?,
            batch => batch,
        };
        let Some(batch) = batch else { return Ok(false) };
        self.fail_points().hit("audit.compact.before_write")?;
        let _writer = self.writer();
        self.check_running()?;
        let current = self.current();
        // Only an installed snapshot can invalidate the plan.
        if current.generation.number == planned_on.generation.number
            && let Some(mark) = current.mark.clone()
        {
            let _long = self.long_step();
            self.write_and_republish(&current, &batch, mark)?;
        }
        Ok(true)
    }

    /// Releases the disk space of compacted and sealed records now, instead of when the database next rewrites their files.
    pub fn release_audit_rows(&self) -> Result<(), StorageError> {
        let (tail, sealed_end) = self.read(|view| {
            let chain = view.audit_chain();
            Ok::<_, StorageError>((chain.tail()?.start, chain.sealed_end()?))
        })?;
        for (table, end) in [
            (Table::AuditBlock, tail),
            (Table::AuditPage, sealed_end),
            (Table::AuditIndex, sealed_end),
        ] {
            self.engine().rewrite(&audit_key(table, 0)[..]..&audit_key(table, end)[..])?;
        }
        Ok(())
    }

    /// Removes the files of expired records, and those that the state does not name. The latter may be the last copies of
    /// records, so they stay while any segment is missing.
    pub fn remove_unused_segments(&self) -> Result<(), StorageError> {
        let _alone = self.0.audit_lock.lock().unwrap_or_else(PoisonError::into_inner);
        let version = self.current();
        let (view, files) = (version.view(), &version.generation.segments);
        let (chain, first) = (view.audit_chain(), files.first_held());
        let is_complete = missing_in(&version).is_some_and(|missing| missing.is_empty());
        let inventory = files.inventory();
        let (removed, tidies) = (inventory.removed_before, is_complete && !inventory.is_tidy);
        drop(inventory);
        if (first <= removed && !tidies) || self.has_other_generation(&version)? {
            return Ok(());
        }
        files.remove(removed..first, |_| Ok(None))?;
        files.inventory().removed_before = first;
        if tidies {
            files.remove(chain.head.first..u64::MAX, |last| chain.sealed_segment_ending(last))?;
            files.inventory().is_tidy = true;
        }
        Ok(())
    }

    /// Its readers may need other files.
    fn has_other_generation(&self, version: &StateVersion) -> Result<bool, StorageError> {
        let (datadir, own) = (self.datadir(), generation_name(version.generation.number));
        let names = datadir.disk().list_dir(&datadir.state_dir())?;
        Ok(names.iter().any(|name| name != CURRENT_FILE && *name != own))
    }

    /// The audit records that this member is known to lack; `None` until the first [survey](Self::survey_segments) after a
    /// start or the installation of a snapshot. Does not block.
    pub fn missing_audit_records(&self) -> Option<RangeSet<u64>> {
        missing_in(&self.current())
    }

    /// Looks for the file of each sealed segment, and returns the records that this member lacks.
    pub fn survey_segments(&self) -> Result<RangeSet<u64>, StorageError> {
        let _alone = self.0.audit_lock.lock().unwrap_or_else(PoisonError::into_inner);
        let version = self.current();
        let (view, files) = (version.view(), &version.generation.segments);
        let mut is_present = files.presence();
        view.audit_chain().for_each_sealed(0, |segment| {
            if !is_present(&segment)? {
                files.inventory().missing.insert(segment.numbers());
            }
            Ok(ControlFlow::Continue(()))
        })?;
        files.inventory().is_surveyed = true;
        Ok(missing_in(&version).unwrap_or_default())
    }

    /// Checks the file of a segment thoroughly, and returns whether it is intact, as after an operator has put it back.
    pub fn recheck_segment(&self, segment: &SealedSegment) -> Result<bool, StorageError> {
        let version = self.current();
        match version.view().audit_chain().verify_file(segment) {
            Ok(()) => version.generation.segments.mark_present(segment),
            Err(StorageError::AuditRecordsMissing { .. }) => return Ok(false),
            Err(error) => return Err(error),
        }
        Ok(true)
    }

    /// Writes the file of a segment from the records that another member has [packed](crate::audit::AuditChain::pack).
    ///
    /// # Errors
    /// Also [`StorageError::Corrupt`] if they are not the right ones. The node continues.
    pub fn repair_segment(
        &self,
        segment: &SealedSegment,
        packed: &[u8],
    ) -> Result<(), StorageError> {
        let _alone = self.0.audit_lock.lock().unwrap_or_else(PoisonError::into_inner);
        let version = self.current();
        let files = &version.generation.segments;
        // It may have expired, or a snapshot may have been installed.
        if version.view().audit_chain().sealed_segment_ending(segment.last)? == Some(*segment) {
            files.write(segment, &version.view().audit_chain().unpack(segment, packed)?)?;
            files.mark_present(segment);
        }
        Ok(())
    }

    /// Sets the [status](crate::MissingStatus) of all missing records.
    pub fn set_missing_status(&self, unavailable: RangeSet<u64>, lost: RangeSet<u64>) {
        let version = self.current();
        let mut inventory = version.generation.segments.inventory();
        (inventory.unavailable, inventory.lost) = (unavailable, lost);
    }

    /// The audit records that are [lost](crate::MissingStatus::Lost). Does not block.
    pub fn lost_audit_records(&self) -> RangeSet<u64> {
        self.current().generation.segments.inventory().lost.clone()
    }

    /// For a reader that outlives its view, such as a backup.
    pub fn hold_audit_records(&self) -> AuditHold {
        let version = self.current();
        let (generation, first) = (&version.generation, &version.audit_hold);
        AuditHold { generation: Arc::clone(generation), _first: Arc::clone(first) }
    }
}

fn missing_in(version: &StateVersion) -> Option<RangeSet<u64>> {
    let inventory = version.generation.segments.inventory();
    let mut missing = inventory.is_surveyed.then(|| inventory.missing.clone())?;
    missing.remove(0..version.state.audit_head().first);
    Some(missing)
}
