//! The error type of the storage crate. Its texts say what to do.

use std::path::{Path, PathBuf};

/// What to do about a data directory that must not be used any more; the other members have all its data.
const REBUILD: &str = "rebuild this node from the other members: stop it, move its data directory aside, run `conclave \
 cluster seed --replace NAME --name NAME --role ROLE --out FILE` on another voter, and run `conclave cluster \
 join --seed FILE` here. If there are no other members, run `conclave backup restore` with a backup";

/// A storage error. After an error the caller must stop using the store that returned it.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// The operating system refused a file operation.
    #[error(
        "cannot {action} {path}: check the disk (space, permissions, kernel log), then restart the node"
    )]
    Io {
        /// The operation.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The system's error.
        #[source]
        source: std::io::Error,
    },
    /// The database refused an operation.
    #[error(
        "database {path}: {message}; the node has stopped. Check the disk (space, kernel log), and start the node again"
    )]
    Database {
        /// Its directory.
        path: PathBuf,
        /// The database's error text.
        message: String,
    },
    /// An earlier write failed, so nothing more may be written.
    #[error("{path} stopped after an earlier write error; restart the node")]
    Stopped {
        /// The directory of the database.
        path: PathBuf,
    },
    /// Stored data is damaged.
    #[error("{what} is damaged: {detail}")]
    Corrupt {
        /// What is damaged.
        what: String,
        /// What is wrong with it.
        detail: String,
    },
    /// This member lacks the file of these records. The store remains usable.
    #[error("this member does not have the audit records {first} to {last}{}", status.explanation())]
    AuditRecordsMissing {
        /// The first of them.
        first: u64,
        /// The last.
        last: u64,
        /// Whether it can expect to get them.
        status: MissingStatus,
    },
    /// Damage that the node cannot repair by itself.
    #[error("{0}. The files have been kept. Check the disk, and {REBUILD}")]
    Unrepairable(String),
    /// The state is damaged, and no other voter has a copy.
    #[error(
        "{0}. No other voter has a copy, so the files have been kept. Check the disk, move the data \
         directory aside, and run `conclave backup restore` with a backup. If the cluster has a follower, \
         `conclave cluster recover` on that follower keeps more recent data"
    )]
    OnlyCopyDamaged(String),
    /// The only voter has damage among its purged log entries, and still runs.
    #[error(
        "{0}. This node is the only voter, and will stop when it next reads this part of its log. \
         Run `conclave backup create` now, before any restart, and restore that backup on a sound disk"
    )]
    OnlyLogDamaged(String),
    /// The disk holds less than this node has already acknowledged: an old copy was restored, or synced
    /// data was lost.
    #[error(
        "the data directory is an old copy, or has lost data that this node had acknowledged: {detail}. The node must not vote: {REBUILD}"
    )]
    OldDisk {
        /// What is missing.
        detail: String,
    },
    /// The leader has found that this node's running digest is not that of the majority.
    #[error(
        "the state of this node differs from that of a majority of the voters at log index {index}. \
         Check the hardware, and move the data directory aside for a bug report. Then run `conclave \
         cluster remove NAME` on another voter, and join this node again with a new seed"
    )]
    Diverged {
        /// Where the digests were compared.
        index: u64,
    },
    /// Written by a newer version.
    #[error(
        "{what} has format {found}, but this binary supports only formats up to {known}: start \
         a newer version of conclave on this data directory"
    )]
    TooNew {
        /// What has that format.
        what: String,
        /// Their version.
        found: u32,
        /// The newest version known here.
        known: u32,
    },
    /// Another process uses the data directory.
    #[error("{path} is in use by another process: stop it first, or use another data directory")]
    Locked {
        /// The data directory.
        path: PathBuf,
    },
    /// An operation that is not valid in the current state; the text says why.
    #[error("{0}")]
    InvalidOperation(String),
    /// A missing, wrong or invalid key; the text says what to do.
    #[error("{0}")]
    Key(String),
    /// Decryption failed.
    #[error(
        "cannot decrypt {what}: it was changed, copied from elsewhere, or encrypted with \
         another key. Restore the original; if that is not possible, {REBUILD}"
    )]
    DecryptionFailed {
        /// What could not be decrypted.
        what: String,
    },
    /// A committed command has bytes that this program cannot read.
    #[error(
        "log entry {index} contains a command that the leader accepted but this node cannot \
         decode: {detail}. Restart this node with the same version of conclave as the leader; \
         no data is lost. If the versions already match, this copy is damaged: {REBUILD}"
    )]
    UnreadableCommand {
        /// Its index.
        index: u64,
        /// Why.
        detail: String,
    },
    /// Injected by a fail point.
    #[error("injected at fail point {0}")]
    Injected(String),
}

/// Whether a member can expect to get the audit records that it lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MissingStatus {
    /// Another member probably has them.
    Fetching,
    /// No reachable member has them.
    Unavailable,
    /// All members have lacked them for so long that nothing waits for them any more.
    Lost,
}

impl MissingStatus {
    fn explanation(self) -> &'static str {
        match self {
            Self::Fetching => " yet, and is fetching them; try again later, or use another member",
            Self::Unavailable => {
                ", and no reachable member has them; see `conclave cluster status`"
            }
            Self::Lost => ", and no other member has them; see `conclave cluster status`",
        }
    }
}

impl StorageError {
    /// An operating-system error on a path.
    pub fn io(action: &'static str, path: &Path, source: std::io::Error) -> Self {
        Self::Io { action, path: path.to_owned(), source }
    }

    pub(crate) fn deleted(folder: &Path) -> Self {
        Self::corrupt(folder.display().to_string(), "its files were deleted while they were in use")
    }

    /// Adds the remedy to damage in a node's own files that it cannot repair.
    #[must_use]
    pub fn with_remedy(self) -> Self {
        if matches!(self, Self::Corrupt { .. }) {
            Self::Unrepairable(self.to_string())
        } else {
            self
        }
    }

    /// Damage found in `what`.
    pub fn corrupt(what: impl Into<String>, detail: impl Into<String>) -> Self {
        Self::Corrupt { what: what.into(), detail: detail.into() }
    }
}
