//! The keys and values of the journal's tables. Indexes are inverted, so that a scan begins with the newest entry.

use std::sync::Arc;

use conclave_domain::journal::{Delta, RowChange, Scope, Summary, Write};
use conclave_domain::model::effect::{Effect, RowKey};
use conclave_domain::types::id::ResourceId;
use conclave_domain::types::time::{LogIndex, Timestamp};
use serde::Deserialize;

use super::layout::{Table, put_key};
use super::parser::{Parser, put};
use super::{decode_row, put_row_value};
use crate::engine::Batch;
use crate::error::StorageError;
use crate::util::encoding::{Reader, len_u32, put_bytes};

const VERSION: u8 = 1;
/// A summary that is followed by its scope.
const SCOPED_SUMMARY_VERSION: u8 = 2;
/// A summary that is followed by its scope, and by the time at which its staged change was decided.
const STAGED_SUMMARY_VERSION: u8 = 3;
/// A delta whose changes are followed by its secrets.
const DELTA_WITH_SECRETS_VERSION: u8 = 2;
const WHAT: &str = "a row of the journal";

pub(crate) fn entry_key(table: Table, entry: LogIndex) -> Vec<u8> {
    [&[table as u8][..], &(!entry.0).to_be_bytes()].concat()
}

pub(crate) fn trash_key(entry: LogIndex, row: &RowKey) -> Vec<u8> {
    let mut key = entry_key(Table::Trash, entry);
    put_key(&mut key, row);
    key
}

/// The beginning of the keys of all versions of a secret if `end` is 0, and of all secrets below it if `end` is `/`.
pub(crate) fn trashed_secret_prefix(entry: LogIndex, id: &ResourceId, end: u8) -> Vec<u8> {
    [&entry_key(Table::Trash, entry)[..], &[Table::Secret as u8], id.to_text().as_bytes(), &[end]]
        .concat()
}

/// The entry in a key, and what follows it.
pub(crate) fn split_key(key: &[u8]) -> Result<(LogIndex, &[u8]), StorageError> {
    let mut key = Reader::new(key, WHAT);
    key.u8()?;
    Ok((LogIndex(!key.u64()?), key.into_rest()))
}

pub(crate) fn put_write(batch: &mut Batch, write: &Write) -> Result<(), StorageError> {
    let mut expire = |table: Table, through: &LogIndex| {
        batch.delete_range(&entry_key(table, *through)[..]..&table.bounds().1[..]);
    };
    match write {
        Write::ExpireDeltas(through) => {
            expire(Table::Summary, through);
            expire(Table::Delta, through);
        }
        Write::ExpireTrash(through) => expire(Table::Trash, through),
        Write::Summary(summary) => {
            let mut value = Vec::new();
            if let Some(decided_at) = summary.decided_at {
                value.push(STAGED_SUMMARY_VERSION);
                put(&mut value, &(summary, &summary.scope, decided_at))?;
            } else if summary.scope == Scope::default() {
                value.push(VERSION);
                put(&mut value, summary)?;
            } else {
                value.push(SCOPED_SUMMARY_VERSION);
                put(&mut value, &(summary, &summary.scope))?;
            }
            batch.put(&entry_key(Table::Summary, summary.index), &value);
        }
        Write::Delta(entry, delta) => {
            batch.put_with(
                |out| out.extend(entry_key(Table::Delta, *entry)),
                |out| put_delta(out, delta),
            )?;
        }
        Write::Trash(entry, Effect::Put(row)) => {
            batch.put_with(
                |out| out.extend(trash_key(*entry, &row.key())),
                |out| put_row_value(out, row),
            )?;
        }
        Write::Trash(entry, Effect::Delete(key)) => batch.delete(&trash_key(*entry, key)),
    }
    Ok(())
}

pub(crate) fn decode_summary(value: &[u8]) -> Result<Summary, StorageError> {
    let mut reader = Reader::new(value, WHAT);
    let (version, body) = (reader.version(STAGED_SUMMARY_VERSION)?, reader.into_rest());
    Ok(match version {
        VERSION => decode_body(Table::Summary, body)?,
        SCOPED_SUMMARY_VERSION => {
            let (summary, scope): (Summary, Scope) = decode_body(Table::Summary, body)?;
            Summary { scope, ..summary }
        }
        _ => {
            let (summary, scope, at): (Summary, Scope, Timestamp) =
                decode_body(Table::Summary, body)?;
            Summary { scope, decided_at: Some(at), ..summary }
        }
    })
}

// version | count (u32) | for each change: key, value before, value after (empty if absent) | attachments
// In version 2, the secrets precede the attachments. Each part is preceded by its length.
fn put_delta(out: &mut Vec<u8>, delta: &Delta) -> Result<(), StorageError> {
    let has_secrets = !delta.secrets.is_empty();
    out.push(if has_secrets { DELTA_WITH_SECRETS_VERSION } else { VERSION });
    out.extend_from_slice(&len_u32(delta.changes.len()).to_be_bytes());
    let mut part = Vec::new();
    for change in &delta.changes {
        put_key(&mut part, &change.key);
        put_bytes(out, part.drain(..).as_slice());
        for side in [&change.before, &change.after] {
            side.iter().try_for_each(|row| put_row_value(&mut part, row))?;
            put_bytes(out, part.drain(..).as_slice());
        }
    }
    if has_secrets {
        put(&mut part, &delta.secrets)?;
        put_bytes(out, part.drain(..).as_slice());
    }
    for attachment in &delta.attached {
        put(&mut part, attachment)?;
        put_bytes(out, part.drain(..).as_slice());
    }
    Ok(())
}

/// Decodes only the changes whose encoded key is wanted.
pub(crate) fn decode_delta(
    value: &[u8],
    is_wanted: impl Fn(&[u8]) -> bool,
) -> Result<Delta, StorageError> {
    let (mut reader, mut delta) = (Reader::new(value, WHAT), Delta::default());
    let version = reader.version(DELTA_WITH_SECRETS_VERSION)?;
    for _ in 0..reader.u32()? {
        let (key, before, after) = (reader.bytes()?, reader.bytes()?, reader.bytes()?);
        if is_wanted(key) {
            let side = |value: &[u8]| {
                (!value.is_empty()).then(|| decode_row(key, value).map(Arc::new)).transpose()
            };
            let (before, after) = (side(before)?, side(after)?);
            let row = before.as_ref().or(after.as_ref());
            let key = row.ok_or_else(|| StorageError::corrupt(WHAT, "a change is empty"))?.key();
            delta.changes.push(RowChange { key, before, after });
        }
    }
    if version == DELTA_WITH_SECRETS_VERSION {
        delta.secrets = decode_body(Table::Delta, reader.bytes()?)?;
    }
    while !reader.is_empty() {
        delta.attached.insert(decode_body(Table::Delta, reader.bytes()?)?);
    }
    Ok(delta)
}

fn decode_body<'a, T: Deserialize<'a>>(table: Table, bytes: &'a [u8]) -> Result<T, StorageError> {
    Parser { table }.body(bytes)
}
