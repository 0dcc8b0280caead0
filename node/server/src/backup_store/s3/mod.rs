//! A backup store in a bucket of Amazon S3 or a compatible service.

mod bucket;
mod credentials;
mod download;
mod upload;
mod xml;

use std::io::{self, Read};
use std::sync::Arc;

use conclave_domain::time::Timestamp;
use http::Method;

use super::name::{BackupName, DATA};
use super::store::Store;
use crate::config::S3Config;
use bucket::Bucket;
use download::Download;

/// Ends a listing whose pages never do.
const PAGES_MAX: usize = 1000;

/// The objects directly below a prefix.
pub(super) struct S3Store {
    bucket: Arc<Bucket>,
    prefix: String,
}

impl S3Store {
    /// Reads the credentials and the CA certificates. Sends no request.
    pub(super) fn new(config: &S3Config) -> io::Result<Self> {
        Ok(Self { bucket: Arc::new(Bucket::new(config)?), prefix: config.prefix.clone() })
    }

    fn key(&self, name: &str) -> String {
        [&self.prefix, name].concat()
    }
}

impl Store for S3Store {
    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        let mut token: Option<String> = None;
        for _ in 0..PAGES_MAX {
            let mut query = vec![("list-type", "2"), ("delimiter", "/"), ("prefix", &self.prefix)];
            query.extend(token.as_deref().map(|token| ("continuation-token", token)));
            let page = self.bucket.document(self.bucket.request(Method::GET, "", &query))?;
            for object in xml::elements(&page, "Contents") {
                let key = xml::text(object, "Key")?;
                let name = key.strip_prefix(&self.prefix).filter(|name| !name.is_empty());
                names.extend(name.map(str::to_owned));
            }
            if xml::text(&page, "IsTruncated")? != "true" {
                return Ok(names);
            }
            token = Some(xml::text(&page, "NextContinuationToken")?);
        }
        Err(io::Error::other("too many objects to list; use a separate prefix for backups"))
    }

    fn put(&self, name: &str, length: u64, content: &mut dyn Read) -> io::Result<()> {
        upload::put(&self.bucket, &self.key(name), length, content)
    }

    fn get(&self, name: &str) -> io::Result<Box<dyn Read + Send>> {
        Ok(Box::new(Download::start(Arc::clone(&self.bucket), self.key(name))?))
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        self.bucket.delete(&self.key(name), &[])
    }

    fn discard_unfinished(&self, prefix: &str, before: Timestamp) -> io::Result<()> {
        let prefix = self.key(prefix);
        // One page is enough: the oldest names come first, and the next backup continues.
        let request = self.bucket.request(Method::GET, "", &[("uploads", ""), ("prefix", &prefix)]);
        for upload in xml::elements(&self.bucket.document(request)?, "Upload") {
            let key = xml::text(upload, "Key")?;
            // The time comes from the name, because not all services list when an upload began.
            let name = key.strip_prefix(&self.prefix).and_then(|it| BackupName::parse(it, DATA));
            if name.is_some_and(|name| name.at < before) && key.starts_with(&prefix) {
                self.bucket.delete(&key, &[("uploadId", &xml::text(upload, "UploadId")?)])?;
            }
        }
        Ok(())
    }
}
