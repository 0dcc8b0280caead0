//! Binary format of an [`Envelope`] in the log: a version byte, then bincode of that version's
//! types.
//!
//! To add a version: copy `v1.rs` to `v2.rs`, change the copy, let [`encode`] write it and
//! [`decode`] read both, raise [`VERSION`], and add golden bytes for the new version (see
//! `tests/domain/golden.rs`). The old module and its golden bytes stay as they are.
//!
//! All members must decode the same commands. Anything that older members cannot decode, even a
//! looser check or a higher limit, needs its own feature level ([`crate::model::feature_level`]).

use super::Envelope;
use super::v1::EnvelopeV1;
use crate::types::codec;
pub use crate::types::codec::DecodeError;
use crate::types::time::Timestamp;

/// The version that [`encode`] writes.
pub const VERSION: u8 = 1;
const TYPE_NAME: &str = "a command";

/// Encodes a command for the log.
pub fn encode(envelope: &Envelope) -> Vec<u8> {
    encode_at(envelope, envelope.at)
}

/// As [`encode`], with another time.
pub fn encode_at(envelope: &Envelope, at: Timestamp) -> Vec<u8> {
    let mut encoded = EnvelopeV1::from(envelope);
    encoded.at = at;
    codec::encode(VERSION, &encoded, 512)
}

/// Decodes a command.
///
/// # Errors
/// [`DecodeError`] when the bytes are of a newer version, malformed, or too many.
pub fn decode(bytes: &[u8]) -> Result<Envelope, DecodeError> {
    let (_version, body) = codec::split_version(TYPE_NAME, VERSION, bytes)?;
    codec::decode_body::<EnvelopeV1>(TYPE_NAME, body)?.try_into()
}

/// Checks that [`decode`] can read a command before it is appended to the log.
///
/// # Errors
/// The text of the [`DecodeError`].
pub fn validate(bytes: &[u8]) -> Result<(), String> {
    decode(bytes).map(drop).map_err(|error| error.to_string())
}
