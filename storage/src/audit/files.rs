//! The directory of sealed segments, and what a member knows about the ones that it lacks.
//!
//! ```text
//! segments/<first record of a group>/<last record>-<number of records>-<hash of the last record>
//! ```
//! The hash covers all earlier records, so a file of another timeline is never taken for the right one. Nor is one of a
//! segment that begins elsewhere, whose index has other offsets. A file is durable before the state names it, and is
//! replaced only by a rename.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use conclave_domain::types::digest::hex;
use rangemap::RangeSet;

use super::segment_file::SegmentFile;
use crate::datadir::Datadir;
use crate::error::{MissingStatus, StorageError};
use crate::failpoint::SeededBug;
use crate::keys::audit::SealedSegment;

/// The segments that end within this many records share a directory.
const GROUP_RECORDS: u64 = 1 << 24;

/// The files of the segments that one generation of the state names.
pub(crate) struct SegmentFiles {
    datadir: Datadir,
    inventory: Mutex<Inventory>,
    /// The first record of each version of the state that may still be read.
    holds: Mutex<Vec<Weak<u64>>>,
}

#[derive(Default)]
pub(crate) struct Inventory {
    /// The records whose file is absent or damaged.
    pub(crate) missing: RangeSet<u64>,
    /// See [`MissingStatus`].
    pub(crate) unavailable: RangeSet<u64>,
    pub(crate) lost: RangeSet<u64>,
    /// Whether all files have been looked for.
    pub(crate) is_surveyed: bool,
    /// The files that end before this record have been removed.
    pub(crate) removed_before: u64,
    /// Whether the files that the state does not name have been removed.
    pub(crate) is_tidy: bool,
}

impl Inventory {
    pub(crate) fn status(&self, segment: &SealedSegment) -> MissingStatus {
        if self.lost.contains(&segment.last) {
            MissingStatus::Lost
        } else if self.unavailable.contains(&segment.last) {
            MissingStatus::Unavailable
        } else {
            MissingStatus::Fetching
        }
    }
}

impl SegmentFiles {
    pub(crate) fn new(datadir: &Datadir) -> Self {
        Self { datadir: datadir.clone(), inventory: Mutex::default(), holds: Mutex::default() }
    }

    pub(crate) fn inventory(&self) -> MutexGuard<'_, Inventory> {
        self.inventory.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Keeps the files of the records from `first` on until the result is dropped.
    pub(crate) fn hold(&self, first: u64) -> Arc<u64> {
        let (hold, mut holds) = (Arc::new(first), self.holds());
        holds.retain(|hold| hold.strong_count() > 0);
        holds.push(Arc::downgrade(&hold));
        hold
    }

    /// The first record that somebody may still read.
    pub(crate) fn first_held(&self) -> u64 {
        self.holds().iter().filter_map(Weak::upgrade).map(|first| *first).min().unwrap_or(0)
    }

    fn holds(&self) -> MutexGuard<'_, Vec<Weak<u64>>> {
        self.holds.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads the file of a segment, which must have the records from `first` on. Any failure makes the segment missing,
    /// and does not stop the node, because the other members can replace the file.
    pub(crate) fn read<T>(
        &self,
        segment: &SealedSegment,
        first: u64,
        read: impl FnOnce(&SegmentFile) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        let path = self.path(segment);
        let result = self.datadir.disk().open_file(&path).and_then(|file| {
            let Some(file) = file.map(SegmentFile::open).transpose()? else { return Ok(None) };
            let is_right = file.hash.0 == segment.hash && file.first <= first.max(segment.first);
            is_right.then(|| read(&file)).transpose()
        });
        let fault = match result {
            Ok(Some(value)) => return Ok(value),
            Ok(None) => None,
            Err(StorageError::Corrupt { detail, .. }) => Some(detail),
            Err(error) => Some(error.to_string()),
        };
        let mut inventory = self.inventory();
        if let Some(fault) = fault.filter(|_| !inventory.missing.contains(&segment.last)) {
            tracing::warn!(path = %path.display(), fault, "audit.segment_damaged");
        }
        inventory.missing.insert(segment.numbers());
        let (first, last) = (first.max(segment.first), segment.last);
        Err(StorageError::AuditRecordsMissing { first, last, status: inventory.status(segment) })
    }

    /// Durable on return.
    pub(crate) fn write(&self, segment: &SealedSegment, bytes: &[u8]) -> Result<(), StorageError> {
        let (disk, group) = (self.datadir.disk(), self.group_dir(group_of(segment.last)));
        disk.create_dir(&group)?;
        if self.datadir.fail_points().has_bug(SeededBug::SegmentNotSynced) {
            return disk.open_or_create_file(&self.path(segment))?.write_at(0, bytes);
        }
        disk.replace_file(&self.path(segment), bytes)?;
        disk.sync_dir(&self.datadir.segments_dir())?;
        disk.sync_dir(self.datadir.root())
    }

    pub(crate) fn mark_present(&self, segment: &SealedSegment) {
        let mut inventory = self.inventory();
        inventory.missing.remove(segment.numbers());
        inventory.unavailable.remove(segment.numbers());
        inventory.lost.remove(segment.numbers());
    }

    /// Returns a test for whether a segment has a file. It is fast for segments in ascending order.
    pub(crate) fn presence(&self) -> impl FnMut(&SealedSegment) -> Result<bool, StorageError> {
        let (mut listed, mut names) = (None, BTreeSet::new());
        move |segment| {
            let group = group_of(segment.last);
            if listed.replace(group) != Some(group) {
                names = self.datadir.disk().list_dir(&self.group_dir(group))?.into_iter().collect();
            }
            Ok(names.contains(&file_name(segment)))
        }
    }

    /// Removes the files that end with one of these records, except for those of the segments that `to_keep` returns.
    pub(crate) fn remove(
        &self,
        numbers: Range<u64>,
        to_keep: impl Fn(u64) -> Result<Option<SealedSegment>, StorageError>,
    ) -> Result<(), StorageError> {
        let disk = self.datadir.disk();
        let groups = disk.list_dir(&self.datadir.segments_dir())?;
        for group in groups.iter().filter_map(|name| name.parse::<u64>().ok()) {
            let (folder, end) = (self.group_dir(group), group.saturating_add(GROUP_RECORDS));
            if end <= numbers.start || group >= numbers.end {
                continue;
            }
            for name in disk.list_dir(&folder)? {
                let last = name.split_once('-').and_then(|(last, _)| last.parse().ok());
                if let Some(last) = last.filter(|last| numbers.contains(last))
                    && to_keep(last)?.is_none_or(|segment| file_name(&segment) != name)
                {
                    disk.remove(&folder.join(name))?;
                }
            }
            if end <= numbers.end && disk.list_dir(&folder)?.is_empty() {
                disk.remove(&folder)?;
            }
        }
        Ok(())
    }

    fn path(&self, segment: &SealedSegment) -> PathBuf {
        self.group_dir(group_of(segment.last)).join(file_name(segment))
    }

    fn group_dir(&self, group: u64) -> PathBuf {
        self.datadir.segments_dir().join(format!("{group:020}"))
    }
}

fn group_of(number: u64) -> u64 {
    number - number % GROUP_RECORDS
}

fn file_name(segment: &SealedSegment) -> String {
    format!("{:020}-{}-{}", segment.last, segment.numbers().count(), hex(&segment.hash))
}
