//! Removes from a mount what Conclave cannot store, and reports each removal.

use std::collections::BTreeMap;

use conclave_domain::model::records::SECRET_VERSIONS_KEPT;
use conclave_domain::rules::kv::{KEY_BYTES_MAX, KEYS_MAX, is_valid_key};
use conclave_domain::types::id::IDENTIFIER_BYTES_MAX;
use serde_json::json;

use super::kv_model::{Fields, KvMount, KvSecret, KvVersion, Settings};
use crate::api::kv_value::string_len;

/// The size of the largest write that the server accepts.
const BODY_BYTES_MAX: usize = 1 << 20;
/// The size of a write without its keys.
pub(super) const ENVELOPE_BYTES: usize = r#"{"data":{},"options":{"cas":4294967295}}"#.len();

pub(super) fn apply(mount: &mut KvMount, notes: &mut Vec<String>) {
    let KvMount { name, is_versioned, has_vault_deletion, settings, secrets } = mount;
    secrets.retain_mut(|secret| {
        let path = format!("{name}/{}", secret.path);
        if path.len() > IDENTIFIER_BYTES_MAX {
            notes.push(format!(
                "{path}: the path exceeds {IDENTIFIER_BYTES_MAX} bytes; move it to a shorter path in Vault"
            ));
            return false;
        }
        remove_old_versions(secret, *settings, &path, notes);
        remove_keys(secret, &path, notes);
        if *is_versioned && *has_vault_deletion {
            return true;
        }
        // Such a mount would treat a version without keys as a deletion.
        for (number, version) in &mut secret.versions {
            if version.fields().is_some_and(BTreeMap::is_empty) {
                notes.push(format!("version {number} of {path}: it has no keys"));
                *version = KvVersion::Destroyed;
            }
        }
        if secret.current().is_none() {
            notes.push(format!("{path}: the secret is deleted or empty"));
        }
        // The secret remains, so that an earlier copy of it is reported.
        true
    });
}

fn remove_old_versions(
    secret: &mut KvSecret,
    of_mount: Option<Settings>,
    path: &str,
    notes: &mut Vec<String>,
) {
    let configured = of_mount.into_iter().chain(secret.settings).map(|one| one.max_versions).max();
    let kept = configured.filter(|count| *count > 0).unwrap_or(SECRET_VERSIONS_KEPT);
    let evicted = secret.current_number().saturating_sub(u32::try_from(kept).unwrap_or(u32::MAX));
    let removed = secret.versions.extract_if(.., |number, _| *number <= evicted);
    if let Some((last, _)) = removed.filter(|(_, version)| version.fields().is_some()).last() {
        notes.push(format!(
            "versions of {path} up to {last}: only the last {kept} versions are kept"
        ));
    }
}

fn remove_keys(secret: &mut KvSecret, path: &str, notes: &mut Vec<String>) {
    let current = secret.current_number();
    // Each key with the newest version that lacks it.
    let mut removed = BTreeMap::new();
    for (number, version) in &mut secret.versions {
        if let KvVersion::Readable(fields) = version {
            let keys = take_unstorable(fields, path);
            removed.extend(keys.into_iter().map(|(key, reason)| (key, (*number, reason))));
        }
    }
    for (key, (number, reason)) in removed {
        let what =
            if number == current { "the secret".into() } else { format!("version {number}") };
        notes.push(format!("key {} of {path}: {what} is incomplete, because {reason}", json!(key)));
    }
}

/// Returns the removed keys, each with the reason and the remedy.
fn take_unstorable(fields: &mut Fields, path: &str) -> Vec<(String, String)> {
    let mut removed = Vec::new();
    for (key, _) in fields.extract_if(.., |key, _| !is_valid_key(key)) {
        let reason = format!(
            "a key cannot be empty, \".\" or \"..\", contain \"/\" or NUL, or exceed \
             {KEY_BYTES_MAX} bytes; rename the key in Vault"
        );
        removed.push((key, reason));
    }
    for (key, _) in fields.extract_if(.., |key, _| path.len() + key.len() >= IDENTIFIER_BYTES_MAX) {
        let reason = format!(
            "the path and the key exceed {IDENTIFIER_BYTES_MAX} bytes; shorten one of them in Vault"
        );
        removed.push((key, reason));
    }
    // Smallest first, so that as many keys as possible are copied.
    let mut sizes: Vec<_> = fields
        .iter()
        .map(|(key, value)| (string_len(key) + value.json_len() + ":,".len(), key.clone()))
        .collect();
    sizes.sort();
    let mut bytes = ENVELOPE_BYTES;
    for (position, (size, key)) in sizes.into_iter().enumerate() {
        bytes += size;
        let reason = if position >= KEYS_MAX {
            format!("it has more than {KEYS_MAX} keys; split it over several paths in Vault")
        } else if bytes > BODY_BYTES_MAX {
            format!("it exceeds {BODY_BYTES_MAX} bytes; split it over several paths in Vault")
        } else {
            continue;
        };
        fields.remove(&key);
        removed.push((key, reason));
    }
    removed
}
