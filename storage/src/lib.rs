//! Storage: the Raft log, the state machine, snapshots, backups and encryption. The only crate that
//! uses RocksDB or the cipher library.
//!
//! Modules, in reading order:
//!
//! - [`error`]: [`StorageError`], the error type.
//! - [`damage`]: stops a node whose own files are damaged. `watched_engine`, [`snapshot`] and [`integrity`] report to it.
//! - [`disk`] and [`engine`]: the traits for a file system and a database. [`rocks`] is the real
//!   database; [`sim_disk`] is a simulated disk that can lose unsynced writes.
//! - [`failpoint`]: named fail points around every durable step, and seeded bugs; compiled in only
//!   with the feature `failpoints`.
//! - [`datadir`], [`marker`]: a node's data directory with its format version, and the small file that
//!   detects an outdated copy of the disk.
//! - [`keys`]: every table, key layout and value encoding of the state database.
//! - [`log`]: the vote and the log entries, with group commit; `log_size` counts their bytes, `synced_mark`
//!   tells lost data from a torn, unsynced tail.
//! - [`state`]: the state machine; effects, history and applied mark go into one atomic batch. `write_behind`
//!   writes the batch of a large change while later entries are applied.
//! - [`audit`]: the stored audit chain; compression, index and search.
//! - [`snapshot`]: checkpoints with checksums; export, resumable import, crash-safe install.
//! - [`seal`]: encryption and decryption.
//! - [`backup`]: a snapshot as one encrypted file.
//!
//! Invariants: once [`log::LogStore::sync`] or [`log::LogStore::save_vote`] has returned, the data
//! survives any crash; the state on disk never contains half an entry; data that fails its checksum
//! is never used; after the first write error nothing more is written.

mod applied_mark;
pub mod audit;
mod background;
pub mod backup;
mod compaction_pacer;
pub mod damage;
pub mod datadir;
pub mod disk;
pub mod engine;
pub mod error;
pub mod failpoint;
pub mod integrity;
pub mod keys;
pub mod log;
mod log_size;
pub mod marker;
pub mod rocks;
pub mod scrub;
pub mod seal;
pub mod sites;
pub mod snapshot;
pub mod state;

mod encoding;
mod random;
pub mod sim_disk;
mod synced_mark;
mod table_check;
mod watched_engine;
mod write_behind;

pub use applied_mark::AppliedMark;
pub use datadir::Datadir;
pub use error::StorageError;
pub use failpoint::{FailPoints, SeededBug};
pub use log::{LogRecord, LogRecovery, LogStore};
pub use snapshot::{Manifest, SnapshotFiles, SnapshotImport};
pub use state::{
    CommittedEntry, EntryKind, HistoryEntry, Journal, Readiness, StateStore, StateVersion, View,
};
