//! Reads a snapshot of the database together with the writes that it does not have yet.

use std::ops::{Bound, ControlFlow, Range};
use std::sync::Arc;

use immutable_chunkmap::map::MapS;

use super::sorted::{Change, SortedBatch};
use crate::engine::{Batch, BatchWrite, EngineSnapshot, RowVisitor};
use crate::error::StorageError;

/// Three layers, of which each overrides the one before it. A clone is cheap, and does not see later writes.
#[derive(Clone)]
pub(super) struct Overlay {
    base: Arc<dyn EngineSnapshot>,
    large: Arc<SortedBatch>,
    recent: MapS<Arc<[u8]>, Option<Arc<[u8]>>>,
    /// The ranges that recent writes have deleted from the first two layers.
    deleted: Arc<Vec<Range<Vec<u8>>>>,
}

impl Overlay {
    pub(super) fn new(base: Arc<dyn EngineSnapshot>, large: Arc<SortedBatch>) -> Self {
        Self { base, large, recent: MapS::new(), deleted: Arc::default() }
    }

    pub(super) fn write(&mut self, batch: &Batch) {
        for write in batch.iter() {
            match write {
                BatchWrite::Put(key, value) => {
                    self.recent.insert_cow(key.into(), Some(value.into()));
                }
                BatchWrite::Delete(key) => {
                    self.recent.insert_cow(key.into(), None);
                }
                BatchWrite::DeleteRange(from, to) => {
                    let keys: Vec<Arc<[u8]>> =
                        self.recent_in(from, to).map(|(key, _)| key.into()).collect();
                    for key in keys {
                        self.recent.remove_cow(&key);
                    }
                    Arc::make_mut(&mut self.deleted).push(from.to_vec()..to.to_vec());
                }
            }
        }
    }

    fn recent_in<'a>(&'a self, from: &'a [u8], to: &'a [u8]) -> impl Iterator<Item = Change<'a>> {
        let rows = self.recent.range::<[u8], _>((Bound::Included(from), Bound::Unbounded));
        rows.map(|(key, value)| (&**key, value.as_deref())).take_while(move |(key, _)| *key < to)
    }

    fn is_deleted(&self, key: &[u8]) -> bool {
        self.deleted.iter().any(|range| (&range.start[..]..&range.end[..]).contains(&key))
    }
}

impl EngineSnapshot for Overlay {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        if let Some(value) = self.recent.get(key) {
            return Ok(value.as_deref().map(<[u8]>::to_vec));
        }
        if self.is_deleted(key) {
            return Ok(None);
        }
        match self.large.changes_from(key).next().filter(|(found, _)| *found == key) {
            Some((_, value)) => Ok(value.map(<[u8]>::to_vec)),
            None => self.base.get(key),
        }
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut RowVisitor<'_>) -> Result<(), StorageError> {
        let older = |visit: &mut RowVisitor<'_>| {
            let large = self.large.changes_from(from).take_while(|(key, _)| *key < to);
            merge(large, |visit| self.base.scan(from, to, visit), &mut |key, value| {
                if self.is_deleted(key) { Ok(ControlFlow::Continue(())) } else { visit(key, value) }
            })
        };
        merge(self.recent_in(from, to), older, visit)
    }
}

/// Visits the rows of a scan as they are after some sorted changes.
fn merge<'a>(
    changes: impl Iterator<Item = Change<'a>>,
    scan: impl FnOnce(&mut RowVisitor<'_>) -> Result<(), StorageError>,
    visit: &mut RowVisitor<'_>,
) -> Result<(), StorageError> {
    let (mut changes, mut flow) = (changes.peekable(), ControlFlow::Continue(()));
    scan(&mut |key, value| {
        while flow.is_continue()
            && let Some((earlier, value)) = changes.next_if(|(changed, _)| *changed < key)
        {
            flow = value.map_or(Ok(flow), |value| visit(earlier, value))?;
        }
        if flow.is_continue() {
            let change = changes.next_if(|(changed, _)| *changed == key);
            let value = change.map_or(Some(value), |(_, value)| value);
            flow = value.map_or(Ok(flow), |value| visit(key, value))?;
        }
        Ok(flow)
    })?;
    while flow.is_continue()
        && let Some((key, value)) = changes.next()
    {
        flow = value.map_or(Ok(flow), |value| visit(key, value))?;
    }
    Ok(())
}
