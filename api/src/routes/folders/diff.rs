//! `GET /folder-diffs/{account}/{path}?with=PATH`: tells which keys of several folders are missing, equal or different,
//! without returning a value.

use std::collections::BTreeMap;

use conclave_api_core::error::ApiError;
use conclave_api_core::ports::Secret;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::folders::{FolderDiff, KeyCell, KeyDiff};
use conclave_domain::types::id::ResourceId;

use super::audit::{self, Activity};
use super::names::{display, folder_in_url, parse_folder};
use super::reader::{self, Reader};

const OTHER_FOLDERS_MAX: usize = 5;

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let folder = folder_in_url(call)?;
    let outcome = requested_folders(call, &folder)
        .and_then(|folders| reader::read(call, |reader| compare(reader, &folders)));
    Ok(ApiResponse::json(&audit::finish(call, Activity::ListFolder, &folder, outcome)?))
}

fn requested_folders(
    call: &RequestContext,
    first: &ResourceId,
) -> Result<Vec<ResourceId>, ApiError> {
    let count = call.query.values("with").count();
    if !(1..=OTHER_FOLDERS_MAX).contains(&count) {
        return Err(ApiError::InvalidArgument(format!(
            "specify 1 to {OTHER_FOLDERS_MAX} other folders with the parameter 'with', got {count}"
        )));
    }
    let mut folders = vec![first.clone()];
    for path in call.query.values("with") {
        let folder = parse_folder(call, "with", path)?;
        if folders.contains(&folder) {
            let text = format!("cannot compare the folder {} with itself", display(&folder));
            return Err(ApiError::InvalidArgument(text));
        }
        folders.push(folder);
    }
    Ok(folders)
}

fn compare(reader: &mut Reader<'_>, folders: &[ResourceId]) -> Result<FolderDiff, ApiError> {
    let mut rows: BTreeMap<&str, Vec<Option<&ResourceId>>> = BTreeMap::new();
    for (column, folder) in folders.iter().enumerate() {
        for (name, id) in reader.keys_to_read(folder)? {
            if reader.current(id).is_some() || reader.is_dynamic(id) {
                rows.entry(name).or_insert_with(|| vec![None; folders.len()])[column] = Some(id);
            }
        }
    }
    let mut keys = Vec::with_capacity(rows.len());
    for (name, row) in rows {
        keys.push(KeyDiff { name: name.to_owned(), cells: cells(reader, &row)? });
    }
    let folders = folders.iter().map(|folder| folder.identifier().to_owned()).collect();
    Ok(FolderDiff { folders, keys })
}

fn cells(reader: &mut Reader<'_>, row: &[Option<&ResourceId>]) -> Result<Vec<KeyCell>, ApiError> {
    let permits: Vec<_> = row.iter().map(|id| reader.permit_to_open((*id)?)).collect();
    // A value with no counterpart is not opened, so the audit trail does not report it as read.
    let has_counterpart = permits.iter().flatten().count() > 1;
    let (mut cells, mut distinct) = (Vec::with_capacity(row.len()), Vec::<Secret>::new());
    for (id, permit) in row.iter().zip(permits) {
        let group = match permit {
            Some(permit) if has_counterpart => {
                let value = reader.open(&permit, Activity::Compare)?.bytes;
                let known = distinct.iter().position(|other| other.matches(value.expose_secret()));
                Some(known.unwrap_or_else(|| {
                    distinct.push(value);
                    distinct.len() - 1
                }))
            }
            Some(_) => Some(0),
            None => None,
        };
        let value_group = group.and_then(|group| u32::try_from(group).ok());
        cells.push(KeyCell { is_present: id.is_some(), value_group });
    }
    Ok(cells)
}
