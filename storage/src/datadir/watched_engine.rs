//! A database that reports its damage to the [`DamageAlarm`], whatever the caller does with the error.

use std::ops::{ControlFlow, Range};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::damage::DamageAlarm;
use crate::engine::{Batch, Durability, Engine, EngineCounters, EngineSnapshot, RowVisitor};
use crate::error::StorageError;

pub(crate) fn watched(inner: Arc<dyn Engine>, alarm: &Arc<DamageAlarm>) -> Arc<dyn Engine> {
    Arc::new(Watched { inner, alarm: Arc::clone(alarm) })
}

struct Watched<T> {
    inner: T,
    alarm: Arc<DamageAlarm>,
}

impl<T> Watched<T> {
    /// The visitor's errors bypass the alarm, because it sees only rows that have passed their checksum.
    fn watch_scan(
        &self,
        visit: &mut RowVisitor<'_>,
        scan: impl FnOnce(&mut RowVisitor<'_>) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let mut visited = Ok(());
        self.alarm.watch(scan(&mut |key, value| {
            Ok(visit(key, value).unwrap_or_else(|error| {
                visited = Err(error);
                ControlFlow::Break(())
            }))
        }))?;
        visited
    }
}

impl EngineSnapshot for Watched<Box<dyn EngineSnapshot>> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        self.alarm.watch(self.inner.get(key))
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut RowVisitor<'_>) -> Result<(), StorageError> {
        self.watch_scan(visit, |visit| self.inner.scan(from, to, visit))
    }
}

impl Engine for Watched<Arc<dyn Engine>> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        self.alarm.watch(self.inner.get(key))
    }

    fn snapshot(self: Arc<Self>) -> Box<dyn EngineSnapshot> {
        let inner = Arc::clone(&self.inner).snapshot();
        Box::new(Watched { inner, alarm: Arc::clone(&self.alarm) })
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut RowVisitor<'_>) -> Result<(), StorageError> {
        self.watch_scan(visit, |visit| self.inner.scan(from, to, visit))
    }

    /// The damage may be in rows that nobody needs, so the caller decides about the alarm.
    fn scan_stored(&self, from: &[u8], visit: &mut RowVisitor<'_>) -> Result<(), StorageError> {
        self.inner.scan_stored(from, visit)
    }

    fn write(&self, batch: &Batch, durability: Durability) -> Result<(), StorageError> {
        self.alarm.watch(self.inner.write(batch, durability))
    }

    fn sync(&self) -> Result<(), StorageError> {
        self.alarm.watch(self.inner.sync())
    }

    fn checkpoint(&self, folder: &Path) -> Result<(), StorageError> {
        self.alarm.watch(self.inner.checkpoint(folder))
    }

    fn rewrite(&self, keys: Range<&[u8]>) -> Result<Vec<PathBuf>, StorageError> {
        self.alarm.watch(self.inner.rewrite(keys))
    }

    fn ensure_files_exist(&self) -> Result<(), StorageError> {
        self.alarm.watch(self.inner.ensure_files_exist())
    }

    fn is_backlogged(&self) -> bool {
        self.inner.is_backlogged()
    }

    fn counters(&self) -> EngineCounters {
        self.inner.counters()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Disk, RealDisk};
    use crate::engine::Profile;

    #[test]
    fn undecodable_row_raises_no_alarm_but_a_deleted_database_does() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("log");
        let alarm = Arc::new(DamageAlarm::new(Arc::new(RealDisk), root.path()));
        let engine = watched(RealDisk.open_engine(&folder, Profile::Log).unwrap(), &alarm);
        let mut batch = Batch::new();
        batch.put(b"key", b"value");
        engine.write(&batch, Durability::Synced).unwrap();

        let scanned =
            engine.scan(b"a", b"z", &mut |_, _| Err(StorageError::corrupt("a row", "invalid")));
        assert!(matches!(scanned, Err(StorageError::Corrupt { .. })));
        assert!(alarm.saved_finding().unwrap().is_none());

        std::fs::remove_dir_all(folder).unwrap();
        assert!(engine.write(&batch, Durability::Synced).is_err());
        assert!(alarm.saved_finding().unwrap().is_some());
    }
}
