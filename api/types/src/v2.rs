//! Bodies of Conjur's v2 API.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An error of the v2 API.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Error2 {
    /// The HTTP status.
    pub code: String,
    /// What is wrong.
    pub message: String,
}

/// A member of a group.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Member {
    /// Its identifier.
    pub id: String,
    /// Its kind.
    pub kind: String,
}
