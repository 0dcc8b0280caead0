//! Reads an object one range at a time, so that a broken connection repeats only one range.

use std::io::{self, ErrorKind, Read};
use std::ops::Range;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore};
use tokio::runtime::Handle;

use crate::cloud::error::describe;
use crate::cloud::transport::PART_BYTES;

pub(super) struct Download {
    objects: Arc<dyn ObjectStore>,
    path: Path,
    runtime: Handle,
    unread: Bytes,
    /// Where the next range starts, if there is one.
    next: Option<u64>,
}

impl Download {
    /// Fetches the first range, so that a missing object is reported here.
    pub(super) fn start(
        objects: Arc<dyn ObjectStore>,
        path: Path,
        runtime: Handle,
    ) -> io::Result<Self> {
        let mut download = Self { objects, path, runtime, unread: Bytes::new(), next: None };
        match download.fetch(0) {
            // An empty object has no first byte.
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(download),
            result => result.map(|()| download),
        }
    }

    fn fetch(&mut self, start: u64) -> io::Result<()> {
        // Frees the previous range before the next one arrives.
        self.unread = Bytes::new();
        let request = get_range(&*self.objects, &self.path, start..start + PART_BYTES as u64);
        let (bytes, size) = self.runtime.block_on(request).map_err(|error| describe(&error))?;
        let end = start + bytes.len() as u64;
        (self.unread, self.next) = (bytes, (end < size).then_some(end));
        Ok(())
    }
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if let Some(start) = self.next.filter(|_| self.unread.is_empty()) {
            self.fetch(start)?;
        }
        (&mut self.unread).reader().read(buffer)
    }
}

/// Returns the bytes, and the size of the whole object.
pub(super) async fn get_range(
    objects: &dyn ObjectStore,
    path: &Path,
    range: Range<u64>,
) -> object_store::Result<(Bytes, u64)> {
    let found = objects.get_opts(path, GetOptions::default().with_range(Some(range))).await?;
    let size = found.meta.size;
    Ok((found.bytes().await?, size))
}
