//! The audit chain on disk.
//!
//! Applying a batch stores its records as one **block**. In the background, each member compacts its oldest blocks
//! into a **segment**: **pages** of compressed records, the range of their times, and an index of their actors and
//! subjects. Compaction changes no record, so it does not go through the log, and members compact independently.
//!
//! Invariant: the segments and then the blocks contain each record of the chain exactly once. The oldest of them can
//! also contain records that retention has deleted, which are never returned.
//!
//! Compacting in the background keeps the cost of applying an entry low. The state hash covers the records, not the
//! rows that store them, so members need not produce identical compressed bytes.

mod chain;
mod compaction;
mod fields;
mod index;
mod page;
mod search;

pub use self::chain::AuditChain;
pub use self::compaction::SEGMENT_RECORDS;
pub use self::index::IdField;
pub use self::search::{AuditQuery, Order, SearchProgress};
