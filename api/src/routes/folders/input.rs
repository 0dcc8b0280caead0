//! Parses and validates the body of a change to a folder. Its errors are audited, so they never quote a value.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_api_core::error::ApiError;
use conclave_api_core::ports::Secret;
use conclave_api_core::request::context::RequestContext;
use conclave_api_types::field::SecretText;
use conclave_api_types::folders::{FolderChange, ImportedFile, KeyAction, KeyChange};
use conclave_domain::access::folder::covers;
use conclave_domain::model::kv::Descriptions;
use conclave_domain::rules::folder_write;
use conclave_domain::rules::kv::KEYS_MAX;
use conclave_domain::types::id::{Id, ResourceId, ResourceKind};
use zeroize::Zeroizing;

use super::names::{display, parse_folder, quoted};
use super::reader::Value;
use crate::secret_files::read::{format_of, location, read};

const DESCRIPTION_BYTES_MAX: usize = 4096;

pub(super) enum Request {
    Set(BTreeMap<String, Value>),
    Copy(BTreeMap<String, ResourceId>),
    CopyFolder(ResourceId),
    Delete(BTreeSet<String>),
}

/// What happens to a key that already has a value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Existing {
    Refuse,
    Overwrite,
    Skip,
}

/// The line and the warning of each key of an imported file.
#[derive(Default)]
pub(super) struct Notes(BTreeMap<String, (usize, Option<String>)>);

impl Notes {
    pub(super) fn describe(
        &self,
        name: &str,
        action: KeyAction,
        version: Option<u32>,
    ) -> KeyChange {
        let (line, warning) = self.0.get(name).cloned().unzip();
        KeyChange { name: name.to_owned(), action, version, line, warning: warning.flatten() }
    }
}

pub(super) struct Input {
    pub(super) request: Request,
    pub(super) existing: Existing,
    pub(super) notes: Notes,
    pub(super) descriptions: Option<Descriptions>,
}

pub(super) fn parse(
    call: &RequestContext,
    folder: &ResourceId,
    body: &[u8],
) -> Result<Input, ApiError> {
    let change: FolderChange = call.parse_json(body).map_err(|error| invalid_body(&error))?;
    let existing = match (change.overwrite, change.skip_existing) {
        (false, false) => Existing::Refuse,
        (true, false) => Existing::Overwrite,
        (false, true) if change.delete.is_none() => Existing::Skip,
        (_, true) => {
            return Err(invalid("'skip_existing' cannot be combined with 'overwrite' or 'delete'"));
        }
    };
    if change.base64 && change.values.is_none() {
        call.unread.add("base64");
    }
    let descriptions = change.descriptions.filter(|all| !all.is_empty());
    let is_invalid = |text: &String| text.len() > DESCRIPTION_BYTES_MAX || text.contains('\0');
    if let Some((name, _)) = descriptions.iter().flatten().find(|(_, text)| is_invalid(text)) {
        return Err(invalid(format!(
            "the description of {} must have at most {DESCRIPTION_BYTES_MAX} bytes, and no NUL character",
            quoted(name)
        )));
    }
    let (mut notes, bytes_max) = (Notes::default(), call.services.settings().body_bytes_max);
    let request = match (change.values, change.file, change.copy, change.copy_from, change.delete) {
        (Some(values), None, None, None, None) => {
            check_count("values", values.len())?;
            let values = values.into_iter().map(|(name, text)| {
                let bytes = if change.base64 { decode(&text) } else { Some(into_secret(text.0)) };
                let bytes = bytes.ok_or_else(|| {
                    invalid(format!("the value of {} is not valid Base64", quoted(&name)))
                })?;
                let value = checked(folder, &name, bytes, bytes_max).map_err(invalid)?;
                Ok((name, value))
            });
            Request::Set(values.collect::<Result<_, ApiError>>()?)
        }
        (None, Some(file), None, None, None) => {
            Request::Set(import(folder, &file, bytes_max, &mut notes)?)
        }
        (None, None, Some(sources), None, None) => {
            check_count("copy", sources.len())?;
            let sources = sources.into_iter().map(|(name, source)| {
                let id = Id::new(folder.account().clone(), ResourceKind::Variable, &source);
                let id = id.map_err(|error| {
                    invalid(format!("the source of {} is invalid: {error}", quoted(&name)))
                })?;
                Ok((name, id))
            });
            Request::Copy(sources.collect::<Result<_, ApiError>>()?)
        }
        (None, None, None, Some(path), None) => {
            let source = parse_folder(call, "copy_from", &path)?;
            // The copy would include the destination, and its siblings, which are usually other environments.
            if source == *folder || covers(&source, folder) {
                return Err(invalid(format!(
                    "cannot copy the folder {} into itself; specify a destination outside it, or \
                     copy its keys individually",
                    display(&source)
                )));
            }
            Request::CopyFolder(source)
        }
        (None, None, None, None, Some(names)) => {
            check_count("delete", names.len())?;
            Request::Delete(names.into_iter().collect())
        }
        _ => {
            return Err(invalid(
                "specify exactly one of 'values', 'file', 'copy', 'copy_from' and 'delete'",
            ));
        }
    };
    Ok(Input { request, existing, notes, descriptions })
}

fn import(
    folder: &ResourceId,
    file: &ImportedFile,
    bytes_max: usize,
    notes: &mut Notes,
) -> Result<BTreeMap<String, Value>, ApiError> {
    let content =
        decode(&file.content).ok_or_else(|| invalid("'file.content' is not valid Base64"))?;
    let format = file.format.unwrap_or_else(|| format_of(&file.name));
    let mut values = BTreeMap::new();
    for (name, entry) in
        read(&file.name, format, file.expand, content.expose_secret()).map_err(invalid)?
    {
        let line = entry.line;
        let value = checked(folder, &name, into_secret(entry.value), bytes_max)
            .map_err(|cause| invalid(format!("{}: {cause}", location(&file.name, line))))?;
        notes.0.insert(name.clone(), (line, entry.warning));
        values.insert(name, value);
    }
    Ok(values)
}

fn checked(
    folder: &ResourceId,
    name: &str,
    bytes: Secret,
    bytes_max: usize,
) -> Result<Value, String> {
    folder_write::variable(folder, name).map_err(|rejection| rejection.to_string())?;
    if bytes.len() > bytes_max {
        return Err(format!(
            "the value of {} exceeds the limit of {bytes_max} bytes",
            quoted(name)
        ));
    }
    Ok(Value { bytes, is_json: false })
}

fn check_count(field: &str, count: usize) -> Result<(), ApiError> {
    if (1..=KEYS_MAX).contains(&count) {
        return Ok(());
    }
    Err(invalid(format!("'{field}' must have 1 to {KEYS_MAX} keys, got {count}")))
}

fn into_secret(mut text: Zeroizing<String>) -> Secret {
    Secret::new(std::mem::take(&mut *text).into_bytes())
}

fn decode(text: &SecretText) -> Option<Secret> {
    let mut bytes = Zeroizing::new(Vec::new());
    STANDARD.decode_vec(text.0.as_bytes(), &mut bytes).ok()?;
    Some(Secret::new(std::mem::take(&mut *bytes)))
}

/// The library's message for a value of the wrong type quotes that value.
fn invalid_body(error: &serde_json::Error) -> ApiError {
    let message = error.to_string();
    let is_about_names =
        ["unknown ", "missing ", "duplicate "].iter().any(|start| message.starts_with(start));
    invalid(if error.is_data() && !is_about_names {
        format!(
            "the request body has a value of the wrong type at line {} column {}; send secret \
             values as strings",
            error.line(),
            error.column()
        )
    } else {
        format!("the request body is invalid: {message}")
    })
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::InvalidArgument(message.into())
}
