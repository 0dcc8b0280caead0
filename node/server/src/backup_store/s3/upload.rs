//! Writes an object, in parts if it is large.

use std::io::{self, Read};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::Method;
use http::header::ETAG;
use md5::{Digest, Md5};

use super::bucket::{Bucket, PART_BYTES};
use super::xml;

pub(super) fn put(
    bucket: &Bucket,
    key: &str,
    length: u64,
    content: &mut dyn Read,
) -> io::Result<()> {
    if length <= PART_BYTES as u64 {
        return put_bytes(bucket, key, &[], read_part(content, length)?).map(drop);
    }
    let created = bucket.document(bucket.request(Method::POST, key, &[("uploads", "")]))?;
    let id = xml::text(&created, "UploadId")?;
    put_parts(bucket, key, &id, length, content).inspect_err(|_| {
        // If this fails too, a later backup discards the upload.
        bucket.delete(key, &[("uploadId", &id)]).ok();
    })
}

fn put_parts(
    bucket: &Bucket,
    key: &str,
    id: &str,
    length: u64,
    content: &mut dyn Read,
) -> io::Result<()> {
    let mut parts = Vec::new();
    for start in (0..length).step_by(PART_BYTES) {
        let number = (parts.len() + 1).to_string();
        let query = [("partNumber", number.as_str()), ("uploadId", id)];
        let tag = put_bytes(bucket, key, &query, read_part(content, length - start)?)?;
        let tag = xml::escape(&tag);
        parts.push(format!("<Part><PartNumber>{number}</PartNumber><ETag>{tag}</ETag></Part>"));
    }
    let mut request = bucket.request(Method::POST, key, &[("uploadId", id)]);
    request.body =
        format!("<CompleteMultipartUpload>{}</CompleteMultipartUpload>", parts.concat()).into();
    bucket.send(request).map(drop)
}

fn read_part(content: &mut dyn Read, remaining: u64) -> io::Result<Vec<u8>> {
    let mut part = vec![0; usize::try_from(remaining).unwrap_or(usize::MAX).min(PART_BYTES)];
    content.read_exact(&mut part)?;
    Ok(part)
}

/// Returns the entity tag.
fn put_bytes(
    bucket: &Bucket,
    key: &str,
    query: &[(&str, &str)],
    bytes: Vec<u8>,
) -> io::Result<String> {
    let mut request = bucket.request(Method::PUT, key, query);
    // Buckets with Object Lock require a checksum, and all services accept this one.
    let checksum = STANDARD.encode(Md5::digest(&bytes));
    request.headers.insert("content-md5", checksum.try_into().map_err(io::Error::other)?);
    request.body = bytes.into();
    let response = bucket.send(request)?;
    let tag = response.headers().get(ETAG).and_then(|tag| tag.to_str().ok());
    tag.map(str::to_owned).ok_or_else(|| io::Error::other("the S3 response has no ETag header"))
}
