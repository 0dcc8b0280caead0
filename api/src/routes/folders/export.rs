//! `GET /folder-exports/{account}/{path}`: returns the values of a folder as a file. It fails if the caller can see a
//! value but not read it, and warns about whatever the format cannot represent.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::field::SecretText;
use conclave_api_types::file_writer::{Format, Style, Written};
use conclave_api_types::folders::FolderExport;
use conclave_domain::types::id::ResourceId;

use super::audit::{self, Activity};
use super::list::Contents;
use super::names::{display, folder_in_url, listed, quoted};
use super::reader::{self, Reader, Values, check_read_count};

/// Most keys or subfolders that one warning names.
const NAMED_MAX: usize = 50;

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let folder = folder_in_url(call)?;
    let outcome = export(call, &folder);
    audit::finish(call, Activity::ExportFolder, &folder, outcome)
}

fn export(call: &mut RequestContext, folder: &ResourceId) -> Result<ApiResponse, ApiError> {
    let format = match call.query.value("format") {
        None | Some("dotenv") => Format::Dotenv,
        Some("docker") => Format::Docker,
        Some("shell") => Format::Shell,
        Some("json") => Format::Json,
        Some(other) => {
            let text =
                format!("'format' must be dotenv, docker, shell or json, got {}", quoted(other));
            return Err(ApiError::InvalidArgument(text));
        }
    };
    let skips_subfolders = call.boolean("skip_subfolders")?;
    let skips_unwritable = call.boolean("skip_unwritable")?;
    call.require_whole(folder, format == Format::Json && !skips_subfolders)?;
    let Values { by_name, mut warnings } = reader::read(call, |reader| {
        if format != Format::Json || skips_subfolders {
            return open_own_keys(reader, folder, !skips_subfolders);
        }
        let keys = reader.keys_to_read(folder)?;
        if keys.is_empty() {
            return Err(ApiError::not_found(folder));
        }
        reader.open_all(&keys, Activity::Export)
    })?;
    let values = by_name.iter().map(|(name, value)| (name.as_str(), value.bytes.expose_secret()));
    let Written { text, count, problems } = format.write(Style::Plain, values);
    // A script that deletes the folder after its export must not lose a value.
    if let Some((problem, keys)) =
        problems.iter().find(|(one, _)| one.omits_key() && !skips_unwritable)
    {
        return Err(ApiError::Unprocessable(format!(
            "{}. To export only the other keys, specify --skip-unwritable",
            problem.explain(&first_names(keys.iter().copied()))
        )));
    }
    warnings.extend(problems.into_iter().map(|(problem, keys)| {
        let start = if problem.omits_key() { "some keys are omitted, because " } else { "" };
        [start, &problem.explain(&first_names(keys.into_iter()))].concat()
    }));
    Ok(ApiResponse::secret_json(&FolderExport { content: SecretText(text), count, warnings }))
}

/// The values directly in a folder, which are also those that `conclave run --from` delivers.
fn open_own_keys(
    reader: &mut Reader<'_>,
    folder: &ResourceId,
    mentions_subfolders: bool,
) -> Result<Values, ApiError> {
    let Contents { keys, subfolders } = Contents::of(reader, folder, None)?;
    check_read_count(folder, keys.len())?;
    let names = first_names(subfolders.iter().map(String::as_str));
    if keys.is_empty() && subfolders.is_empty() {
        return Err(ApiError::not_found(folder));
    }
    if keys.is_empty() {
        return Err(ApiError::Unprocessable(format!(
            "the folder {} contains only the subfolders {names}; export one of them, or use JSON, \
             which includes subfolders",
            display(folder)
        )));
    }
    let mut values = reader.open_all(&keys, Activity::Export)?;
    if mentions_subfolders && !subfolders.is_empty() {
        values.warnings.push(format!(
            "subfolders are not included: {names}; export them separately, or use JSON"
        ));
    }
    Ok(values)
}

fn first_names<'a>(mut names: impl ExactSizeIterator<Item = &'a str>) -> String {
    let first = listed(names.by_ref().take(NAMED_MAX)).unwrap_or_default();
    match names.len() {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}
