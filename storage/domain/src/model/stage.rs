//! The row and commands of staged changes. These types are stored as they are declared, so fields never change and
//! variants are only appended.

use serde::{Deserialize, Serialize};

use crate::types::codec::bytes;
use crate::types::time::LogIndex;

/// Identifies a stage by the digest of its content, so a commit can tell whether all parts are there.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StageId(pub [u8; 16]);

/// A piece of a compressed command.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part(#[serde(with = "bytes")] pub Vec<u8>);

impl std::fmt::Debug for Part {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Part({} bytes)", self.0.len())
    }
}

/// A part that waits for the commit of its stage.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StagedPart {
    /// The entry that added it.
    pub index: LogIndex,
    /// Its content.
    pub part: Part,
}

/// A step of a staged change. None of them has an event of its own.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StageCommand {
    /// Adds the part with this number. It has the request ID of the change, so a late copy has no effect.
    Add(StageId, u32, Part),
    /// Executes the command that the parts form, and removes them.
    Commit(StageId),
    /// Removes the parts.
    Discard(StageId),
}
