//! Builds an archive: a range of the audit chain as a signed [export](super::export), compressed with zstd.

use std::io::{self, Write};

use conclave_domain::model::audit::{AuditCheckpoint, AuditRecord};
use conclave_domain::model::records::Digest;

use super::export::{self, header_line, record_line};
use super::export_files::lines;
use super::keys::AuditKeys;

/// With one more record and the encoder's buffer, an archive stays below 8 MiB, which is a single S3 request.
const FULL_BYTES: usize = 7 << 20;

/// An archive that has passed verification.
pub(crate) struct Archive {
    pub(crate) first: u64,
    pub(crate) last: u64,
    pub(crate) bytes: Vec<u8>,
}

pub(crate) struct ArchiveWriter(zstd::Encoder<'static, Vec<u8>>);

impl ArchiveWriter {
    /// `base` is the hash of the record before `first`.
    pub(crate) fn new(
        cluster: &str,
        keys: &AuditKeys,
        first: u64,
        base: &Digest,
    ) -> io::Result<Self> {
        let mut encoder = zstd::Encoder::new(Vec::new(), zstd::DEFAULT_COMPRESSION_LEVEL)?;
        encoder.include_checksum(true)?;
        writeln!(encoder, "{}", header_line(cluster, keys, first, base))?;
        Ok(Self(encoder))
    }

    pub(crate) fn push(&mut self, number: u64, record: &AuditRecord) -> io::Result<()> {
        writeln!(self.0, "{}", record_line(number, record))
    }

    pub(crate) fn is_full(&self) -> bool {
        self.0.get_ref().len() >= FULL_BYTES
    }

    /// Appends the checkpoint of the last record, and verifies the result as an auditor would.
    pub(crate) fn finish(mut self, end: &AuditCheckpoint) -> io::Result<Archive> {
        writeln!(self.0, "{}", end.to_text())?;
        let bytes = self.0.finish()?;
        let chain = export::verify(lines(bytes.as_slice())?, Some(&end.key), |_| ())?;
        let chain = chain.map_err(io::Error::other)?;
        Ok(Archive { first: chain.first, last: chain.last, bytes })
    }
}

#[cfg(test)]
mod tests {
    use std::ops::RangeInclusive;

    use conclave_domain::model::audit::{AuditChainError, RECORD_BYTES_MAX, chain_hash};
    use conclave_domain::types::digest::hex;
    use conclave_domain::types::time::Timestamp;
    use conclave_storage::seal::{AuditKey, RootKey};

    use super::*;
    use crate::audit::export::VerifiedChain;
    use crate::audit::export_files::verify_files;

    fn key() -> AuditKey {
        AuditKey::derive(&RootKey::generate().unwrap()).unwrap()
    }

    fn gap(_: u64) -> String {
        "{\"gap\":{}}".to_owned()
    }

    /// Archives a range of the chain that has these texts, or as much of it as fits.
    fn archive(key: &AuditKey, range: RangeInclusive<u64>, text: fn(u64) -> String) -> Vec<u8> {
        let keys = AuditKeys { current: key.public_key(), previous: Vec::new() };
        let (first, mut last) = (*range.start(), 0);
        let mut hash =
            (1..first).fold(Digest([0; 32]), |hash, n| chain_hash(&hash, 1, n, &text(n)));
        let mut writer = ArchiveWriter::new("c0ffee", &keys, first, &hash).unwrap();
        for sequence in range {
            let text = text(sequence);
            (last, hash) = (sequence, chain_hash(&hash, 1, sequence, &text));
            writer.push(sequence, &AuditRecord { node: 1, sequence, text, hash }).unwrap();
            if writer.is_full() {
                break;
            }
        }
        writer.finish(&key.sign_checkpoint(last, hash, Timestamp(1))).unwrap().bytes
    }

    fn verify(files: &[Vec<u8>], key: &AuditKey) -> Result<VerifiedChain, AuditChainError> {
        let dir = tempfile::tempdir().unwrap();
        let paths: Vec<_> = (0..files.len()).map(|n| dir.path().join(n.to_string())).collect();
        for (path, bytes) in paths.iter().zip(files) {
            std::fs::write(path, bytes).unwrap();
        }
        verify_files(&paths, Some(&key.public_key())).unwrap()
    }

    #[test]
    fn largest_records_fill_an_archive_within_its_size_limit() {
        let random = |_| {
            let mut bytes = vec![0; RECORD_BYTES_MAX / 2];
            aws_lc_rs::rand::fill(&mut bytes).unwrap();
            hex(&bytes)
        };
        assert!((FULL_BYTES..8 << 20).contains(&archive(&key(), 1..=100, random).len()));
    }

    #[test]
    fn truncated_or_extended_archive_is_refused() {
        let key = key();
        let bytes = archive(&key, 1..=3, gap);
        for length in 0..bytes.len() {
            assert!(verify(&[bytes[..length].to_vec()], &key).is_err(), "{length}");
        }
        assert!(verify(&[bytes.repeat(2)], &key).is_err());
        assert_eq!(verify(&[bytes], &key).unwrap().last, 3);
    }

    #[test]
    fn skippable_frames_and_trailing_blank_lines_are_accepted() {
        let key = key();
        let bytes = archive(&key, 1..=3, gap);
        let text = zstd::decode_all(&bytes[..]).unwrap();
        for parts in [[&b"\x50\x2a\x4d\x18\0\0\0\0"[..], &bytes], [&text, b"\r\n\n"]] {
            assert_eq!(verify(&[parts.concat()], &key).unwrap().last, 3);
        }
    }

    #[test]
    fn archives_link_in_any_order_and_overlaps_count_once() {
        let key = key();
        let ranges = [15..=18, 3..=10, 17..=30, 11..=20, 3..=10];
        let chain = verify(&ranges.map(|range| archive(&key, range, gap)), &key).unwrap();
        assert_eq!((chain.first, chain.last, chain.gaps), (3, 30, 28));
    }

    #[test]
    fn hole_or_diverging_archive_is_refused() {
        let key = key();
        let error = |older| verify(&[older, archive(&key, 11..=20, gap)], &key).unwrap_err();
        assert!(error(archive(&key, 1..=9, gap)).to_string().starts_with("record 10: missing"));
        for range in [1..=10, 1..=15, 12..=15, 11..=20] {
            let diverging = archive(&key, range, |n| if n < 10 { gap(n) } else { "{}".to_owned() });
            assert!(error(diverging).reason.contains("differs"));
        }
    }

    #[test]
    fn only_the_key_of_the_newest_archive_establishes_trust() {
        let (old, new) = (key(), key());
        let files = [archive(&old, 1..=5, gap), archive(&new, 6..=9, gap)];
        assert!(verify(&files, &new).is_ok() && verify(&files, &old).is_err());
    }
}
