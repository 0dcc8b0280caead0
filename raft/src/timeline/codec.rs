//! Encodes the record and the messages of timelines. The types are encoded as they are declared, so a change needs a
//! new version.

use bincode::config::{Config, standard};
use conclave_storage::{LogMetadata, LogStore, StorageError};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::wire::codec::DecodeError;

const VERSION: u8 = 1;
const WHAT: &str = "timeline data";
const BYTES_MAX: usize = 1 << 20;

fn config() -> impl Config {
    standard().with_limit::<BYTES_MAX>()
}

pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    // Derived implementations cannot fail in memory.
    bincode::serde::encode_to_vec((VERSION, value), config()).unwrap_or_default()
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    match bytes {
        [VERSION, body @ ..] => match bincode::serde::decode_from_slice(body, config()) {
            Ok((value, length)) if length == body.len() => Ok(value),
            Ok(_) | Err(_) => Err(DecodeError::Inconsistent { what: WHAT }),
        },
        [found, ..] => Err(DecodeError::Version { what: WHAT, found: *found, known: VERSION }),
        [] => Err(DecodeError::Truncated { missing: 1 }),
    }
}

/// The default if the record was never saved.
pub(crate) fn load<T: DeserializeOwned + Default>(
    log: &LogStore,
    kind: LogMetadata,
) -> Result<T, StorageError> {
    let Some(bytes) = log.read_metadata(kind)? else { return Ok(T::default()) };
    decode(&bytes).map_err(|error| StorageError::corrupt(kind.name(), error.to_string()))
}
