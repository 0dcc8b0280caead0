//! A backup store in a bucket of S3 or Google Cloud Storage, or in a container of Azure Blob Storage.

mod azure_signer;
mod client;
mod download;
mod listings;
mod s3_signer;

use std::io::{self, ErrorKind, Read};
use std::sync::Arc;

use conclave_domain::types::time::Timestamp;
use object_store::path::Path;
use object_store::{MultipartUpload, ObjectStore, ObjectStoreExt, PutPayload};
use tokio::runtime::Handle;

use super::name::{BackupName, DATA};
use super::store::Store;
use crate::cloud::error::describe;
use crate::cloud::transport::PART_BYTES;
use crate::config::BucketConfig;
use download::{Download, get_range};
use listings::{Listings, Protocol};

/// The objects directly below a prefix.
pub(super) struct BucketStore {
    objects: Arc<dyn ObjectStore>,
    listings: Listings,
    prefix: String,
    runtime: Handle,
}

impl BucketStore {
    /// Reads the files with credentials and CA certificates. Sends no request.
    pub(super) fn new(config: &BucketConfig) -> io::Result<Self> {
        let (objects, listings) = client::build(config)?;
        let runtime = Handle::try_current().map_err(io::Error::other)?;
        Ok(Self { objects, listings, prefix: config.prefix.clone(), runtime })
    }

    /// Unlike `Path::from`, parsing escapes nothing.
    fn path(&self, name: &str) -> io::Result<Path> {
        Path::parse([&self.prefix, name].concat()).map_err(io::Error::other)
    }

    fn wait<T>(&self, request: impl Future<Output = object_store::Result<T>>) -> io::Result<T> {
        self.runtime.block_on(request).map_err(|error| describe(&error))
    }

    fn put_parts(
        &self,
        upload: &mut dyn MultipartUpload,
        path: &Path,
        length: u64,
        content: &mut dyn Read,
    ) -> io::Result<()> {
        for start in (0..length).step_by(PART_BYTES) {
            self.wait(upload.put_part(read_part(content, length - start)?))?;
        }
        self.wait(upload.complete()).map(drop).or_else(|error| {
            // If the response to a successful attempt was lost, the retry no longer finds the upload.
            let stored = self.wait(get_range(&*self.objects, path, 0..1));
            if stored.is_ok_and(|(_, size)| size == length) { Ok(()) } else { Err(error) }
        })
    }
}

impl Store for BucketStore {
    fn list(&self) -> io::Result<Vec<String>> {
        let keys = self.runtime.block_on(self.listings.keys(&self.prefix))?;
        Ok(keys
            .iter()
            .filter_map(|key| key.strip_prefix(&self.prefix).map(str::to_owned))
            .collect())
    }

    fn put(&self, name: &str, length: u64, content: &mut dyn Read) -> io::Result<()> {
        let path = self.path(name)?;
        if length <= PART_BYTES as u64 {
            return self.wait(self.objects.put(&path, read_part(content, length)?)).map(drop);
        }
        let mut upload = self.wait(self.objects.put_multipart(&path))?;
        let result = self.put_parts(&mut *upload, &path, length, content);
        if result.is_err() {
            // If this fails too, a later backup discards the upload.
            self.wait(upload.abort()).ok();
        }
        result
    }

    fn get(&self, name: &str) -> io::Result<Box<dyn Read + Send>> {
        let (objects, runtime) = (Arc::clone(&self.objects), self.runtime.clone());
        Ok(Box::new(Download::start(objects, self.path(name)?, runtime)?))
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        let path = self.path(name)?;
        ignore_missing(self.wait(self.objects.delete(&path)))
    }

    fn discard_unfinished(&self, prefix: &str, before: Timestamp) -> io::Result<()> {
        let Protocol::S3 { uploads } = &self.listings.protocol else { return Ok(()) };
        let prefix = [&self.prefix, prefix].concat();
        for (key, id) in self.runtime.block_on(self.listings.unfinished(&prefix))? {
            // The time comes from the name, because not all services list when an upload began.
            let name = key.strip_prefix(&self.prefix).and_then(|it| BackupName::parse(it, DATA));
            if let Some(name) = name.filter(|name| name.at < before && key.starts_with(&prefix)) {
                let path = self.path(&name.object(DATA))?;
                ignore_missing(self.wait(uploads.abort_multipart(&path, &id)))?;
            }
        }
        Ok(())
    }
}

fn read_part(content: &mut dyn Read, remaining: u64) -> io::Result<PutPayload> {
    let mut part = vec![0; usize::try_from(remaining).unwrap_or(usize::MAX).min(PART_BYTES)];
    content.read_exact(&mut part)?;
    Ok(part.into())
}

fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}
