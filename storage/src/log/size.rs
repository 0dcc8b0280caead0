//! Tracks the size of the log, to decide when to build a snapshot and how much of the log to purge.
//! Accurate to [`STEP_BYTES`].

use std::collections::VecDeque;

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
}

impl LogSize {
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
