//! Describes folder requests for the audit trail. Variables get the message IDs and operations of `/secrets`, so that
//! one search finds everyone who has read or changed a secret.

use conclave_api_core::audit::shortened;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_domain::types::id::ResourceId;

/// Most variables that get a record because they were refused. Any role can cause these records.
pub(super) const REFUSED_MAX: usize = 16;

/// What a request does to a variable or a folder.
#[derive(Clone, Copy)]
pub(super) enum Activity {
    Compare,
    Copy,
    Export,
    Update,
    Delete,
    ListFolder,
    ExportFolder,
    PreviewChange,
    /// A change that has failed, or has had nothing to write.
    ChangeFolder,
}

pub(super) fn add_event(call: &mut RequestContext, activity: Activity, id: &ResourceId) {
    let (message_id, operation, did, verb, purpose) = match activity {
        Activity::Compare => ("fetch", "fetch", "fetched", "fetch", " to compare it"),
        Activity::Copy => ("fetch", "fetch", "fetched", "fetch", " to copy it"),
        Activity::Export => ("fetch", "fetch", "fetched", "fetch", " to export it"),
        Activity::Update => ("update", "update", "updated", "update", ""),
        Activity::Delete => ("update", "remove", "deleted", "delete", ""),
        Activity::ListFolder => ("list", "list", "listed", "list", ""),
        Activity::ExportFolder => ("fetch", "fetch", "found no value in", "export", ""),
        Activity::PreviewChange => {
            ("update", "validate", "previewed a change to", "preview a change to", "")
        }
        Activity::ChangeFolder => ("update", "update", "made no change to", "change", ""),
    };
    let user = call.user();
    let (did, tried) =
        (format!("{user} {did} {id}{purpose}"), format!("{user} tried to {verb} {id}{purpose}"));
    call.add_audit_event(
        message_id,
        operation,
        vec![("resource".into(), id.to_text())],
        did,
        tried,
    );
}

/// Records the folder, unless the request has recorded variables.
pub(super) fn finish<T>(
    call: &mut RequestContext,
    activity: Activity,
    folder: &ResourceId,
    outcome: Result<T, ApiError>,
) -> Result<T, ApiError> {
    if call.audit_events.is_empty() {
        add_event(call, activity, folder);
    }
    // An error can name a thousand keys, and each of a thousand records would copy it.
    outcome.inspect_err(|error| call.audit_reason = Some(shortened(&error.reason()).into()))
}
