//! Binary format of an [`Envelope`] in the log: a version byte, then its fields in bincode.
//!
//! All members must decode the same commands. Anything that older members cannot decode, even a
//! looser check or a higher limit, needs its own feature level ([`crate::model::feature_level`]).

use super::{Actor, Envelope};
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
    let role = envelope.subject().map(|subject| subject.role);
    codec::encode(
        VERSION,
        &(envelope.request_id, role, at, &envelope.client_ip, &envelope.body),
        512,
    )
}

/// Decodes a command.
///
/// # Errors
/// [`DecodeError`] when the bytes are of a newer version, malformed, or too many.
pub fn decode(bytes: &[u8]) -> Result<Envelope, DecodeError> {
    let (_version, body) = codec::split_version(TYPE_NAME, VERSION, bytes)?;
    let (request_id, role, at, client_ip, body): (_, Option<_>, _, _, _) =
        codec::decode_body(TYPE_NAME, body)?;
    Ok(Envelope { request_id, actor: role.map_or(Actor::Node, Actor::Role), at, client_ip, body })
}

/// Checks that [`decode`] can read a command before it is appended to the log.
///
/// # Errors
/// The text of the [`DecodeError`].
pub fn validate(bytes: &[u8]) -> Result<(), String> {
    decode(bytes).map(drop).map_err(|error| error.to_string())
}
