//! Loads the state database into memory, and migrates old rows before.

mod decode;
mod scan;
#[cfg(test)]
mod tests;

use std::ops::ControlFlow;
use std::thread;

use conclave_domain::state::State;
use conclave_domain::state::builder::StateBuilder;

use self::decode::add_rows;
use self::scan::{Chunk, scan_ahead};
use super::digest::RunningDigest;
use crate::engine::{Batch, Durability, Engine};
use crate::error::StorageError;
use crate::keys::{self, Table};
use crate::snapshot::applied_mark::AppliedMark;

/// Bytes per batch when old rows are migrated.
const MIGRATION_BATCH_BYTES: usize = 1 << 20;

/// The large tables that are sorted by resource. They are read beside the table of resources, so that the rows of a
/// resource arrive while it is still in the processor's cache.
const BESIDE_RESOURCES: [Table; 2] = [Table::Permission, Table::Secret];

pub(super) type Loaded = (State, Option<AppliedMark>, RunningDigest);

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
    let state = build_state(engine)?;
    let Some(row) = engine.get(&[Table::Mark as u8])? else {
        return Ok((state, None, RunningDigest::resume(0, None)));
    };
    let (mark, digest) = AppliedMark::decode_with_digest(&row)?;
    let digest = RunningDigest::resume(mark.index, digest);
    Ok((state, Some(mark), digest))
}

/// Reads all tables into a state. Each chunk of resources is followed by the chunks of permissions and secrets that end
/// no later, so the order of the rows does not depend on the speed of the threads.
fn build_state(engine: &dyn Engine) -> Result<State, StorageError> {
    thread::scope(|scope| {
        let mut beside =
            BESIDE_RESOURCES.map(|table| scan_ahead(scope, engine, [table]).peekable());
        let others = (Table::ROWS.into_iter())
            .filter(|table| table.is_in_memory() && !BESIDE_RESOURCES.contains(table));
        let mut builder = StateBuilder::default();
        for chunk in scan_ahead(scope, engine, others) {
            let chunk = chunk?;
            add_rows(&mut builder, &chunk)?;
            if chunk.table != Table::Resource {
                continue;
            }
            let is_later = |next: &Chunk| next.last_resource() > chunk.last_resource();
            for chunks in &mut beside {
                while let Some(next) = chunks.next_if(|next| !next.as_ref().is_ok_and(is_later)) {
                    add_rows(&mut builder, &next?)?;
                }
            }
        }
        for chunk in beside.into_iter().flatten() {
            add_rows(&mut builder, &chunk?)?;
        }
        Ok(builder.finish())
    })
}
