//! Free disk space, and whether the cluster accepts writes, as reported by the node.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Free space in the file system of the data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct DiskSpace {
    /// Bytes that the node can still write, including its reserve.
    pub free_bytes: u64,
    /// Below this many free bytes the disk counts as nearly full.
    pub reserve_bytes: u64,
    /// Whether the disk is nearly full: writes are refused.
    #[serde(default)]
    pub is_low: bool,
    /// Whether the reserve is used up too: nothing is written any more.
    #[serde(default)]
    pub is_used_up: bool,
}

impl DiskSpace {
    /// A short description for `/health`.
    pub const fn as_str(&self) -> &'static str {
        match (self.is_used_up, self.is_low) {
            (true, _) => "full",
            (false, true) => "nearly full",
            (false, false) => "ok",
        }
    }
}

/// The state of storage, which the node updates regularly.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StorageStatus {
    /// This node's disk.
    pub disk: DiskSpace,
    /// Why the cluster refuses client writes; `None` when it accepts them.
    pub writes_refused: Option<String>,
}
