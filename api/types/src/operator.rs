//! What a node reports to an operator, over HTTPS and on its admin socket alike.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Why an operation has failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusal {
    /// The exit code for the command line.
    pub exit: u8,
    /// What is wrong, and what to do.
    pub message: String,
}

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
