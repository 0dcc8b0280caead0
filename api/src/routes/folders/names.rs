//! Parses the paths of folders, and writes paths and key names for messages.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_domain::access::folder;
use conclave_domain::types::id::{ResourceId, ResourceKind};

const SHOWN_CHARS_MAX: usize = 128;

pub(super) fn folder_in_url(call: &RequestContext) -> Result<ResourceId, ApiError> {
    Ok(folder::parse_plain(call.account()?, call.params.identifier.as_deref().unwrap_or_default())?)
}

/// A folder in the account of the request. `field` is the parameter that has the path.
pub(super) fn parse_folder(
    call: &RequestContext,
    field: &str,
    path: &str,
) -> Result<ResourceId, ApiError> {
    folder::parse_plain(call.account()?, path)
        .map_err(|error| ApiError::InvalidArgument(format!("'{field}' is invalid: {error}")))
}

/// The identifier of a variable, or the path of a folder with its trailing slash.
pub(super) fn display(id: &ResourceId) -> String {
    let slash = if id.kind() == ResourceKind::Folder { "/" } else { "" };
    quoted(&[id.identifier(), slash].concat())
}

/// The rest of an identifier after the path of a folder; `None` if it is not in that folder.
pub(super) fn relative<'a>(folder: &ResourceId, id: &'a ResourceId) -> Option<&'a str> {
    id.identifier().strip_prefix(folder.identifier())?.strip_prefix('/')
}

/// A name that is safe to print.
pub(super) fn quoted(name: &str) -> String {
    let shown: String = name.chars().take(SHOWN_CHARS_MAX).collect();
    format!("'{}{}'", shown.escape_debug(), if shown.len() < name.len() { "…" } else { "" })
}

/// The names, separated by commas; `None` if there are none.
pub(super) fn listed<'a>(names: impl IntoIterator<Item = &'a str>) -> Option<String> {
    let names: Vec<String> = names.into_iter().map(quoted).collect();
    (!names.is_empty()).then(|| names.join(", "))
}
