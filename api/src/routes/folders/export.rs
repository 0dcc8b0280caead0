//! `GET /folder-exports/{account}/{path}`: returns the values of a folder as a file. It fails rather than omit a value
//! that the caller can see.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::field::SecretText;
use conclave_api_types::folders::FolderExport;
use conclave_domain::types::id::ResourceId;

use super::audit::{self, Activity};
use super::names::{folder_in_url, listed, quoted};
use super::reader::{self, Values};
use crate::secret_files::write::{ExportFormat, Unwritable, Written, write};

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let folder = folder_in_url(call)?;
    let outcome = export(call, &folder);
    audit::finish(call, Activity::ExportFolder, &folder, outcome)
}

fn export(call: &mut RequestContext, folder: &ResourceId) -> Result<ApiResponse, ApiError> {
    let format = match call.query.value("format") {
        None | Some("dotenv") => ExportFormat::Dotenv,
        Some("json") => ExportFormat::Json,
        Some(other) => {
            let text = format!("'format' must be dotenv or json, got {}", quoted(other));
            return Err(ApiError::InvalidArgument(text));
        }
    };
    let Values { by_name, mut warnings } =
        reader::read(call, |reader| reader.open_folder(folder, Activity::Export))?;
    let values = by_name.iter().map(|(name, value)| (name.as_str(), value.bytes.expose_secret()));
    let Written { text, unsafe_in_shell } = write(format, values).map_err(refusal)?;
    warnings.extend(listed(unsafe_in_shell).map(|names| {
        format!(
            "load this file with a dotenv library, not with a shell, which could change or execute \
             the values of {names}"
        )
    }));
    let content = SecretText(text);
    Ok(ApiResponse::secret_json(&FolderExport { content, count: by_name.len(), warnings }))
}

fn refusal(keys: Unwritable<'_>) -> ApiError {
    let causes = [
        listed(keys.not_text).map(|names| {
            format!(
                "the values of {names} are not valid UTF-8; read them individually, or store them \
                 in Base64"
            )
        }),
        listed(keys.invalid_name).map(|names| {
            format!(
                "dotenv libraries cannot read the names {names}; export the folder as JSON, or \
                 export each subfolder separately"
            )
        }),
        listed(keys.no_quoting).map(|names| {
            format!(
                "there is no quoting in which dotenv libraries read the values of {names} \
                 unchanged; export the folder as JSON"
            )
        }),
    ];
    ApiError::Unprocessable(causes.into_iter().flatten().collect::<Vec<_>>().join("; also, "))
}
