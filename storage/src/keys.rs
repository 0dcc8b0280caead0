//! The tables of the state database, with their key layout and value encoding. No other module depends
//! on these bytes.
//!
//! The domain declares the tables and keys. A row's value is a version byte and the body in that version's
//! encoding.
//!
//! To change a row's encoding: add it to a module for the new version, write that version, keep reading
//! the old ones, and add golden bytes. Never edit the encodings of an old version.
//! Write the new version only from a new feature level on, because members compare a digest of the bytes.

pub(crate) mod audit;
pub(crate) mod journal;
mod layout;
mod parser;
mod v1;
mod v2;

use conclave_domain::model::effect::Row;
use conclave_domain::model::records::{Sealed, SecretVersion, Version};
use conclave_domain::types::id::IdError;

pub use self::layout::{Table, certificate_der_key, put_key, secret_value_key};
pub(crate) use self::layout::{audit_key, history_key, is_secret_value_key, split_resource};
use self::parser::Parser;
use crate::engine::Batch;
use crate::error::StorageError;

/// Version byte of the rows written by this program, except for those in [`v2`].
const VERSION: u8 = v1::VERSION;

/// Adds a row to a batch.
///
/// # Errors
/// As [`put_row_value`].
pub(crate) fn put_row(batch: &mut Batch, row: &Row) -> Result<(), StorageError> {
    batch.put_with(|key| put_key(key, &row.key()), |value| put_row_value(value, row))
}

/// Appends the value of a row.
///
/// # Errors
/// [`StorageError::Corrupt`] if the record cannot be encoded, which does not happen for valid records.
pub fn put_row_value(out: &mut Vec<u8>, row: &Row) -> Result<(), StorageError> {
    let is_v2 = v2::is_written_as_v2(row);
    out.push(if is_v2 { v2::VERSION } else { VERSION });
    if is_v2 { v2::put_body(out, row) } else { v1::put_body(out, row) }
}

/// Decodes a row.
///
/// # Errors
/// [`StorageError::Corrupt`] for invalid bytes, [`StorageError::TooNew`] for a newer version.
pub fn decode_row(key: &[u8], value: &[u8]) -> Result<Row, StorageError> {
    let damaged = |detail: &str| StorageError::corrupt("a row of the state", detail);
    let (table, rest) = key.split_first().ok_or_else(|| damaged("its key is empty"))?;
    let table = Table::of_rows(*table).ok_or_else(|| damaged("its table is unknown"))?;
    let (version, body) = value.split_first().ok_or_else(|| damaged("its value is empty"))?;
    let parser = Parser { table };
    match *version {
        VERSION => v1::decode_row(&parser, rest, body),
        v2::VERSION if v2::has_table(table) => v2::decode_row(&parser, rest, body),
        0 => Err(damaged("its version is 0")),
        found => Err(StorageError::TooNew {
            what: format!("a row of table {table:?}"),
            found: found.into(),
            known: VERSION.into(),
        }),
    }
}

/// The resource from [`split_resource`] as text.
pub(crate) fn resource_text(table: Table, resource: &[u8]) -> Result<&str, StorageError> {
    Parser { table }.text(resource)
}

/// Makes the error for a row whose [`resource_text`] is not a valid id.
pub(crate) fn invalid_id(table: Table) -> impl Fn(IdError) -> StorageError {
    move |error| Parser { table }.damaged(error)
}

/// Decodes a version of a secret from its value and the rest of its key after [`split_resource`]; `None` if only
/// [`decode_row`] can decode the row.
pub(crate) fn decode_secret_version(
    rest: &[u8],
    value: &[u8],
) -> Result<Option<(Version, SecretVersion)>, StorageError> {
    const RECORD: u8 = layout::SecretPart::Record as u8;
    let ([0, slot, RECORD], [v2::VERSION, body @ ..]) = (rest, value) else { return Ok(None) };
    v2::decode_secret_version(&Parser { table: Table::Secret }, *slot, body).map(Some)
}

/// The sealed bytes in a secret value's row; `None` if the row holds another version.
///
/// # Errors
/// As [`decode_row`].
pub fn decode_secret_value(value: &[u8], version: Version) -> Result<Option<Sealed>, StorageError> {
    match value.split_first() {
        Some((&v2::VERSION, body)) => {
            let (found, sealed) = v2::split_secret_value(body)?;
            Ok((found == version).then(|| Sealed(sealed.to_vec())))
        }
        Some((0 | 1, _)) | None => {
            Err(StorageError::corrupt("a secret value", "its version is wrong"))
        }
        Some((&found, _)) => Err(StorageError::TooNew {
            what: "a secret value".to_owned(),
            found: found.into(),
            known: v2::VERSION.into(),
        }),
    }
}

/// Decodes a version 1 row of tables 17 and 18 that must be migrated; `None` if it is up to date.
///
/// # Errors
/// As [`decode_row`].
pub(crate) fn migrated_row(key: &[u8], value: &[u8]) -> Result<Option<Row>, StorageError> {
    if value.first() == Some(&v1::VERSION) { decode_row(key, value).map(Some) } else { Ok(None) }
}

/// The tables that [`migrated_row`] migrates, in order. The last one contains only old rows.
pub(crate) const MIGRATED_TABLES: [Table; 2] = [Table::Secret, Table::SecretValueV1];
