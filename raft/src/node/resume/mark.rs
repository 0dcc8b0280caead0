//! The content of a mark, and its encoding.

use std::time::Duration;

use aws_lc_rs::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use bytes::Bytes;

use super::host::Moment;
use crate::wire::DecodeError;
use crate::wire::codec::{WireReader, WireWriter};

const VERSION: u8 = 1;

/// States that a follower's data had a certain staleness at a certain time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Mark {
    pub(super) applied: u64,
    pub(super) staleness: Duration,
    pub(super) at: Moment,
}

/// Where a mark was written.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Origin {
    /// How often the log had been opened.
    pub(super) run: u64,
    pub(super) file_id: String,
}

impl Mark {
    /// The same statement at a later time; `None` if the clocks contradict each other.
    pub(super) fn advanced_to(&self, now: Moment) -> Option<Self> {
        let staleness = self.staleness + now.since(&self.at)?;
        Some(Self { applied: self.applied, staleness, at: now })
    }

    // SHA-256 of the rest | version | run | file ID | applied | boot ID | staleness, uptime, wall (ns each)
    pub(super) fn encode(&self, origin: &Origin) -> Vec<u8> {
        let mut out = WireWriter::with_capacity(160);
        out.u8(VERSION).u64(origin.run).text(&origin.file_id);
        out.u64(self.applied).text(&self.at.boot_id);
        for time in [self.staleness, self.at.uptime, self.at.wall] {
            out.u64(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX));
        }
        let body = out.finish();
        [digest(&SHA256, &body).as_ref(), &body].concat()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<(Self, Origin)> {
        let (checksum, body) = bytes.split_at_checked(SHA256_OUTPUT_LEN)?;
        if digest(&SHA256, body).as_ref() != checksum {
            return None;
        }
        let fields = Bytes::copy_from_slice(body.strip_prefix(&[VERSION])?);
        Self::decode_fields(WireReader::new(fields)).ok()
    }

    fn decode_fields(mut input: WireReader) -> Result<(Self, Origin), DecodeError> {
        let origin = Origin { run: input.u64()?, file_id: input.text()? };
        let (applied, boot_id) = (input.u64()?, input.text()?);
        let [staleness, uptime, wall] =
            [input.u64()?, input.u64()?, input.u64()?].map(Duration::from_nanos);
        input.finish()?;
        Ok((Self { applied, staleness, at: Moment { boot_id, uptime, wall } }, origin))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncated_or_changed_mark_is_rejected() {
        let [staleness, uptime, wall] = [1, 2, 3].map(Duration::from_secs);
        let at = Moment { boot_id: "boot".into(), uptime, wall };
        let mark = Mark { applied: 4, staleness, at };
        let origin = Origin { run: 5, file_id: "file".into() };
        let bytes = mark.encode(&origin);
        assert_eq!(Mark::decode(&bytes), Some((mark, origin)));
        for index in 0..bytes.len() {
            assert_eq!(Mark::decode(&bytes[..index]), None);
            let mut changed = bytes.clone();
            changed[index] ^= 1;
            assert_eq!(Mark::decode(&changed), None);
        }
    }
}
