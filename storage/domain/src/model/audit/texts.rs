//! Compressed texts of audit records, as they are stored in the log and state and sent between
//! nodes.
//!
//! ```text
//! format (1) | count (u32) | uncompressed length of the body (u32) | body
//! body: for each text its length (u32) and its bytes
//! ```
//! Integers are big-endian. In format 1 the body is not compressed, in format 2 it is an LZ4 block.
//! Receivers store and forward the bytes as they came and never compress again, so all nodes have
//! the same bytes, even if their compressors differ.

use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::types::codec::bytes;

/// Most bytes of text in one batch.
pub const BATCH_BYTES_MAX: usize = 1 << 20;
/// Most records in one batch. Readers of the state wait while a batch is hashed and written, a few
/// microseconds per record.
pub const BATCH_RECORDS_MAX: usize = 1024;

const FORMAT_PLAIN: u8 = 1;
const FORMAT_LZ4: u8 = 2;

/// Size of a length field, in bytes.
const LENGTH_BYTES: usize = 4;
/// Longest uncompressed body.
const UNCOMPRESSED_BYTES_MAX: usize = BATCH_BYTES_MAX + LENGTH_BYTES * BATCH_RECORDS_MAX;

/// Texts of consecutive records. Clones share their bytes.
#[derive(Clone)]
pub struct AuditTexts(Arc<Inner>);

struct Inner {
    encoded: Vec<u8>,
    text: String,
    /// Where in `text` each record's text ends.
    ends: Vec<usize>,
}

/// Why bytes cannot be decoded as audit texts.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot decode audit records: {0}")]
pub struct InvalidAuditTexts(&'static str);

impl Serialize for AuditTexts {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_bytes(self.as_bytes())
    }
}

impl<'de> Deserialize<'de> for AuditTexts {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Self::from_bytes(bytes::deserialize(from)?).map_err(de::Error::custom)
    }
}

impl AuditTexts {
    /// Encodes texts, compressed.
    pub fn compressed<T: AsRef<str>>(texts: &[T]) -> Self {
        Self::encode(texts, FORMAT_LZ4)
    }

    /// Encodes texts without compression, so that the bytes depend on the texts alone.
    pub fn uncompressed<T: AsRef<str>>(texts: &[T]) -> Self {
        Self::encode(texts, FORMAT_PLAIN)
    }

    fn encode<T: AsRef<str>>(texts: &[T], form: u8) -> Self {
        let length = texts.iter().map(|text| text.as_ref().len()).sum::<usize>();
        let mut raw = String::with_capacity(length);
        let mut ends = Vec::with_capacity(texts.len());
        let mut body = Vec::with_capacity(length + LENGTH_BYTES * texts.len());
        for text in texts.iter().map(AsRef::as_ref) {
            raw.push_str(text);
            ends.push(raw.len());
            body.extend_from_slice(&saturating_u32(text.len()).to_be_bytes());
            body.extend_from_slice(text.as_bytes());
        }
        let mut packed = vec![form];
        packed.extend_from_slice(&saturating_u32(texts.len()).to_be_bytes());
        packed.extend_from_slice(&saturating_u32(body.len()).to_be_bytes());
        if form == FORMAT_LZ4 {
            packed.extend_from_slice(&lz4_flex::block::compress(&body));
        } else {
            packed.extend_from_slice(&body);
        }
        Self(Arc::new(Inner { encoded: packed, text: raw, ends }))
    }

    /// Decodes texts.
    ///
    /// # Errors
    /// [`InvalidAuditTexts`], also for more than one batch may hold. The uncompressed size is checked
    /// before anything is decompressed.
    pub fn from_bytes(packed: Vec<u8>) -> Result<Self, InvalidAuditTexts> {
        let cut = InvalidAuditTexts("too short");
        let (form, rest) = packed.split_first().ok_or(cut.clone())?;
        let (count, rest) = rest.split_first_chunk::<LENGTH_BYTES>().ok_or(cut.clone())?;
        let (length, body) = rest.split_first_chunk::<LENGTH_BYTES>().ok_or(cut)?;
        let (count, length) = (u32::from_be_bytes(*count), u32::from_be_bytes(*length));
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        if count > BATCH_RECORDS_MAX || length > UNCOMPRESSED_BYTES_MAX {
            return Err(InvalidAuditTexts("more records or bytes than a batch may hold"));
        }
        let unpacked;
        let body = match *form {
            FORMAT_PLAIN => body,
            FORMAT_LZ4 => {
                unpacked = lz4_flex::block::decompress(body, length)
                    .map_err(|_damaged| InvalidAuditTexts("damaged LZ4 data"))?;
                unpacked.as_slice()
            }
            _ => return Err(InvalidAuditTexts("unknown format")),
        };
        if body.len() != length {
            return Err(InvalidAuditTexts("wrong length"));
        }
        let mut raw = String::with_capacity(length);
        let mut ends = Vec::with_capacity(count);
        let mut rest = body;
        while let Some((size, tail)) = rest.split_first_chunk::<LENGTH_BYTES>() {
            let size = usize::try_from(u32::from_be_bytes(*size)).unwrap_or(usize::MAX);
            let text = tail.split_at_checked(size);
            let (text, tail) = text.ok_or(InvalidAuditTexts("truncated text"))?;
            raw.push_str(std::str::from_utf8(text).map_err(|_| InvalidAuditTexts("not UTF-8"))?);
            ends.push(raw.len());
            rest = tail;
        }
        if !rest.is_empty() || ends.len() != count {
            return Err(InvalidAuditTexts("wrong number of texts"));
        }
        Ok(Self(Arc::new(Inner { encoded: packed, text: raw, ends })))
    }

    /// The encoded bytes.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0.encoded
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.0.ends.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.ends.is_empty()
    }

    /// Total length of the texts in bytes, uncompressed.
    pub fn uncompressed_len(&self) -> usize {
        self.0.text.len()
    }

    /// The texts, in order.
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        let mut start = 0;
        self.0.ends.iter().map(move |end| {
            // `ends` holds only boundaries between texts, so the range is always valid.
            let text = self.0.text.get(start..*end).unwrap_or_default();
            start = *end;
            text
        })
    }
}

/// Saturates: `decide` rejects batches long before a length exceeds `u32`.
fn saturating_u32(length: usize) -> u32 {
    u32::try_from(length).unwrap_or(u32::MAX)
}

/// Compares the texts, not their encoding.
impl PartialEq for AuditTexts {
    fn eq(&self, other: &Self) -> bool {
        self.0.ends == other.0.ends && self.0.text == other.0.text
    }
}

impl Eq for AuditTexts {}

impl std::fmt::Debug for AuditTexts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_records(count: usize) -> Vec<String> {
        (0..count)
            .map(|n| format!("{{\"seq\":{n},\"message\":\"demo:user:{n} fetched x\"}}"))
            .collect()
    }

    #[test]
    fn audit_texts_round_trip_and_compression_shrinks_them() {
        for count in [0, 1, 300] {
            let texts = sample_records(count);
            for encoded in [AuditTexts::compressed(&texts), AuditTexts::uncompressed(&texts)] {
                let back = AuditTexts::from_bytes(encoded.as_bytes().to_vec()).unwrap();
                assert!(back.iter().eq(&texts));
                assert_eq!((back.len(), &back), (count, &encoded));
            }
        }
        let packed = AuditTexts::compressed(&sample_records(300));
        assert!(packed.as_bytes().len() * 3 < packed.uncompressed_len());
    }

    #[test]
    fn damaged_or_oversized_audit_texts_are_rejected_before_allocation() {
        let bytes = AuditTexts::compressed(&sample_records(20)).as_bytes().to_vec();
        for end in 0..bytes.len() {
            assert!(AuditTexts::from_bytes(bytes[..end].to_vec()).is_err(), "{end}");
        }
        for position in 0..bytes.len() {
            for bit in 0..8 {
                let mut edited = bytes.clone();
                edited[position] ^= 1 << bit;
                // A flipped bit gives an error or other texts, never a panic.
                if let Ok(texts) = AuditTexts::from_bytes(edited) {
                    assert_eq!(texts.len(), texts.iter().count());
                }
            }
        }
        let bomb = [&[FORMAT_LZ4][..], &[0, 0, 0, 1], &[0xff; 4], &[0; 64]].concat();
        assert_eq!(
            AuditTexts::from_bytes(bomb),
            Err(InvalidAuditTexts("more records or bytes than a batch may hold"))
        );
        let many = vec![""; BATCH_RECORDS_MAX + 1];
        assert!(
            AuditTexts::from_bytes(AuditTexts::uncompressed(&many).as_bytes().to_vec()).is_err()
        );
    }
}
