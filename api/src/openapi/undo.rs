//! Describes the routes of undo and the trash.

use conclave_api_types::undo::{Trash, UndoDetails, UndoList, UndoResult};

use super::operation::BodyType::Json;
use super::operation::ParameterType::{Number, Text};
use super::operation::{Operation, json, operation};

pub(super) fn operations() -> Vec<Operation> {
    const LIMIT: &str = "The maximum number of items, from 1 to 1000. Defaults to 100";
    vec![
        operation("undo.list", "List the changes that the caller may undo")
            .query(
                "all",
                Text,
                "If true, include undone and final changes. Auditors see all changes",
            )
            .query("before", Number, "Return only changes with a lower index")
            .query("limit", Number, "The maximum number of changes, from 1 to 1000. Defaults to 20")
            .responds(200, json::<UndoList>(), "The changes, newest first")
            .errors([403, 422]),
        operation("undo.show", "Get the rows and secrets of a change")
            .query("limit", Number, LIMIT)
            .query("offset", Number, "The number of rows to skip")
            .responds(200, json::<UndoDetails>(), "The change and its rows")
            .responds(410, Json("Error"), "The change is no longer retained; see `oldest`")
            .errors([403, 404, 422]),
        operation("undo.create", "Revert a change and restore the data that it deleted")
            .query("dryRun", Text, "If true, return the changes without applying them")
            .responds(200, json::<UndoResult>(), "The result of the undo or dry run")
            .responds(409, Json("Error"), "Later changes prevent the undo; see `conflicts`")
            .responds(410, Json("Error"), "The change can no longer be undone; see `oldest`")
            .errors([403, 422]),
        operation("undo.trash", "List the deleted secrets that the caller may restore")
            .query("cursor", Text, "The `next` value of the previous page")
            .query("limit", Number, LIMIT)
            .responds(200, json::<Trash>(), "The secrets, most recently deleted first")
            .errors([403, 422]),
    ]
}
