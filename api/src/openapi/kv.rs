//! Describes the routes of Vault's key-value engine.

use conclave_api_types::vault::VaultErrors;

use super::certificates::with_token;
use super::operation::BodyType::{Any, Empty, Json, Text};
use super::operation::{Operation, ParameterType, json, status_description};

pub(super) fn operations() -> Vec<Operation> {
    const WRITTEN: &str = "The `data` field contains the metadata of the new version";
    vec![
        route(
            "vault.kv_read",
            "Read or list key-value secrets. The identifier is MOUNT/PATH in version 1, and \
             MOUNT/data/PATH, MOUNT/metadata/PATH, MOUNT/subkeys/PATH or MOUNT/config in version 2",
        )
        .query("version", ParameterType::Number, "The version to read. Defaults to the latest")
        .query("depth", ParameterType::Number, "For subkeys, the number of levels. Defaults to all")
        .query("list", ParameterType::Text, "If true, list the paths below the specified path")
        .responds(200, Json("VaultAnswer"), "Success; the `data` field contains the result")
        .responds(404, Json("VaultAnswer"), "The version has been deleted or destroyed"),
        change(
            "vault.kv_write",
            "Replace a key-value secret or its metadata, configure a mount, or delete, undelete or \
             destroy versions",
        )
        .query("as_version", ParameterType::Number, "For imports, the version number to assign")
        .accepts(
            Json("Parameters"),
            "The keys (version 1), `data` and `options.cas` (version 2), `versions`, or \
                 `custom_metadata`, `max_versions` and `cas_required`",
        )
        .responds(200, Json("VaultAnswer"), WRITTEN)
        .responds(204, Empty, "The change was made, and has added no path version"),
        change("vault.kv_patch", "Update individual keys of a key-value secret, or its metadata")
            .accepts(
                Any,
                "`data` and `options.cas`, or metadata, as `application/merge-patch+json`",
            )
            .responds(200, Json("VaultAnswer"), WRITTEN)
            .responds(204, Empty, "The metadata was updated")
            .responds(404, Json("VaultAnswer"), "The current version has been deleted or destroyed")
            .responds(415, json::<VaultErrors>(), "The media type is not supported"),
        change("vault.kv_delete", "Delete a key-value secret, or destroy all of its versions")
            .responds(200, Json("VaultAnswer"), "Deleted, except for values in the trash")
            .responds(204, Empty, "Deleted"),
    ]
}

fn route(name: &'static str, about: &'static str) -> Operation {
    with_token(name, about)
        .responds(404, Text, "The path is not in a mount")
        .responds(405, json::<VaultErrors>(), "The mount does not support this operation")
        .responds(405, Text, "The path belongs to a route that does not support this method")
}

fn change(name: &'static str, about: &'static str) -> Operation {
    [408, 413, 507].into_iter().fold(route(name, about), |row, status| {
        row.responds(status, json::<VaultErrors>(), status_description(status))
    })
}
