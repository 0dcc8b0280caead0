//! Hints for arguments that were probably meant to be a folder, and for folders that may be misspelled.

use conclave_common::exit::{Exit, Failure};
use conclave_domain::access::folder;
use conclave_domain::types::id::{Id, ResourceKind};

use super::lookup;
use crate::args::ids;
use crate::session::Session;
use crate::terminal::output::{print_note, with_hint};

/// Adds a hint to a failure if the argument `text` is a folder in another notation. `command` returns the command
/// with the corrected argument.
pub(crate) async fn explain(
    session: &Session,
    failure: Failure,
    text: &str,
    command: impl FnOnce(&str) -> String,
) -> Failure {
    if matches!(failure.exit, Exit::NotFound | Exit::Usage)
        && let Ok(resource) = ids::resource_or_folder(session.api.account(), text)
        && let Some(folder) = intended(session, &resource).await
    {
        return with_hint(&failure, suggestion(session, &folder, command));
    }
    failure
}

/// Suggests the folder if `resource` is a policy. Call it for the privilege `execute`, which has no meaning on a policy.
pub(crate) async fn suggest_for_policy(
    session: &Session,
    resource: &Id,
    command: impl FnOnce(&str) -> String,
) {
    if resource.kind() == ResourceKind::Policy
        && let Some(folder) = intended(session, resource).await
    {
        print_note(suggestion(session, &folder, command));
    }
}

/// Any word is a valid privilege, and owners hold them all, so a misspelled one causes no error.
pub(crate) fn warn_if_unknown_privilege(resource: &Id, privilege: &str) {
    let is_secret = matches!(resource.kind(), ResourceKind::Variable | ResourceKind::Folder);
    if is_secret && !folder::PRIVILEGES.contains(&privilege) {
        print_note(format_args!(
            "Warning: the privilege {privilege:?} has no effect on secrets. Use execute (get the \
             value), update (set it), read (view metadata) or create (add to a folder)."
        ));
    }
}

/// Any path is a valid folder, so a misspelled one causes no error.
pub(crate) async fn warn_if_empty(session: &Session, resource: &Id) {
    if resource.kind() == ResourceKind::Folder
        && matches!(lookup::first_variable(session, resource, None).await, Ok(None))
    {
        print_note(format_args!(
            "Warning: {} contains no secrets that are visible to you. Check the spelling. The permit \
             also applies to secrets that are added later.",
            ids::short(resource)
        ));
    }
}

fn suggestion(session: &Session, folder: &Id, command: impl FnOnce(&str) -> String) -> String {
    format!(
        "For all secrets in the folder {}, run: {}",
        ids::short(folder),
        command(&ids::argument(session.api.account(), folder))
    )
}

/// The folder for `PATH/*`, for `policy:PATH`, or for a `PATH` that is not a variable but has variables below it.
pub(crate) async fn intended(session: &Session, resource: &Id) -> Option<Id> {
    let (path, is_policy) = (resource.identifier(), resource.kind() == ResourceKind::Policy);
    if (is_policy && path == "root") || (!is_policy && resource.kind() != ResourceKind::Variable) {
        return None;
    }
    let stem = path.strip_suffix("/*").or_else(|| path.strip_suffix("/**"));
    let folder = folder::parse_plain(resource.account(), stem.unwrap_or(path)).ok()?;
    let is_intended = if lookup::is_visible(session, resource).await.ok()? {
        is_policy
    } else {
        stem.is_some() || lookup::first_variable(session, &folder, None).await.ok()?.is_some()
    };
    is_intended.then_some(folder)
}
