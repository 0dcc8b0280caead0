//! The secrets in a folder: listing, changing, exporting and comparing them.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::field::SecretText;

/// The contents of a folder that are visible to the caller.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Folder {
    /// The full ID, such as `demo:folder:shop/prod`.
    pub id: String,
    /// Whether the caller can add secrets to the folder.
    pub can_create: bool,
    /// Whether the caller can load a permit on the folder.
    pub can_share: bool,
    /// One page of the variables directly in the folder, sorted by name.
    pub keys: Vec<FolderKey>,
    /// The number of these variables on all pages. With `search`, only the matches are counted.
    pub count: usize,
    /// The names of up to 1,000 direct subfolders that contain a visible variable or on which the caller has a permit.
    pub folders: Vec<String>,
}

/// A variable in a folder.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FolderKey {
    /// The name within the folder.
    pub name: String,
    /// The current version, or null if the variable has no value.
    pub version: Option<u32>,
    /// The time at which the current value was set.
    pub updated_at: Option<String>,
    /// Whether the caller can read the value.
    pub can_read: bool,
    /// Whether the caller can change the value.
    pub can_update: bool,
    /// Whether the variable is a dynamic secret.
    pub is_dynamic: bool,
    /// The full ID of the policy that declares the variable. If null, the `update` privilege is enough to delete it.
    pub policy: Option<String>,
}

/// A change to the secrets in a folder, with exactly one of `values`, `file`, `copy`, `copy_from` and `delete`. Names
/// are relative to the folder, and can contain slashes.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FolderChange {
    /// The values to set, by name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub values: Option<BTreeMap<String, SecretText>>,
    /// Whether `values` are encoded in standard Base64.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub base64: bool,
    /// Descriptions of the secrets that `values` adds, by name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub descriptions: Option<BTreeMap<String, String>>,
    /// A file to import.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<ImportedFile>,
    /// For each name to set, the identifier of the variable to copy, such as `shop/dev/KEY`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy: Option<BTreeMap<String, String>>,
    /// The path of a folder whose values are copied, including those in subfolders.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy_from: Option<String>,
    /// The names of the variables to delete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delete: Option<Vec<String>>,
    /// Whether to replace existing values.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub overwrite: bool,
    /// Whether to keep existing values. Cannot be combined with `overwrite`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_existing: bool,
}

/// A file of keys and values.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ImportedFile {
    /// The file name, which appears in error messages.
    pub name: String,
    /// The format. By default, the extensions `.json`, `.yml` and `.yaml` select it, and any other file is dotenv.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format: Option<FileFormat>,
    /// The bytes of the file in standard Base64.
    pub content: SecretText,
    /// Whether to replace references such as `${NAME}` in a dotenv file with the values of earlier keys of the file.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub expand: bool,
}

/// The format of a file of keys and values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum FileFormat {
    /// Lines of the form `KEY=value`.
    Dotenv,
    /// A JSON object without nested values.
    Json,
    /// A YAML mapping without nested values.
    Yaml,
}

/// The result or preview of a change to a folder.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FolderChangeResult {
    /// The keys of the request, sorted by name.
    pub keys: Vec<KeyChange>,
    /// Warnings about the whole change.
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// The effect of a change on one key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KeyChange {
    /// The name within the folder.
    pub name: String,
    /// What happens to the key.
    pub action: KeyAction,
    /// The version after the change. Null in a dry run and for a deletion.
    pub version: Option<u32>,
    /// The line of the key in the imported file.
    pub line: Option<usize>,
    /// Why the file might not mean what its author intended. It never quotes a value.
    pub warning: Option<String>,
}

/// What a change does to a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum KeyAction {
    /// The key had no value.
    Added,
    /// The value is overwritten.
    Changed,
    /// The key already has this value. Values are compared only for a caller with the `execute` privilege.
    Unchanged,
    /// The key has a value, and `skip_existing` is set.
    Skipped,
    /// The key has a value, and `overwrite` is not set. Only a dry run reports this.
    Conflict,
    /// The variable is deleted.
    Deleted,
}

/// The values of a folder as a file.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct FolderExport {
    /// The text of the file.
    pub content: SecretText,
    /// The number of keys in the file.
    pub count: usize,
    /// Warnings about the keys and subfolders that are omitted, and about values that some readers would change.
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// A comparison of folders, including their subfolders.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FolderDiff {
    /// The paths of the folders, in the order of the request.
    pub folders: Vec<String>,
    /// The keys that are present in at least one folder, sorted by name.
    pub keys: Vec<KeyDiff>,
}

/// One key in each of the compared folders.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KeyDiff {
    /// The name within the folders.
    pub name: String,
    /// One cell for each folder.
    pub cells: Vec<KeyCell>,
}

/// One key in one folder.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KeyCell {
    /// Whether the variable is visible to the caller, and has a value or is dynamic.
    pub is_present: bool,
    /// A number that the cells of a key share if their values are equal. Null if the key is absent or dynamic, or if
    /// the caller lacks the `execute` privilege.
    pub value_group: Option<u32>,
}
