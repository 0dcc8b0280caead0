//! The export format of the audit chain, and the check that an export is what the cluster wrote.
//!
//! ```text
//! {"conclave_audit":1,"cluster":"…","key":"…","first":1,"base":"…"}
//! {"number":1,"node":1,"sequence":1,"hash":"…","record":{…}}
//! …
//! {"checkpoint":{…}}
//! ```
//! `base` is the hash before the first record, and `record` is exactly what its node wrote. The
//! last line is a checkpoint signed with the cluster's key at export time, so cutting lines off
//! shows. Once the audit key has been replaced, the version is 2 and the header also has `previous_keys`.

use conclave_api_types::audit::ChainRecord;
use conclave_domain::model::audit::{
    AuditChainError, AuditCheckpoint, AuditRecord, ChainVerifier, is_checkpoint_signed,
};
use conclave_domain::model::records::Digest;
use conclave_domain::types::digest::{hex, unhex};
use serde::{Deserialize, Serialize};

use super::keys::{AuditKeys, PreviousAuditKey};

/// The newest version of the export format.
const VERSION: u8 = 2;

const NOT_AN_EXPORT: &str = "this is not a signed export; create one with `conclave audit export` \
    (files downloaded from the console are not signed)";

/// What precedes a record's own text in its line.
const RECORD_FIELD: &str = ",\"record\":";

/// The result of verifying a chain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct VerifiedChain {
    /// Number of the first record.
    pub first: u64,
    /// Number of the last record; one less than `first` when there is none.
    pub last: u64,
    /// Hash of the last record.
    pub hash: String,
    /// How many times a node reported that it lost records.
    pub gaps: u64,
    /// Signed checkpoints among the records.
    pub checkpoints: u64,
    /// Number of the last record that a checkpoint covers.
    #[serde(rename = "vouched")]
    pub signed_through: u64,
    /// The key that signs new checkpoints.
    pub key: String,
    /// The keys that signed earlier ones.
    pub previous_keys: Vec<PreviousAuditKey>,
}

impl VerifiedChain {
    /// The result of a verifier that has read the whole chain.
    pub fn from_verifier(verifier: &ChainVerifier, first: u64, keys: &AuditKeys) -> Self {
        Self {
            first,
            last: verifier.next_number().saturating_sub(1),
            hash: hex(&verifier.hash().0),
            gaps: verifier.gaps(),
            checkpoints: verifier.checkpoints(),
            signed_through: verifier.last_checkpointed(),
            key: hex(&keys.current),
            previous_keys: keys.previous.clone(),
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ExportHeader {
    conclave_audit: u8,
    cluster: String,
    key: String,
    first: u64,
    base: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    previous_keys: Vec<PreviousAuditKey>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct RecordHeader {
    number: u64,
    node: u64,
    sequence: u64,
    hash: String,
}

/// The first line of an export.
pub fn header_line(cluster: &str, keys: &AuditKeys, first: u64, base: &Digest) -> String {
    let header = ExportHeader {
        // Earlier releases can verify the export as long as it has only one key.
        conclave_audit: if keys.previous.is_empty() { 1 } else { VERSION },
        cluster: cluster.to_owned(),
        key: hex(&keys.current),
        first,
        base: hex(&base.0),
        previous_keys: keys.previous.clone(),
    };
    serde_json::to_string(&header).unwrap_or_default()
}

/// The line of a record.
pub fn record_line(number: u64, record: &AuditRecord) -> String {
    let (hash, text) = (hex(&record.hash.0), record.text.clone());
    chain_record_line(&ChainRecord {
        number,
        node: record.node,
        sequence: record.sequence,
        hash,
        text,
    })
}

/// The line of a record that a search has found.
pub fn chain_record_line(record: &ChainRecord) -> String {
    let ChainRecord { number, node, sequence, hash, text } = record;
    format!(
        "{{\"number\":{number},\"node\":{node},\"sequence\":{sequence},\"hash\":\"{hash}\"\
         {RECORD_FIELD}{text}}}"
    )
}

fn parse_record(line: &str) -> Option<(u64, AuditRecord)> {
    let (prefix, rest) = line.split_once(RECORD_FIELD)?;
    let header: RecordHeader = serde_json::from_str(&format!("{prefix}}}")).ok()?;
    let record = AuditRecord {
        node: header.node,
        sequence: header.sequence,
        text: rest.strip_suffix('}')?.to_owned(),
        hash: Digest(unhex(&header.hash)?),
    };
    // Only the exact line that was written is valid: a number must not have two spellings.
    (record_line(header.number, &record) == line).then_some((header.number, record))
}

/// Verifies the lines of an export. `trusted` is the cluster's key, if known from elsewhere.
/// Without it, the key named in the export is used, and the reader has to compare it.
/// `observe` is called after each valid line.
///
/// # Errors
/// [`AuditChainError`] with the number of the first record that differs from what the cluster wrote; 0
/// stands for the first line.
pub fn verify<E>(
    lines: impl IntoIterator<Item = Result<String, E>>,
    trusted: Option<&[u8; 32]>,
    mut observe: impl FnMut(&ChainVerifier),
) -> Result<Result<VerifiedChain, AuditChainError>, E> {
    let mut verifier = ExportVerifier { trusted, chain: None, has_ended: false };
    for line in lines {
        if let Err(broken) = verifier.read_line(&line?) {
            return Ok(Err(broken));
        }
        if let Some((_, _, chain)) = &verifier.chain {
            observe(chain);
        }
    }
    Ok(verifier.finish())
}

struct ExportVerifier<'a> {
    trusted: Option<&'a [u8; 32]>,
    chain: Option<(u64, AuditKeys, ChainVerifier)>,
    has_ended: bool,
}

impl ExportVerifier<'_> {
    fn read_line(&mut self, line: &str) -> Result<(), AuditChainError> {
        let Some((_, keys, verifier)) = &mut self.chain else {
            self.chain = Some(self.read_header(line)?);
            return Ok(());
        };
        let broken = |reason: &str| AuditChainError {
            number: verifier.next_number(),
            reason: reason.to_owned(),
        };
        if self.has_ended {
            if line.trim().is_empty() {
                return Ok(());
            }
            return Err(broken("unexpected data after the end of the export"));
        }
        if let Some(end) = AuditCheckpoint::from_text(line) {
            if end.key != keys.current || !is_checkpoint_signed(&end) {
                return Err(broken("the last line is not signed by the cluster"));
            }
            verifier.finish(end.number, &end.hash)?;
            self.has_ended = true;
            return Ok(());
        }
        let (number, record) = parse_record(line).ok_or_else(|| broken("not a valid record"))?;
        verifier.verify_next(number, &record, |checkpoint| keys.accept(checkpoint))
    }

    fn read_header(&self, line: &str) -> Result<(u64, AuditKeys, ChainVerifier), AuditChainError> {
        let broken = |reason: &str| AuditChainError { number: 0, reason: reason.to_owned() };
        let header: ExportHeader = serde_json::from_str(line).map_err(|_| broken(NOT_AN_EXPORT))?;
        if !(1..=VERSION).contains(&header.conclave_audit) {
            return Err(broken("unsupported export version"));
        }
        let key = unhex(&header.key).ok_or_else(|| broken("the key is invalid"))?;
        let keys = AuditKeys { current: key, previous: header.previous_keys };
        keys.ensure_current(self.trusted).map_err(|reason| broken(&reason))?;
        let base = unhex(&header.base).ok_or_else(|| broken("the base hash is invalid"))?;
        Ok((header.first, keys, ChainVerifier::new(header.first, Digest(base))))
    }

    fn finish(self) -> Result<VerifiedChain, AuditChainError> {
        let Some((first, keys, verifier)) = self.chain else {
            return Err(AuditChainError { number: 0, reason: "the export is empty".to_owned() });
        };
        if !self.has_ended {
            let reason = "missing: the export is truncated".to_owned();
            return Err(AuditChainError { number: verifier.next_number(), reason });
        }
        Ok(VerifiedChain::from_verifier(&verifier, first, &keys))
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use conclave_domain::model::audit::chain_hash;
    use conclave_domain::types::time::Timestamp;

    use super::*;
    use crate::audit::test_key::AuditKey;

    /// An export of `count` records with a checkpoint in the middle.
    fn export(key: &AuditKey, count: u64) -> Vec<String> {
        let base = Digest([0; 32]);
        let mut lines = vec![header_line(
            "c0ffee",
            &AuditKeys { current: key.public_key(), previous: Vec::new() },
            1,
            &base,
        )];
        let mut hash = base;
        let mut sequence = 0;
        for number in 1..=count {
            let (node, own, text) = if number == count / 2 {
                (0, 0, key.sign_checkpoint(number - 1, hash, Timestamp(7)).to_text())
            } else {
                sequence += 1;
                (7, sequence, format!("{{\"seq\":{sequence},\"message\":\"m{number}\"}}"))
            };
            hash = chain_hash(&hash, node, own, &text);
            lines.push(record_line(number, &AuditRecord { node, sequence: own, text, hash }));
        }
        lines.push(key.sign_checkpoint(count, hash, Timestamp(8)).to_text());
        lines
    }

    fn verify_lines(
        lines: &[String],
        trusted: Option<&[u8; 32]>,
    ) -> Result<VerifiedChain, AuditChainError> {
        verify(lines.iter().cloned().map(Ok::<_, Infallible>), trusted, |_| ()).unwrap()
    }

    #[test]
    fn valid_export_is_accepted_and_another_trusted_key_is_refused() {
        let key = AuditKey::generate();
        let lines = export(&key, 20);
        let chain = verify_lines(&lines, Some(&key.public_key())).unwrap();
        assert_eq!((chain.first, chain.last, chain.checkpoints), (1, 20, 1));
        assert_eq!(chain.signed_through, 9);
        assert_eq!(verify_lines(&lines, Some(&[1; 32])).unwrap_err().number, 0);
        assert_eq!(verify_lines(&[], None).unwrap_err().number, 0);
    }

    #[test]
    fn export_with_a_changed_missing_or_swapped_line_is_refused() {
        let key = AuditKey::generate();
        let lines = export(&key, 12);
        for at in 1..lines.len() {
            let number = at as u64;
            let first_bad = |lines: &[String]| verify_lines(lines, None).unwrap_err().number;
            for offset in 0..lines[at].len() {
                let mut edited = lines.clone();
                let mut bytes = edited[at].clone().into_bytes();
                bytes[offset] ^= 1;
                edited[at] = String::from_utf8(bytes).unwrap();
                let found = first_bad(&edited);
                // The last line is not a record: if it is damaged, the record after the last is
                // reported.
                assert!(found == number || at == lines.len() - 1, "{found}: {}", edited[at]);
            }
            let mut shorter = lines.clone();
            shorter.remove(at);
            assert_eq!(first_bad(&shorter), number);
            assert_eq!(first_bad(&lines[..at]), number);
            let mut swapped = lines.clone();
            swapped.swap(at, 1 + at % (lines.len() - 2));
            assert!(swapped == lines || first_bad(&swapped) <= number);
        }
        // A forged chain is signed with another key.
        let forged = export(&AuditKey::generate(), 12);
        assert!(verify_lines(&forged, Some(&key.public_key())).is_err());
        let mut grafted = forged;
        grafted[0].clone_from(&lines[0]);
        assert!(verify_lines(&grafted, None).is_err());
    }
}
