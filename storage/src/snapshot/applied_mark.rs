//! The applied mark: the last log entry whose effects are in a state or a snapshot.

use bytes::Bytes;

use crate::error::StorageError;
use crate::util::encoding::{Reader, put_bytes, put_checksum, verify_checksum};

const VERSION: u8 = 1;
/// The row of a state that has a running digest. A row of its own would add a write to every batch.
const DIGEST_VERSION: u8 = 2;

/// The last entry whose effects are in the state.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AppliedMark {
    /// Its index.
    pub index: u64,
    /// Raft's log id of it.
    pub log_id: Bytes,
    /// The last applied membership, as raft encoded it; empty if there is none.
    pub membership: Bytes,
}

impl AppliedMark {
    pub(crate) fn encode(&self) -> Vec<u8> {
        self.encode_with_digest(None)
    }

    // version | index (u64) | log id | membership | in version 2: digest (u64) | crc32c
    pub(crate) fn encode_with_digest(&self, digest: Option<u64>) -> Vec<u8> {
        let mut out = Vec::with_capacity(32 + self.log_id.len() + self.membership.len());
        out.push(if digest.is_some() { DIGEST_VERSION } else { VERSION });
        out.extend_from_slice(&self.index.to_be_bytes());
        put_bytes(&mut out, &self.log_id);
        put_bytes(&mut out, &self.membership);
        if let Some(digest) = digest {
            out.extend_from_slice(&digest.to_be_bytes());
        }
        put_checksum(&mut out);
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, StorageError> {
        Self::decode_with_digest(bytes).map(|(mark, _)| mark)
    }

    pub(crate) fn decode_with_digest(bytes: &[u8]) -> Result<(Self, Option<u64>), StorageError> {
        const WHAT: &str = "the applied mark";
        let mut reader = Reader::new(verify_checksum(bytes, WHAT)?, WHAT);
        let version = reader.version(DIGEST_VERSION)?;
        let index = reader.u64()?;
        let log_id = Bytes::copy_from_slice(reader.bytes()?);
        let membership = Bytes::copy_from_slice(reader.bytes()?);
        let digest = (version == DIGEST_VERSION).then(|| reader.u64()).transpose()?;
        reader.expect_end()?;
        Ok((Self { index, log_id, membership }, digest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::util::encoding::hex;

    #[test]
    fn applied_mark_encoding_is_stable() {
        let mark = AppliedMark {
            index: 258,
            log_id: Bytes::from("id"),
            membership: Bytes::from("members"),
        };
        let bytes = mark.encode();
        assert_eq!(hex(&bytes), "010000000000000102000000026964000000076d656d62657273253b1a19");
        assert_eq!(AppliedMark::decode(&bytes).unwrap(), mark);
        for len in 0..bytes.len() {
            assert!(AppliedMark::decode(&bytes[..len]).is_err());
        }
        let bytes = mark.encode_with_digest(Some(9));
        let body = "020000000000000102000000026964000000076d656d626572730000000000000009";
        assert_eq!(hex(&bytes[..bytes.len() - 4]), body);
        assert_eq!(AppliedMark::decode_with_digest(&bytes).unwrap(), (mark, Some(9)));
    }
}
