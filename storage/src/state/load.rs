//! Loads the state database into memory, and migrates old rows before.

use std::collections::HashMap;
use std::mem::take;
use std::ops::ControlFlow;
use std::panic::resume_unwind;
use std::sync::mpsc::sync_channel;
use std::thread;

use conclave_domain::state::State;
use conclave_domain::state::builder::{InternedPermission, StateBuilder};

use super::digest::RunningDigest;
use crate::engine::{Batch, BatchWrite, Durability, Engine};
use crate::error::StorageError;
use crate::keys::{self, Table};
use crate::snapshot::applied_mark::AppliedMark;

/// Bytes per batch when old rows are migrated.
const MIGRATION_BATCH_BYTES: usize = 1 << 20;

/// Bytes of rows that go from the reading thread to the decoding one at a time.
const CHUNK_BYTES: usize = 256 << 10;
/// Most chunks between the two.
const CHUNKS_WAITING: usize = 16;

pub(super) type Loaded = (State, Option<AppliedMark>, RunningDigest);

fn tables_in_memory() -> impl Iterator<Item = Table> {
    Table::ROWS.into_iter().filter(|table| table.is_in_memory())
}

/// Runs `other` on a thread while `own` runs on this one.
fn in_parallel<T>(
    other: impl FnOnce() -> Result<(), StorageError> + Send,
    own: impl FnOnce() -> T,
) -> Result<T, StorageError> {
    thread::scope(|scope| {
        let (other, result) = (scope.spawn(other), own());
        other.join().unwrap_or_else(|panic| resume_unwind(panic)).map(|()| result)
    })
}

/// Migrates rows of an earlier version whose keys have changed. After a crash the next start continues:
/// as long as any old row is left, there is one in the last table.
fn migrate_rows(engine: &dyn Engine) -> Result<(), StorageError> {
    let [.., last] = keys::MIGRATED_TABLES;
    let (from, end) = last.bounds();
    let mut has_old = false;
    engine.scan(&from, &end, &mut |_, _| {
        has_old = true;
        Ok(ControlFlow::Break(()))
    })?;
    if !has_old {
        return Ok(());
    }
    for table in keys::MIGRATED_TABLES {
        let (from, end) = table.bounds();
        let mut from = from.to_vec();
        loop {
            let (mut batch, mut next) = (Batch::new(), None);
            engine.scan(&from, &end, &mut |key, value| {
                if batch.bytes() > MIGRATION_BATCH_BYTES {
                    next = Some(key.to_vec());
                    return Ok(ControlFlow::Break(()));
                }
                if let Some(row) = keys::migrated_row(key, value)? {
                    batch.delete(key);
                    keys::put_row(&mut batch, &row)?;
                }
                Ok(ControlFlow::Continue(()))
            })?;
            if !batch.is_empty() {
                engine.write(&batch, Durability::Buffered)?;
            }
            let Some(next) = next else { break };
            from = next;
        }
    }
    Ok(())
}

/// Migrates old rows and loads the state into memory, except for secret values and audit records.
pub(super) fn load_state(engine: &dyn Engine) -> Result<Loaded, StorageError> {
    migrate_rows(engine)?;
    let (sender, chunks) = sync_channel::<Batch>(CHUNKS_WAITING);
    let read = move || {
        let mut chunk = Batch::new();
        for (from, to) in tables_in_memory().map(Table::bounds) {
            engine.scan(&from, &to, &mut |key, value| {
                if !keys::is_secret_value_key(key) {
                    chunk.put(key, value);
                }
                // The receiver is gone if it has found a damaged row.
                let is_gone =
                    chunk.bytes() >= CHUNK_BYTES && sender.send(take(&mut chunk)).is_err();
                Ok(if is_gone { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
            })?;
        }
        drop(sender.send(chunk));
        Ok(())
    };
    let decode = move || {
        let mut builder = StateBuilder::default();
        for chunk in chunks {
            add_rows(&mut builder, &chunk)?;
        }
        Ok::<_, StorageError>(builder.finish())
    };
    let state = in_parallel(read, decode)??;
    let Some(row) = engine.get(&[Table::Mark as u8])? else {
        return Ok((state, None, RunningDigest::resume(0, None)));
    };
    let (mark, digest) = AppliedMark::decode_with_digest(&row)?;
    let digest = RunningDigest::resume(mark.index, digest);
    Ok((state, Some(mark), digest))
}

/// Decodes consecutive rows. Most are permissions that differ from an earlier one only in their resource, and of
/// those only the resource is decoded.
fn add_rows(builder: &mut StateBuilder, chunk: &Batch) -> Result<(), StorageError> {
    let rows = chunk.iter().filter_map(|write| {
        let BatchWrite::Put(key, value) = write else { return None };
        Some((key, value, keys::split_permission(key).unzip()))
    });
    let rows: Vec<_> = rows.collect();
    let mut interned = HashMap::<(&[u8], &[u8]), InternedPermission>::new();
    let mut known = Vec::new();
    for run in rows.chunk_by(|(.., (one, _)), (.., (next, _))| one == next) {
        for (key, value, (_, rest)) in run {
            let bytes = rest.map(|rest| (rest, *value));
            if let Some(permission) = bytes.and_then(|bytes| interned.get(&bytes)) {
                known.push(permission.clone());
            } else {
                interned.extend(bytes.zip(builder.add(&keys::decode_row(key, value)?)));
            }
        }
        if let [(.., (Some(resource), _)), ..] = run
            && !known.is_empty()
        {
            builder.permit(&keys::decode_permitted_resource(resource)?, known.drain(..));
        }
    }
    Ok(())
}
