//! Tracks the size of the log, to decide when to build a snapshot and how much of the log to purge.
//! Accurate to [`STEP_BYTES`].
//!
//! The marks are stored with the log, so that a start need not read all entries to find their size.

use std::collections::VecDeque;
use std::ops::ControlFlow;

use super::format::{SIZE_MARK, SIZE_MARKS_END, decode_opaque, encode_opaque, index_of, key_of};
use crate::engine::{Batch, Engine};
use crate::error::StorageError;
use crate::util::encoding::Reader;

/// Minimum number of bytes between two marks.
const STEP_BYTES: u64 = 1 << 20;

/// The sizes of the entries in a log.
#[derive(Default)]
pub(crate) struct LogSize {
    /// The index of an entry, and the bytes of all entries up to and including it.
    marks: VecDeque<(u64, u64)>,
    /// Bytes of the purged entries.
    purged_bytes: u64,
    total: u64,
    /// The marks of the entries before this one are in the database.
    unsaved_from: u64,
    /// Until then, the database may have later marks of an earlier run, at other entries.
    has_saved: bool,
}

impl LogSize {
    /// Loads the marks of the entries from `first` on. A log of an earlier release has none.
    pub(super) fn load(engine: &dyn Engine, first: u64) -> Result<Self, StorageError> {
        const WHAT: &str = "a size mark of the log";
        let mut size = Self::default();
        engine.scan(&key_of(SIZE_MARK, first), SIZE_MARKS_END, &mut |key, value| {
            let (index, value) = (index_of(key)?, decode_opaque(value, WHAT)?);
            size.total = size.total.saturating_add(Reader::new(&value, WHAT).u64()?);
            size.marks.push_back((index, size.total));
            size.unsaved_from = index.saturating_add(1);
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(size)
    }

    /// Adds the marks that are not in the database to a batch.
    pub(super) fn put_new_marks(&mut self, batch: &mut Batch) {
        let Some(&(last, _)) = self.marks.back().filter(|(last, _)| *last >= self.unsaved_from)
        else {
            return;
        };
        if !std::mem::replace(&mut self.has_saved, true) {
            batch.delete_range(&key_of(SIZE_MARK, self.unsaved_from)..SIZE_MARKS_END);
        }
        let saved = self.marks.partition_point(|(index, _)| *index < self.unsaved_from);
        let mut previous = saved.checked_sub(1).map_or(self.purged_bytes, |at| self.marks[at].1);
        for &(index, bytes) in self.marks.range(saved..) {
            batch.put(&key_of(SIZE_MARK, index), &encode_opaque(&(bytes - previous).to_be_bytes()));
            previous = bytes;
        }
        self.unsaved_from = last + 1;
    }

    /// Counts the next entry.
    pub(crate) fn push(&mut self, index: u64, bytes: usize) {
        self.total = self.total.saturating_add(bytes as u64);
        if self.total - self.marked_bytes() >= STEP_BYTES {
            self.marks.push_back((index, self.total));
        }
    }

    /// Removes the entries after this one.
    pub(crate) fn truncate(&mut self, last: u64) {
        while self.marks.back().is_some_and(|(index, _)| *index > last) {
            self.marks.pop_back();
        }
        self.total = self.marked_bytes();
        self.unsaved_from = self.unsaved_from.min(last + 1);
    }

    /// Removes the entries up to this one.
    pub(crate) fn purge(&mut self, upto: u64) {
        while let Some((_, bytes)) = self.marks.pop_front_if(|(index, _)| *index <= upto) {
            self.purged_bytes = bytes;
        }
    }

    /// Bytes of the entries after this one.
    pub(crate) fn bytes_after(&self, index: u64) -> u64 {
        self.total - self.bytes_upto(index)
    }

    /// The last entry that has at least so many bytes of entries between itself and the one at `index`.
    pub(crate) fn entry_before(&self, index: u64, bytes: u64) -> Option<u64> {
        let most = self.bytes_upto(index).checked_sub(bytes)?;
        let count = self.marks.partition_point(|(_, upto)| *upto <= most);
        self.marks.get(count.checked_sub(1)?).map(|(index, _)| *index)
    }

    fn marked_bytes(&self) -> u64 {
        self.marks.back().map_or(self.purged_bytes, |(_, bytes)| *bytes)
    }

    fn bytes_upto(&self, index: u64) -> u64 {
        let count = self.marks.partition_point(|(at, _)| *at <= index);
        count.checked_sub(1).map_or(self.purged_bytes, |last| self.marks[last].1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    fn log_of(entries: u64) -> LogSize {
        let mut size = LogSize::default();
        for index in 1..=entries {
            size.push(index, MIB);
        }
        size
    }

    #[test]
    fn bytes_before_and_after_an_entry_are_counted() {
        let mib = |count: u64| count << 20;
        let mut size = log_of(10);
        assert_eq!(
            (size.bytes_after(0), size.bytes_after(4), size.bytes_after(10)),
            (mib(10), mib(6), 0)
        );
        assert_eq!(size.entry_before(8, mib(3)), Some(5));
        assert_eq!(size.entry_before(8, mib(8)), None, "there is nothing before the first entry");
        size.purge(5);
        assert_eq!((size.bytes_after(0), size.bytes_after(7)), (mib(5), mib(3)));
        assert_eq!(size.entry_before(8, mib(3)), None, "it is purged already");
        size.truncate(7);
        assert_eq!((size.bytes_after(5), size.bytes_after(7)), (mib(2), 0));
        size.push(8, 3 * MIB);
        assert_eq!(size.bytes_after(7), mib(3));
    }

    #[test]
    fn small_entries_share_a_mark() {
        let mut size = LogSize::default();
        for index in 1..=100_000 {
            size.push(index, 100);
        }
        assert_eq!(size.marks.len(), 9);
        let after = size.bytes_after(50_000);
        assert!(after.abs_diff(5_000_000) <= STEP_BYTES + 100, "{after}");
    }
}
