//! The destruction of secret values.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The result of destroying values.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct Destroyed {
    /// Whether the trash still contains values of a deleted variable with the same ID.
    pub has_deleted_values: bool,
}

/// The progress of removing destroyed values from the files of all members.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct ScrubStatus {
    /// The log index up to which destroyed values are covered.
    pub index: u64,
    /// The members that have removed them.
    pub done: Vec<String>,
    /// The members that have not finished.
    pub pending: Vec<String>,
    /// The members that did not respond.
    pub unreachable: Vec<String>,
}
