//! Binary format of an [`Event`] in history: a version byte, then the event as it is declared.
//!
//! History outlives encryption keys, so it contains no ciphertext and no password hashes: secret
//! values are written as absent, sealed API keys, signing keys and keyrings as empty bytes, hashes
//! as an empty string. Events inside a command (see [`crate::model::command::codec`]) keep all of that.

use serde::{Serialize, Serializer};

use super::Event;
use crate::types::codec;
pub use crate::types::codec::DecodeError;

/// The version that [`encode`] writes.
pub const VERSION: u8 = 1;
const TYPE_NAME: &str = "an event";

struct ForHistory<'a>(&'a Event);

impl Serialize for ForHistory<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.0.put(to, true)
    }
}

/// Encodes an event for history.
pub fn encode(event: &Event) -> Vec<u8> {
    codec::encode(VERSION, &ForHistory(event), 128)
}

/// Decodes an event from history.
///
/// # Errors
/// [`DecodeError`] when the bytes are of a newer version, malformed, or too many.
pub fn decode(bytes: &[u8]) -> Result<Event, DecodeError> {
    let (_version, body) = codec::split_version(TYPE_NAME, VERSION, bytes)?;
    codec::decode_body(TYPE_NAME, body)
}
