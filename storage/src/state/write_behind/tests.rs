//! Tests that readers see every write while a large batch is written behind.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::mpsc::{Receiver, channel};

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::disk::Disk;
use crate::disk::sim::SimDisk;
use crate::engine::{BatchWrite, Profile};

type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

fn engine() -> Arc<dyn Engine> {
    let (disk, folder) = (SimDisk::new(0), Path::new("/state"));
    disk.create_dir(folder).unwrap();
    disk.open_engine(folder, Profile::State).unwrap()
}

/// Kind 0 puts, 1 deletes a key, and 2 deletes a range.
fn batch(writes: &[(u8, u8, u8)]) -> Batch {
    let mut batch = Batch::new();
    for &(kind, key, other) in writes {
        match kind {
            0 => batch.put(&[key], &[other]),
            1 => batch.delete(&[key]),
            _ => batch.delete_range(&[key][..]..&[key + other % 6 + 1][..]),
        }
    }
    batch
}

fn apply(rows: &mut Rows, batch: &Batch) {
    for write in batch.iter() {
        match write {
            BatchWrite::Put(key, value) => drop(rows.insert(key.to_vec(), value.to_vec())),
            BatchWrite::Delete(key) => drop(rows.remove(key)),
            BatchWrite::DeleteRange(from, to) => {
                rows.retain(|key, _| !(from..to).contains(&&key[..]));
            }
        }
    }
}

fn scan(rows: &dyn EngineSnapshot, from: u8, to: u8, limit: usize) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut found = Vec::new();
    rows.scan(&[from], &[to], &mut |key, value| {
        found.push((key.to_vec(), value.to_vec()));
        Ok(if found.len() == limit { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    })
    .unwrap();
    found
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn overlay_reads_like_a_database_that_has_every_write(
        base in vec((0..1_u8, 0..30_u8, any::<u8>()), 0..30),
        large in vec((0..2_u8, 0..30_u8, any::<u8>()), 0..30),
        recent in vec((0..3_u8, 0..30_u8, any::<u8>()), 0..12),
        (from, length, limit) in (0..30_u8, 0..30_u8, 1..20_usize),
    ) {
        let (engine, mut model) = (engine(), Rows::new());
        engine.write(&batch(&base), Durability::Buffered).unwrap();
        apply(&mut model, &batch(&base));
        apply(&mut model, &batch(&large));
        let sorted = Arc::new(SortedBatch::new(batch(&large)));
        let mut overlay = Overlay::new(engine.snapshot().into(), sorted);
        let mut versions = vec![(overlay.clone(), model.clone())];
        for write in recent {
            overlay.write(&batch(&[write]));
            apply(&mut model, &batch(&[write]));
            versions.push((overlay.clone(), model.clone()));
        }
        for (overlay, model) in versions {
            for key in 0..30 {
                prop_assert_eq!(overlay.get(&[key]).unwrap(), model.get(&vec![key]).cloned());
            }
            let expected = model.range(vec![from]..vec![from + length]).take(limit);
            let expected: Vec<_> = expected.map(|(key, value)| (key.clone(), value.clone())).collect();
            prop_assert_eq!(scan(&overlay, from, from + length, limit), expected);
        }
    }
}

/// Each write waits to be told whether it succeeds.
struct Gated(Arc<dyn Engine>, Mutex<Receiver<bool>>);

impl Engine for Gated {
    fn write(&self, batch: &Batch, durability: Durability) -> Result<(), StorageError> {
        if self.1.lock().unwrap().recv().unwrap_or(true) {
            self.0.write(batch, durability)
        } else {
            Err(StorageError::Stopped { path: PathBuf::new() })
        }
    }
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        self.0.get(key)
    }
    fn snapshot(self: Arc<Self>) -> Box<dyn EngineSnapshot> {
        Arc::clone(&self.0).snapshot()
    }
    fn scan(&self, from: &[u8], to: &[u8], visit: &mut RowVisitor<'_>) -> Result<(), StorageError> {
        self.0.scan(from, to, visit)
    }
    fn sync(&self) -> Result<(), StorageError> {
        self.0.sync()
    }
    fn checkpoint(&self, folder: &Path) -> Result<(), StorageError> {
        self.0.checkpoint(folder)
    }
    fn rewrite(&self, keys: Range<&[u8]>) -> Result<Vec<PathBuf>, StorageError> {
        self.0.rewrite(keys)
    }
    fn is_backlogged(&self) -> bool {
        false
    }
    fn counters(&self) -> EngineCounters {
        self.0.counters()
    }
}

#[test]
fn later_writes_are_readable_at_once_and_reach_the_database_only_after_the_large_one() {
    for succeeds in [true, false] {
        let (database, (open, gate)) = (engine(), channel());
        let gated = Arc::new(Gated(Arc::clone(&database), Mutex::new(gate)));
        let engine = WriteBehind::new(gated, Path::new("/state"));
        let large = SortedBatch::new(batch(&[(0, 1, 1); INLINE_WRITES_MAX]));
        engine.write_large(large, &batch(&[(0, 2, 2), (0, 3, 3)]), ()).unwrap();
        engine.write(&batch(&[(0, 2, 9)]), Durability::Buffered).unwrap();
        let values = |engine: &dyn Engine| [1, 2, 3].map(|key| engine.get(&[key]).unwrap());
        let (all, none) = ([1, 9, 3].map(|value| Some(vec![value])), [None, None, None]);
        assert_eq!((values(&engine), values(&*database)), (all.clone(), none.clone()));

        open.send(succeeds).unwrap();
        drop(open);
        assert_eq!(engine.sync().is_ok(), succeeds);
        assert_eq!(engine.write(&batch(&[(0, 4, 4)]), Durability::Buffered).is_ok(), succeeds);
        assert_eq!(values(&engine), all);
        assert_eq!(values(&*database), if succeeds { all } else { none });
    }
}
