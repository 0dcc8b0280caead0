//! Reads an object one range at a time.

use std::io::{self, ErrorKind, Read};
use std::sync::Arc;

use bytes::{Buf, Bytes};
use http::header::{CONTENT_RANGE, RANGE};
use http::{Method, StatusCode};

use super::bucket::{Bucket, PART_BYTES};

pub(super) struct Download {
    bucket: Arc<Bucket>,
    key: String,
    unread: Bytes,
    /// Where the next range starts, if there is one.
    next: Option<u64>,
}

impl Download {
    /// Fetches the first range, so that a missing object is reported here.
    pub(super) fn start(bucket: Arc<Bucket>, key: String) -> io::Result<Self> {
        let mut download = Self { bucket, key, unread: Bytes::new(), next: None };
        match download.fetch(0) {
            // An empty object has no first byte.
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(download),
            result => result.map(|()| download),
        }
    }

    fn fetch(&mut self, start: u64) -> io::Result<()> {
        // Frees the previous range before the next one arrives.
        self.unread = Bytes::new();
        let mut request = self.bucket.request(Method::GET, &self.key, &[]);
        let range = format!("bytes={start}-{}", start + PART_BYTES as u64 - 1);
        request.headers.insert(RANGE, range.try_into().map_err(io::Error::other)?);
        let (head, body) = self.bucket.send(request)?.into_parts();
        let end = start + body.len() as u64;
        let total = if start == 0 && head.status == StatusCode::OK {
            Some(end)
        } else {
            let range = head.headers.get(CONTENT_RANGE).and_then(|range| range.to_str().ok());
            range.filter(|_| end > start).and_then(|range| {
                range.strip_prefix(&format!("bytes {start}-{}/", end - 1))?.parse().ok()
            })
        };
        let total = total.ok_or_else(|| {
            io::Error::other("the S3 response does not contain the requested range")
        })?;
        (self.unread, self.next) = (body, (end < total).then_some(end));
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
