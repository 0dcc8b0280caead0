//! Storage: the Raft log, the state machine, snapshots, backups and encryption. The only crate that
//! uses RocksDB or the cipher library.
//!
//! Each module uses only those above it in this table.
//!
//! | Module | Contents |
//! |---|---|
//! | [`error`] | [`StorageError`], the error type |
//! | `util` | Binary encoding, random bytes and thread priorities |
//! | [`failpoint`] | Fail points around every durable step, and seeded bugs (feature `failpoints`) |
//! | [`engine`] | The trait for a database, and RocksDB |
//! | [`disk`] | The trait for a file system, the real one, and a simulated one that can lose unsynced writes |
//! | [`datadir`] | A node's data directory, its format version, and the detection of damage and outdated copies |
//! | [`log`] | The vote and the log entries, with group commit |
//! | [`keys`] | Every table, key layout and value encoding of the state database |
//! | [`audit`] | The stored audit chain: compression, index and search |
//! | [`snapshot`] | Checkpoints with checksums: export, resumable import and crash-safe installation |
//! | [`state`] | The state machine, which writes effects, history and the applied mark in one atomic batch |
//! | [`integrity`] | Checks of a whole data directory |
//! | [`seal`] | Encryption and decryption |
//! | [`backup`] | A snapshot as one encrypted file |
//!
//! Invariants: once [`log::LogStore::sync`] or [`log::LogStore::save_vote`] has returned, the data
//! survives any crash; the state on disk never contains half an entry; data that fails its checksum
//! is never used; after the first write error nothing more is written.

pub mod audit;
pub mod backup;
pub mod datadir;
pub mod disk;
pub mod engine;
pub mod error;
pub mod failpoint;
mod former_paths;
pub mod integrity;
pub mod keys;
pub mod log;
pub mod repair;
pub mod seal;
pub mod snapshot;
pub mod state;
mod util;

pub use datadir::Datadir;
pub use error::{MissingStatus, StorageError};
pub use failpoint::{FailPoints, SeededBug};
pub use log::{LogMetadata, LogRecord, LogRecovery, LogStore};
pub use snapshot::applied_mark::AppliedMark;
pub use snapshot::import::SnapshotImport;
pub use snapshot::{Manifest, SnapshotFiles};
pub use state::premise::Premise;
pub use state::{
    CommittedEntry, EntryKind, HistoryEntry, Interference, Journal, Readiness, StateStore,
    StateVersion, View,
};

#[doc(hidden)]
pub use former_paths::*;
