//! A batch in which keys can be looked up.

use crate::engine::{Batch, BatchWrite};

/// A key with its value, or with `None` if it is deleted.
pub(super) type Change<'a> = (&'a [u8], Option<&'a [u8]>);

/// The room that is kept for the rest of an entry, so that appending it does not move the batch.
const SPARE_WRITES: usize = 16 << 10;
const SPARE_BYTES: usize = 16 << 20;

/// A batch without range deletions, and an index of its keys.
pub(crate) struct SortedBatch {
    pub(super) batch: Batch,
    /// The position of the last write of each key, sorted by key.
    order: Vec<usize>,
}

impl SortedBatch {
    pub(crate) fn new(mut batch: Batch) -> Self {
        debug_assert!(batch.iter().all(|write| !matches!(write, BatchWrite::DeleteRange(..))));
        let key = |position: &usize| change(&batch, *position).0;
        let mut order: Vec<usize> = (0..batch.len()).collect();
        order.sort_by_key(key);
        order.dedup_by(|later, kept| {
            let is_same = key(later) == key(kept);
            if is_same {
                *kept = *later;
            }
            is_same
        });
        batch.reserve(SPARE_WRITES.min(batch.len()), SPARE_BYTES.min(batch.bytes()));
        Self { batch, order }
    }

    /// Edits the writes whose keys begin with a prefix. The keys must keep their order, and be written only once.
    pub(crate) fn edit(&mut self, prefix: &[u8], mut edit: impl FnMut(&mut [u8], &mut [u8])) {
        for position in &self.order[self.first_from(prefix)..] {
            let (key, value) = self.batch.get_mut(*position);
            if !key.starts_with(prefix) {
                break;
            }
            edit(key, value);
        }
    }

    /// The batch, and the position of the last write of each key.
    pub(crate) fn last_writes(&self) -> (&Batch, impl Iterator<Item = usize>) {
        (&self.batch, self.order.iter().copied())
    }

    pub(crate) fn to_batch(&self) -> Batch {
        self.batch.clone()
    }

    /// The changes from a key on, in order.
    pub(super) fn changes_from(&self, from: &[u8]) -> impl Iterator<Item = Change<'_>> + use<'_> {
        self.order[self.first_from(from)..].iter().map(|position| change(&self.batch, *position))
    }

    fn first_from(&self, key: &[u8]) -> usize {
        self.order.partition_point(|position| change(&self.batch, *position).0 < key)
    }
}

fn change(batch: &Batch, position: usize) -> Change<'_> {
    match batch.get(position) {
        BatchWrite::Put(key, value) => (key, Some(value)),
        BatchWrite::Delete(key) | BatchWrite::DeleteRange(key, _) => (key, None),
    }
}
