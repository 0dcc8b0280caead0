//! Describes the routes that work with the secrets of a folder.

use conclave_api_types::folders::{
    Folder, FolderChange, FolderChangeResult, FolderDiff, FolderExport,
};
use conclave_api_types::moves::{MoveRequest, MoveResult};

use super::operation::BodyType::Json;
use super::operation::ParameterType::{Number, Text, Texts};
use super::operation::{Operation, json, operation};

pub(super) fn operations() -> Vec<Operation> {
    vec![
        operation("folders.show", "List the variables and subfolders that the caller can see")
            .query("key", Text, "List only the variable and the subfolder with this name")
            .query("search", Text, "List only the variables whose names contain this text, in any case")
            .query("limit", Number, "The maximum number of keys, up to 1000. Defaults to 1000")
            .query("offset", Number, "The number of keys to skip")
            .responds(200, json::<Folder>(), "The contents of the folder, which can be empty")
            .errors([422]),
        operation("folders.change", "Set, import, copy or delete secrets in one atomic change")
            .query("dryRun", Text, "If true, return the changes without applying them")
            .accepts(json::<FolderChange>(), "The change")
            .responds(
                200,
                json::<FolderChangeResult>(),
                "The result for each key. If anything was written, X-Conclave-Undo has the index to undo",
            )
            .responds(409, Json("Error"), "A key already has a value, and `overwrite` is not set. With Retry-After, another request changed a key at the same time")
            .errors([403, 404, 422]),
        operation("folders.move", "Move a secret or a folder with all versions, in one atomic change")
            .query("dryRun", Text, "If true, return the changes without applying them")
            .accepts(json::<MoveRequest>(), "The old and the new ID")
            .responds(200, json::<MoveResult>(), "The result. X-Conclave-Undo has the index to undo")
            .responds(409, Json("Error"), "The destination exists. With Retry-After, another request changed a secret at the same time")
            .errors([403, 404, 422]),
        operation("folders.export", "Get the values of a folder as a file")
            .query("format", Text, "The format of the file: `dotenv` (the default), `docker`, `shell` or `json`. Only JSON includes subfolders")
            .query("skip_unwritable", Text, "If true, omit the keys that the format cannot represent, with a warning")
            .query("skip_subfolders", Text, "If true, omit the subfolders in any format, without a warning")
            .responds(200, json::<FolderExport>(), "The file")
            .responds(403, Json("Error"), "The caller cannot read one of the visible values")
            .responds(404, Json("Error"), "The folder contains no visible variable")
            .responds(422, Json("Error"), "The folder is too large, or contains only subfolders that the export does not include"),
        operation(
            "folders.diff",
            "Compare the keys and values of folders without returning values",
        )
        .required_query("with", Texts, "The path of another folder. Can be given up to 5 times")
        .responds(200, json::<FolderDiff>(), "The keys, with a cell for each folder")
        .errors([422]),
    ]
}
