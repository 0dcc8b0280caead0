//! The audit chain on disk.
//!
//! Applying a batch stores its records as one **block**. In the background, each member compacts its oldest blocks
//! into a **segment**: **pages** of compressed records, the range of their times, and an index of their actors and
//! subjects. Compaction changes no record, so it does not go through the log, and members compact independently.
//!
//! A member then **seals** each segment: it moves the pages and the index into an immutable file, and keeps the hash of the
//! last record in the state. Snapshots therefore do not grow with the chain. A member that has received a snapshot lacks
//! these files at first, and fetches the records from the others. It replaces a damaged file in the same way.
//!
//! Invariants: the sealed segments, the other segments and then the blocks contain each record of the chain exactly once.
//! The oldest of them can also contain records that retention has deleted, which are never returned. A read that needs a
//! missing file fails.
//!
//! Compacting in the background keeps the cost of applying an entry low. The state hash does not cover the rows that
//! store the records, so members need not produce identical compressed bytes.

mod chain;
mod compaction;
mod fields;
pub(crate) mod files;
mod index;
mod page;
pub mod parsers;
mod search;
pub(crate) mod segment_file;
mod transfer;

pub use self::chain::AuditChain;
pub use self::compaction::SEGMENT_RECORDS;
pub use self::index::IdField;
pub use self::search::{AuditQuery, Order, SearchProgress};
pub use crate::keys::audit::SealedSegment;

/// The number of records in these ranges.
pub fn count_records(records: &rangemap::RangeSet<u64>) -> u64 {
    records.iter().map(|numbers| numbers.end - numbers.start).sum()
}
