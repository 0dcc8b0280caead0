//! Moving a secret or a folder to another ID.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::journal::RowDifference;
use crate::undo::SecretChange;

/// What to move. A trailing slash marks a folder.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MoveRequest {
    /// A secret, such as `shop/prod/DB`, or a folder with its subfolders, such as `shop/prod/`.
    pub from: String,
    /// The new ID. If `from` is a secret and this is a folder, the secret keeps its name.
    pub to: String,
}

/// The result or preview of a move.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MoveResult {
    /// The secrets, sorted by their new ID.
    pub secrets: Vec<SecretChange>,
    /// The permits that are added under the new IDs, and those that are removed from the old ones.
    pub rows: Vec<RowDifference>,
    /// The roles whose privileges under the new IDs differ from those under the old ones, as in a policy dry run.
    /// Null in the response to a repeated request.
    pub access: serde_json::Value,
    /// Warnings, such as about permits that do not follow.
    #[serde(default)]
    pub warnings: Vec<String>,
}
