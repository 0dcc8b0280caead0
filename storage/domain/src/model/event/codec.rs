//! Binary format of an [`Event`] in history: a version byte, then bincode of that version's types.
//!
//! History outlives encryption keys, so it contains no ciphertext and no password hashes: secret
//! values are written as absent, sealed API keys, signing keys and keyrings as empty bytes, hashes
//! as an empty string. Events inside a command (see [`crate::model::command::codec`]) keep all of that.
//!
//! To add a version: copy `v1.rs` to `v2.rs`, change the copy, let [`encode`] write it and
//! [`decode`] read both, raise [`VERSION`], and add golden bytes for the new version (see
//! `tests/domain/golden.rs`). The old module and its golden bytes stay as they are.

use super::Event;
use super::v1::{CiphertextMode, EventV1};
use crate::types::codec;
pub use crate::types::codec::DecodeError;

/// The version that [`encode`] writes.
pub const VERSION: u8 = 1;
const TYPE_NAME: &str = "an event";

/// Encodes an event for history.
pub fn encode(event: &Event) -> Vec<u8> {
    codec::encode(VERSION, &EventV1::new(event, CiphertextMode::Omit), 128)
}

/// Decodes an event from history.
///
/// # Errors
/// [`DecodeError`] when the bytes are of a newer version, malformed, or too many.
pub fn decode(bytes: &[u8]) -> Result<Event, DecodeError> {
    let (_version, body) = codec::split_version(TYPE_NAME, VERSION, bytes)?;
    codec::decode_body::<EventV1>(TYPE_NAME, body)?.try_into()
}
