//! The file format of a recorded log, and the digests in it.
//!
//! A file is one zstd frame. Each entry in it has a byte for its kind, three digests, the length of its payload as
//! four big-endian bytes, and the payload.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use conclave_domain::types::digest::sha256;
use conclave_storage::EntryKind;
use conclave_storage::keys::Table;

use crate::replica::Write;

/// The start of a SHA-256 digest. It only has to detect accidents.
pub(super) type Digest = [u8; 4];

pub(super) const DIGEST_NAMES: [&str; 3] = ["reply", "events", "written rows"];

pub(super) struct Entry {
    pub(super) kind: EntryKind,
    /// In the order of [`DIGEST_NAMES`].
    pub(super) digests: [Digest; 3],
}

/// Has a directory of logs for each release.
pub(super) fn directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/recorded")
}

pub(super) fn digest(bytes: &[u8]) -> Digest {
    *sha256(bytes).first_chunk().unwrap()
}

pub(super) fn digests(reply: &[u8], writes: &[Write]) -> [Digest; 3] {
    let (mut events, mut rows) = (Vec::new(), Vec::new());
    for (key, value) in writes {
        let out = if key[0] == Table::History as u8 { &mut events } else { &mut rows };
        out.push(u8::from(value.is_some()));
        put_with_length(out, key);
        put_with_length(out, value.as_deref().unwrap_or_default());
    }
    [reply, &events, &rows].map(digest)
}

fn put_with_length(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend(u32::try_from(bytes.len()).unwrap().to_be_bytes());
    out.extend(bytes);
}

pub(super) fn encode(entries: &[Entry]) -> Vec<u8> {
    let mut out = Vec::new();
    for Entry { kind, digests } in entries {
        let (tag, payload) = match kind {
            EntryKind::Blank => (b'b', &[][..]),
            EntryKind::Command(bytes) => (b'c', &bytes[..]),
            EntryKind::Membership(bytes) => (b'm', &bytes[..]),
        };
        out.push(tag);
        out.extend(digests.as_flattened());
        put_with_length(&mut out, payload);
    }
    zstd::bulk::compress(&out, 12).unwrap()
}

pub(super) fn decode(file: &[u8]) -> Vec<Entry> {
    let (mut rest, mut entries) = (Bytes::from(zstd::decode_all(file).unwrap()), Vec::new());
    while !rest.is_empty() {
        let tag = rest.split_to(1)[0];
        let [digests @ .., length]: [[u8; 4]; 4] =
            std::array::from_fn(|_| *rest.split_to(4).first_chunk().unwrap());
        let payload = rest.split_to(u32::from_be_bytes(length) as usize);
        let kind = match tag {
            b'b' => EntryKind::Blank,
            b'c' => EntryKind::Command(payload),
            b'm' => EntryKind::Membership(payload),
            _ => panic!("unknown kind of entry: {tag}"),
        };
        entries.push(Entry { kind, digests });
    }
    entries
}
