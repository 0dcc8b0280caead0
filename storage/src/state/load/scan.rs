//! Reads tables on another thread, ahead of the one that decodes their rows.

use std::mem::replace;
use std::ops::ControlFlow;
use std::sync::mpsc::{IntoIter, sync_channel};
use std::thread::Scope;

use crate::engine::{Batch, BatchWrite, Engine};
use crate::error::StorageError;
use crate::keys::{self, Table};

/// Bytes of rows that go from a reading thread to the decoding one at a time.
pub(super) const CHUNK_BYTES: usize = 256 << 10;
/// Most chunks between the two.
pub(super) const CHUNKS_WAITING: usize = 8;

/// Consecutive rows of one table; at least one.
pub(super) struct Chunk {
    pub(super) table: Table,
    rows: Batch,
}

impl Chunk {
    /// The keys and values.
    pub(super) fn rows(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        (0..self.rows.len()).filter_map(|position| self.row(position))
    }

    /// The resource of the last row, in a table that is sorted by resource.
    pub(super) fn last_resource(&self) -> Option<&[u8]> {
        let (key, _) = self.row(self.rows.len().checked_sub(1)?)?;
        Some(keys::split_resource(key).0)
    }

    fn row(&self, position: usize) -> Option<(&[u8], &[u8])> {
        let BatchWrite::Put(key, value) = self.rows.get(position) else { return None };
        Some((key, value))
    }
}

/// The rows of the tables, without the values of secrets. An error ends them. Once the result is dropped, the thread
/// reads at most one more chunk of each table.
pub(super) fn scan_ahead<'scope>(
    scope: &'scope Scope<'scope, '_>,
    engine: &'scope dyn Engine,
    tables: impl IntoIterator<Item = Table> + Send + 'scope,
) -> IntoIter<Result<Chunk, StorageError>> {
    let (sender, chunks) = sync_channel(CHUNKS_WAITING);
    scope.spawn(move || {
        let send = |chunk| sender.send(Ok(chunk)).is_ok();
        if let Err(error) = tables.into_iter().try_for_each(|table| scan(engine, table, send)) {
            drop(sender.send(Err(error)));
        }
    });
    chunks.into_iter()
}

/// `send` returns whether more chunks are wanted.
fn scan(
    engine: &dyn Engine,
    table: Table,
    send: impl Fn(Chunk) -> bool,
) -> Result<(), StorageError> {
    let ((from, to), mut rows) = (table.bounds(), Batch::new());
    engine.scan(&from, &to, &mut |key, value| {
        if !keys::is_secret_value_key(key) {
            rows.put(key, value);
        }
        if rows.bytes() < CHUNK_BYTES {
            return Ok(ControlFlow::Continue(()));
        }
        let mut next = Batch::new();
        next.reserve(2 * rows.len(), 2 * CHUNK_BYTES);
        let is_wanted = send(Chunk { table, rows: replace(&mut rows, next) });
        Ok(if is_wanted { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    })?;
    if !rows.is_empty() {
        send(Chunk { table, rows });
    }
    Ok(())
}
