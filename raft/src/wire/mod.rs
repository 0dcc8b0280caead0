//! The messages between nodes, by version.
//!
//! A frame on a stream is a length (u32, big-endian, at most [`FRAME_BYTES_MAX`]) and that many
//! bytes, the first of which is the version of the message. To change a message: copy `v1.rs` to
//! `v2.rs` and change the copy, raise [`Versions::OURS`], send the new version only on connections
//! that have negotiated it, and convert received messages of the old one. Never edit a released
//! version: `tests` has its golden bytes.

pub(crate) mod codec;
pub(crate) mod node_info;
#[cfg(test)]
mod tests;
pub(crate) mod v1;

use std::time::Duration;

pub use self::codec::DecodeError;
pub(crate) use v1 as latest;

/// The range of protocol versions that a node supports, inclusive. The handshake of a connection
/// negotiates the newest common one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Versions {
    /// The oldest.
    pub oldest: u8,
    /// The newest.
    pub newest: u8,
}

impl Versions {
    /// The versions that this program supports.
    pub const OURS: Self = Self { oldest: 1, newest: v1::VERSION };

    /// All versions, the newest first.
    pub fn newest_first(self) -> impl Iterator<Item = u8> {
        (self.oldest..=self.newest).rev()
    }
}

impl std::fmt::Display for Versions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} to {}", self.oldest, self.newest)
    }
}

/// Maximum length of a frame. An append has at most [`APPEND_BYTES_TARGET`] bytes of entries, or a
/// single longer entry.
pub const FRAME_BYTES_MAX: usize = 24 * 1024 * 1024;
/// The kind of service call with which a node joins.
pub const SERVICE_JOIN: u8 = 1;
/// The kind for the notice that a recovery has replaced the cluster. Any peer can send it, also to a fenced node.
pub const SERVICE_RETIRE: u8 = u8::MAX - 2;
/// Maximum length of a command.
pub const COMMAND_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Bytes of entries that are batched into one append.
pub(crate) const APPEND_BYTES_TARGET: usize = 1024 * 1024;
/// Bytes of a file in one snapshot frame: small enough to show progress on a slow link.
pub(crate) const SNAPSHOT_CHUNK_BYTES: usize = 64 * 1024;
/// Maximum number of sent but unacknowledged bytes of a connection.
pub(crate) const SEND_BUFFER_BYTES: usize = 32 * 1024 * 1024;
/// Bytes per second of the slowest supported link.
const BYTES_PER_SECOND_MIN: usize = 16 * 1024;

/// Additional time that the transfer of this many bytes may take.
pub(crate) fn transfer_time_max(bytes: usize) -> Duration {
    Duration::from_secs((bytes / BYTES_PER_SECOND_MIN) as u64)
}
