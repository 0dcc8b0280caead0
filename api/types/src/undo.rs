//! Changes that can be undone, and deleted secrets.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::journal::RowDifference;

/// A page of policy changes.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UndoList {
    /// The changes, newest first. A page can be empty even if more pages follow.
    pub entries: Vec<UndoEntry>,
    /// The value of `before` for the next page, or null on the last page.
    pub next: Option<u64>,
    /// The number of days for which a change can be undone. If it is 0, undo is disabled.
    pub undo_days: u32,
}

/// A policy change.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UndoEntry {
    /// The log index of the change.
    pub index: u64,
    /// The time of the change.
    pub at: String,
    /// The role that requested the change, or null for a node.
    pub actor: Option<String>,
    /// The source of the change: `load`, `api`, `undo` or `system`.
    pub origin: String,
    /// The policy that was loaded, if the origin is `load`.
    pub policy: Option<String>,
    /// The index of the change that was reverted, if the origin is `undo`.
    pub undoes: Option<u64>,
    /// The change in one sentence, such as "Granted read, execute on shop/prod/ to host:shop". It covers only the rows
    /// that the caller may see, and is null if the change is too large or too mixed.
    #[serde(default)]
    pub summary: Option<String>,
    /// The number of resources, memberships, permissions and annotations that were added.
    pub added: usize,
    /// The number that were changed, and of the secrets that got another value.
    pub changed: usize,
    /// The number that were removed.
    pub removed: usize,
    /// The number of secrets whose values were moved to the trash.
    pub trashed_secrets: usize,
    /// The IDs of up to three affected resources, starting with deleted ones.
    pub resources: Vec<String>,
    /// The total number of affected resources.
    pub resource_count: usize,
    /// Whether the caller may undo the change. The undo can still conflict with later changes.
    pub can_undo: bool,
    /// The index of the last undo that reverted this change or a part of it, if any.
    pub undone_by: Option<u64>,
    /// The time until which the change can be undone, or null if it is final.
    pub expires_at: Option<String>,
}

/// A policy change and a page of its rows.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UndoDetails {
    /// The change.
    pub entry: UndoEntry,
    /// The rows that it added, changed or removed.
    pub rows: Vec<RowDifference>,
    /// The total number of rows across all pages.
    pub count: usize,
    /// All secrets of an import, copy, move or deletion from a folder, sorted by ID. Empty for a policy change.
    #[serde(default)]
    pub secrets: Vec<SecretChange>,
}

/// What a change does to one secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SecretChange {
    /// The full ID of the secret after the change.
    pub id: String,
    /// What happens to it.
    pub action: SecretAction,
    /// The full ID of a moved secret before the change.
    pub from: Option<String>,
    /// The version whose value a changed secret had before.
    pub previous_version: Option<u32>,
    /// The newest version after the change. Null for a secret that is deleted or restored, or has no version.
    pub version: Option<u32>,
}

/// The kind of a [`SecretChange`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum SecretAction {
    /// The secret did not exist, or had no value.
    Added,
    /// Its value is replaced.
    Changed,
    /// It is deleted.
    Deleted,
    /// It gets another ID.
    Moved,
}

/// The result of an undo or its dry run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UndoResult {
    /// The index of the change that is reverted.
    pub undoes: u64,
    /// The index of the undo itself, or null for a dry run.
    pub index: Option<u64>,
    /// The rows that the undo adds, changes or removes.
    pub rows: Vec<RowDifference>,
    /// What the undo does to the secrets of an import, copy, move or deletion from a folder, sorted by ID.
    #[serde(default)]
    pub secrets: Vec<SecretChange>,
    /// The rows of the change that the undo leaves out.
    #[serde(default)]
    pub skipped: Vec<SkippedRow>,
    /// The number of further rows that it leaves out, which are in other accounts or not visible to the caller.
    #[serde(default)]
    pub skipped_hidden: usize,
    /// The values and credentials that are restored from the trash.
    pub restored: Vec<TrashItem>,
    /// The values and credentials that are not restored, because they were replaced, were deleted again, or may have been exposed.
    pub superseded: Vec<TrashItem>,
    /// The secret values that the undo moves to the trash.
    pub trashed: Vec<TrashItem>,
    /// Whether any of these lists was truncated to 1000 items.
    pub is_truncated: bool,
    /// The roles that gain or lose privileges, as in a policy dry run. Present only in a dry run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<serde_json::Value>,
}

/// A row that an undo leaves out.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SkippedRow {
    /// What the undo would otherwise have done.
    #[serde(flatten)]
    pub row: RowDifference,
    /// Why it is left out: `forbidden`, `removed`, `replaced` or `missing`.
    pub reason: String,
    /// The reason as a sentence.
    pub message: String,
}

/// The values or credentials of one resource.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TrashItem {
    /// The kind of data: `value`, `api-key`, `password`, `secret-id`, `host-factory-token`, `issuer`, `authenticator`,
    /// or, for a KV path or mount, `kv-versions`, `kv-metadata` or `kv-settings`.
    pub kind: String,
    /// The ID of the resource, or the name of the issuer. Null for host factory tokens.
    pub id: Option<String>,
    /// The number of items, such as versions or tokens.
    pub count: usize,
}

/// A later change that prevents an undo.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UndoConflict {
    /// The kind of conflict: `already-undone`, `nothing-to-undo`, `changed`, `missing`, `dependent`, `wider-access` or
    /// `destroyed`.
    pub reason: String,
    /// The ID of the affected resource, if there is one and it is visible to the caller.
    pub resource: Option<String>,
    /// A description of the conflict and how to resolve it.
    pub message: String,
}

/// A page of deleted secrets.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Trash {
    /// The secrets, most recently deleted first. A page can be empty even if more pages follow.
    pub secrets: Vec<DeletedSecret>,
    /// The value of `cursor` for the next page, or null on the last page.
    pub next: Option<String>,
    /// The number of days for which deleted secrets are kept.
    pub undo_days: u32,
}

/// A deleted secret that the caller may restore.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DeletedSecret {
    /// The ID of the variable.
    pub id: String,
    /// The index of the change that deleted the secret. Undo this change to restore it.
    pub index: u64,
    /// The time of the deletion.
    pub at: String,
    /// The role that deleted the secret, or null for a node.
    pub actor: Option<String>,
    /// The number of versions that can be restored.
    pub versions: usize,
    /// The time until which the secret can be restored.
    pub expires_at: Option<String>,
}
