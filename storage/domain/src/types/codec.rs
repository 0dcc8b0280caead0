//! Shared by all binary formats of this crate: a version byte, then bincode of that version's
//! types.
//!
//! Decoding limits memory, rejects trailing bytes, and reports clearly when the bytes were written
//! by a newer version.
//!
//! bincode is pinned to 2.0.1. Commands, events and rows are stored in its encoding, which has no field names, so any
//! change in the library could make existing data unreadable. The library is no longer maintained, and its version 3
//! contains no code. Golden files fix the bytes, and the version byte allows another encoding to be introduced as a new
//! version.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Largest decoded size of one value, in bytes.
pub const DECODED_BYTES_MAX: usize = 64 << 20;

/// Why bytes could not be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The input is empty.
    #[error("no bytes where a {what} was expected")]
    Empty {
        /// What was expected, for example "a command".
        what: &'static str,
    },
    /// The bytes were written by a newer version of Conclave.
    #[error(
        "{what} has format version {found}, but this node supports only versions up to {newest}: \
         upgrade this node"
    )]
    TooNew {
        /// What was expected, for example "a command".
        what: &'static str,
        /// The version in the bytes.
        found: u8,
        /// The newest version known.
        newest: u8,
    },
    /// Version 0, which no program has ever written.
    #[error("{what} has format version {found}, which does not exist")]
    InvalidVersion {
        /// What was expected, for example "a command".
        what: &'static str,
        /// The version in the bytes.
        found: u8,
    },
    /// The bytes do not fit the format.
    #[error("{what} is malformed: {reason}")]
    Malformed {
        /// What was expected, for example "a command".
        what: &'static str,
        /// What is wrong.
        reason: String,
    },
    /// More bytes follow than the value takes.
    #[error("{what} has {bytes} unexpected bytes at the end")]
    Trailing {
        /// What was read.
        what: &'static str,
        /// How many bytes are left over.
        bytes: usize,
    },
}

fn config() -> bincode::config::Configuration<
    bincode::config::LittleEndian,
    bincode::config::Varint,
    bincode::config::Limit<DECODED_BYTES_MAX>,
> {
    bincode::config::standard().with_limit::<DECODED_BYTES_MAX>()
}

/// Writes the version byte and the body, into a buffer that has room for `usual_bytes`.
pub(crate) fn encode<T: Serialize>(version: u8, body: &T, usual_bytes: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(usual_bytes);
    bytes.push(version);
    append(&mut bytes, body);
    bytes
}

/// Like [`encode`], without the version byte, for a value inside another one.
pub(crate) fn encode_body<T: Serialize>(body: &T) -> Vec<u8> {
    let mut bytes = Vec::new();
    append(&mut bytes, body);
    bytes
}

pub(crate) fn append<T: Serialize>(bytes: &mut Vec<u8>, body: &T) {
    #[expect(
        clippy::expect_used,
        reason = "the bodies are plain structs, enums and sequences of known length, and a Vec \
                  takes any number of bytes"
    )]
    bincode::serde::encode_into_std_write(body, bytes, config())
        .expect("plain data is always encodable");
}

/// Splits off the version byte and rejects unknown versions.
pub(crate) fn split_version<'a>(
    what: &'static str,
    newest: u8,
    bytes: &'a [u8],
) -> Result<(u8, &'a [u8]), DecodeError> {
    match bytes.split_first() {
        None => Err(DecodeError::Empty { what }),
        Some((&found, _)) if found > newest => Err(DecodeError::TooNew { what, found, newest }),
        Some((&0, _)) => Err(DecodeError::InvalidVersion { what, found: 0 }),
        Some((&version, body)) => Ok((version, body)),
    }
}

/// Decodes a body and rejects trailing bytes.
pub(crate) fn decode_body<T: DeserializeOwned>(
    what: &'static str,
    body: &[u8],
) -> Result<T, DecodeError> {
    let (value, taken) = bincode::serde::decode_from_slice(body, config())
        .map_err(|error| DecodeError::Malformed { what, reason: error.to_string() })?;
    match body.len() - taken {
        0 => Ok(value),
        bytes => Err(DecodeError::Trailing { what, bytes }),
    }
}

/// The number with which an encoded enum begins.
pub(crate) fn variant_number(body: &[u8]) -> Option<u32> {
    bincode::decode_from_slice(body, config()).ok().map(|(number, _)| number)
}

/// For `#[serde(with)]` on address ranges, which are stored as texts.
pub(crate) mod ranges {
    use ipnet::IpNet;
    use serde::{Deserialize as _, Deserializer, Serialize as _, Serializer, de};

    pub(crate) fn format(ranges: &[IpNet]) -> Vec<String> {
        ranges.iter().map(ToString::to_string).collect()
    }

    pub(crate) fn parse<E: de::Error>(texts: &[String]) -> Result<Vec<IpNet>, E> {
        let invalid = |text| E::custom(format_args!("{text:?} is not an address range"));
        texts.iter().map(|text| text.parse().map_err(|_| invalid(text))).collect()
    }

    pub(crate) fn serialize<S: Serializer>(ranges: &[IpNet], to: S) -> Result<S::Ok, S::Error> {
        format(ranges).serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<IpNet>, D::Error> {
        parse(&Vec::<String>::deserialize(from)?)
    }
}

/// For `#[serde(with)]` on a vector or array of bytes. They follow their length, and are copied in one piece.
pub(crate) mod bytes {
    use serde::{Deserialize as _, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(bytes)
    }

    pub(crate) fn deserialize<'de, T: TryFrom<Vec<u8>>, D: Deserializer<'de>>(
        from: D,
    ) -> Result<T, D::Error> {
        let bytes = crate::types::codec::Bytes::deserialize(from)?.0;
        T::try_from(bytes)
            .map_err(|_| serde::de::Error::custom("a byte string has the wrong length"))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Bytes(pub(crate) Vec<u8>);

impl Serialize for Bytes {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> serde::Deserialize<'de> for Bytes {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;
        impl serde::de::Visitor<'_> for Visitor {
            type Value = Bytes;
            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("a byte string")
            }
            fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Bytes, E> {
                Ok(Bytes(bytes.to_vec()))
            }
            fn visit_byte_buf<E>(self, bytes: Vec<u8>) -> Result<Bytes, E> {
                Ok(Bytes(bytes))
            }
        }
        deserializer.deserialize_byte_buf(Visitor)
    }
}
