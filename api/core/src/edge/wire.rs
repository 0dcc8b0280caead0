//! The binary format of the route `sync`. Integers are big-endian, and rows have the format of the database.
//!
//! ```text
//! request  = 1 | 0 | SHA-256 of the sorted digests      the edge expects to be up to date
//!          | 1 | 1 | digest…                            all that it has
//! response = frame…
//! frame    = length (u32) | 1 | digest…                                    rows to remove
//!          | length (u32) | 2 | length, key | length, value | [1 | secret] a row to add
//!          | length (u32) | 3 | log index (u64) | synced_ms (i64)          a commit
//! ```

use std::collections::BTreeSet;

use conclave_domain::model::effect::Row;
use conclave_domain::types::digest::sha256;
use conclave_storage::StorageError;
use conclave_storage::keys::{decode_row, put_key, put_row_value};
use zeroize::Zeroizing;

use crate::ports::Secret;

const VERSION: u8 = 1;
/// The maximum number of rows in a part.
pub const ROWS_MAX: usize = 1_000_000;
/// The maximum size of a request.
pub const REQUEST_BYTES_MAX: usize = 2 + ROWS_MAX * size_of::<RowDigest>();
/// More than the largest row with the largest value.
const FRAME_BYTES_MAX: usize = 64 << 20;

/// Identifies a row with its content.
pub type RowDigest = [u8; 16];

/// Why a request or a frame cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum WireError {
    /// It is cut short, or too large.
    #[error("the message is malformed")]
    Malformed,
    /// It is from a later release.
    #[error("the message has an unknown type or version; upgrade the older of edge and cluster")]
    Unknown,
    /// A row cannot be encoded or decoded.
    #[error("{0}")]
    Row(#[from] StorageError),
}

/// What an edge has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Inventory {
    /// The result of [`summary`].
    Summary([u8; 32]),
    /// The digest of each row.
    Rows(BTreeSet<RowDigest>),
}

impl Inventory {
    /// The body of a request.
    pub fn encode(&self) -> Vec<u8> {
        match self {
            Self::Summary(summary) => [&[VERSION, 0], &summary[..]].concat(),
            Self::Rows(rows) => [VERSION, 1].iter().chain(rows.iter().flatten()).copied().collect(),
        }
    }

    /// Reads the result of [`Self::encode`].
    pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        match bytes {
            [VERSION, 0, rest @ ..] => {
                rest.try_into().map(Self::Summary).map_err(|_| WireError::Malformed)
            }
            [VERSION, 1, rest @ ..] => Ok(Self::Rows(digests(rest)?.iter().copied().collect())),
            [] => Err(WireError::Malformed),
            _ => Err(WireError::Unknown),
        }
    }
}

/// A digest of a set of rows.
pub fn summary(rows: &BTreeSet<RowDigest>) -> [u8; 32] {
    sha256(&rows.iter().flatten().copied().collect::<Vec<u8>>())
}

/// The digest of a row.
pub fn digest(row: &Row) -> Result<RowDigest, WireError> {
    let mut bytes = Vec::with_capacity(256);
    put_row(&mut bytes, row)?;
    let digest = sha256(&bytes);
    Ok(std::array::from_fn(|at| digest[at]))
}

/// One message of the stream.
pub enum Frame {
    /// Rows that have left the part. Without rows, it shows that the member is at work.
    Remove(Vec<RowDigest>),
    /// A row that has entered it. The version of a secret comes with its value, if that can be read.
    Add(Box<Row>, Option<Secret>),
    /// The frames so far lead to the part as of a log index. Without other frames, this is a heartbeat.
    Commit {
        /// That index.
        index: u64,
        /// When the part was last known to be current, in milliseconds after the request arrived. An edge counts from
        /// when it sent the request, so no delay on the way can make its copy look newer than it is.
        synced_ms: i64,
    },
}

impl Frame {
    /// The bytes of the frame.
    pub fn encode(&self) -> Result<Zeroizing<Vec<u8>>, WireError> {
        let (mut head, mut secret): (_, &[u8]) = (vec![0; 4], &[]);
        match self {
            Self::Remove(digests) => head.extend([1].iter().chain(digests.iter().flatten())),
            Self::Add(row, value) => {
                head.push(2);
                put_row(&mut head, row)?;
                head.extend(value.as_ref().map(|_| 1));
                secret = value.as_ref().map_or(secret, Secret::expose_secret);
            }
            Self::Commit { index, synced_ms } => {
                head.extend([&[3][..], &index.to_be_bytes(), &synced_ms.to_be_bytes()].concat());
            }
        }
        let length = length_of(head.len() - 4 + secret.len())?;
        head[..4].copy_from_slice(&length);
        Ok(Zeroizing::new([&head, secret].concat()))
    }

    /// The first frame of these bytes and its size; `None` if it is incomplete.
    pub fn decode(bytes: &[u8]) -> Result<Option<(Self, usize)>, WireError> {
        let Some(length) = bytes.first_chunk().map(|one| u32::from_be_bytes(*one) as usize) else {
            return Ok(None);
        };
        if length > FRAME_BYTES_MAX {
            return Err(WireError::Malformed);
        }
        let Some(body) = bytes.get(4..4 + length) else { return Ok(None) };
        let frame = match body.split_first().ok_or(WireError::Malformed)? {
            (1, rest) => Self::Remove(digests(rest)?.to_vec()),
            (2, rest) => {
                let (key, rest) = split_field(rest)?;
                let (value, rest) = split_field(rest)?;
                let secret = rest.split_first().map(|(_, secret)| Secret::new(secret.to_vec()));
                Self::Add(Box::new(decode_row(key, value)?), secret)
            }
            (3, rest) => {
                let ([index, synced_ms], []) = rest.as_chunks() else {
                    return Err(WireError::Malformed);
                };
                let (index, synced_ms) =
                    (u64::from_be_bytes(*index), i64::from_be_bytes(*synced_ms));
                Self::Commit { index, synced_ms }
            }
            _ => return Err(WireError::Unknown),
        };
        Ok(Some((frame, 4 + length)))
    }
}

fn put_row(out: &mut Vec<u8>, row: &Row) -> Result<(), WireError> {
    let (mut key, mut value) = (Vec::new(), Vec::new());
    put_key(&mut key, &row.key());
    put_row_value(&mut value, row)?;
    for field in [key, value] {
        out.extend(length_of(field.len())?);
        out.extend(field);
    }
    Ok(())
}

fn length_of(length: usize) -> Result<[u8; 4], WireError> {
    let length = u32::try_from(length).ok().filter(|_| length <= FRAME_BYTES_MAX);
    length.map(u32::to_be_bytes).ok_or(WireError::Malformed)
}

fn split_field(bytes: &[u8]) -> Result<(&[u8], &[u8]), WireError> {
    let (length, rest) = bytes.split_first_chunk().ok_or(WireError::Malformed)?;
    rest.split_at_checked(u32::from_be_bytes(*length) as usize).ok_or(WireError::Malformed)
}

fn digests(bytes: &[u8]) -> Result<&[RowDigest], WireError> {
    let (digests, rest) = bytes.as_chunks();
    if rest.is_empty() { Ok(digests) } else { Err(WireError::Malformed) }
}
