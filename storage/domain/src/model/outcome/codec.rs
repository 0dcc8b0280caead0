//! Binary format of a [`Reply`]: a version byte, then bincode of that version's types.
//!
//! To add a version: copy `v1.rs` to `v2.rs`, change the copy, let [`encode`] write it and
//! [`decode`] read both, raise [`VERSION`], and add golden bytes for the new version (see
//! `tests/domain/golden.rs`). The old module and its golden bytes stay as they are.

use super::Reply;
use super::v1::ReplyV1;
use crate::model::feature_level;
use crate::types::codec;
pub use crate::types::codec::DecodeError;

/// The version that [`encode`] writes.
pub const VERSION: u8 = 1;
const TYPE_NAME: &str = "a reply";

/// Encodes a reply as the members of a cluster at this feature level do.
pub fn encode(reply: &Reply, level: u32) -> Vec<u8> {
    codec::encode(VERSION, &ReplyV1::new(reply, level >= feature_level::REJECTION_CODES), 16)
}

/// Decodes a reply.
///
/// # Errors
/// [`DecodeError`] when the bytes are of a newer version, malformed, or too many.
pub fn decode(bytes: &[u8]) -> Result<Reply, DecodeError> {
    let (_version, body) = codec::split_version(TYPE_NAME, VERSION, bytes)?;
    Ok(codec::decode_body::<ReplyV1>(TYPE_NAME, body)?.into())
}
