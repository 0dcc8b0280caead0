//! Binary encoding of wire messages and log records: big-endian integers and length-prefixed byte strings.
//!
//! The reader never panics and never allocates more than the size of its input.

use bytes::{BufMut, Bytes, BytesMut};

/// Why bytes cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The input ended inside a field.
    #[error("input is truncated: {missing} bytes are missing")]
    Truncated {
        /// How many more bytes the field needed.
        missing: usize,
    },
    /// Bytes were left over after the last field.
    #[error("{extra} bytes after the end of the message")]
    Trailing {
        /// How many were left.
        extra: usize,
    },
    /// A tag that this version does not know.
    #[error("unknown {what} tag {tag}")]
    Tag {
        /// What the tag should have named.
        what: &'static str,
        /// The tag found.
        tag: u8,
    },
    /// A newer version than this program supports.
    #[error(
        "{what} version {found} is newer than {known}, the latest supported version; upgrade \
         this node"
    )]
    Version {
        /// What is versioned.
        what: &'static str,
        /// The version found.
        found: u8,
        /// The newest version known here.
        known: u8,
    },
    /// A text field that is not UTF-8.
    #[error("text is not UTF-8")]
    Utf8,
    /// A list or byte string longer than its limit.
    #[error("{what} has {found} items, at most {most} are allowed")]
    Bound {
        /// What is too long.
        what: &'static str,
        /// Its length.
        found: usize,
        /// The limit.
        most: usize,
    },
    /// Fields that are valid but contradict each other.
    #[error("inconsistent {what}")]
    Inconsistent {
        /// What is inconsistent.
        what: &'static str,
    },
}

/// Appends fields to a buffer.
#[derive(Debug, Default)]
pub(crate) struct WireWriter {
    buffer: BytesMut,
}

impl WireWriter {
    pub(crate) fn with_capacity(bytes: usize) -> Self {
        Self { buffer: BytesMut::with_capacity(bytes) }
    }

    pub(crate) fn u8(&mut self, value: u8) -> &mut Self {
        self.buffer.put_u8(value);
        self
    }

    pub(crate) fn bool(&mut self, value: bool) -> &mut Self {
        self.u8(u8::from(value))
    }

    pub(crate) fn u32(&mut self, value: u32) -> &mut Self {
        self.buffer.put_u32(value);
        self
    }

    pub(crate) fn u64(&mut self, value: u64) -> &mut Self {
        self.buffer.put_u64(value);
        self
    }

    pub(crate) fn raw(&mut self, bytes: &[u8]) -> &mut Self {
        self.buffer.put_slice(bytes);
        self
    }

    /// Appends bytes, prefixed with their length (u32). Callers limit their input; see [`len_u32`].
    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> &mut Self {
        self.u32(len_u32(bytes.len()));
        self.raw(bytes)
    }

    pub(crate) fn text(&mut self, text: &str) -> &mut Self {
        self.bytes(text.as_bytes())
    }

    /// Appends one byte for presence, then the value if there is one.
    pub(crate) fn option<T>(
        &mut self,
        value: Option<&T>,
        write: impl FnOnce(&mut Self, &T),
    ) -> &mut Self {
        self.bool(value.is_some());
        if let Some(value) = value {
            write(self, value);
        }
        self
    }

    pub(crate) fn finish(self) -> Bytes {
        self.buffer.freeze()
    }
}

/// A length as 32 bits. All encoded values are far below 4 GiB.
pub(crate) fn len_u32(length: usize) -> u32 {
    u32::try_from(length).unwrap_or(u32::MAX)
}

/// Reads fields from a buffer. Byte strings share the buffer and are not copied.
#[derive(Debug)]
pub(crate) struct WireReader {
    rest: Bytes,
}

impl WireReader {
    pub(crate) fn new(bytes: Bytes) -> Self {
        Self { rest: bytes }
    }

    pub(crate) fn remaining(&self) -> usize {
        self.rest.len()
    }

    fn take(&mut self, count: usize) -> Result<Bytes, DecodeError> {
        if self.rest.len() < count {
            return Err(DecodeError::Truncated { missing: count - self.rest.len() });
        }
        Ok(self.rest.split_to(count))
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let taken = self.take(N)?;
        let mut array = [0; N];
        array.copy_from_slice(&taken);
        Ok(array)
    }

    pub(crate) fn u8(&mut self) -> Result<u8, DecodeError> {
        Ok(self.array::<1>()?[0])
    }

    pub(crate) fn bool(&mut self) -> Result<bool, DecodeError> {
        match self.u8()? {
            0 => Ok(false),
            1 => Ok(true),
            tag => Err(DecodeError::Tag { what: "bool", tag }),
        }
    }

    pub(crate) fn u32(&mut self) -> Result<u32, DecodeError> {
        Ok(u32::from_be_bytes(self.array()?))
    }

    pub(crate) fn u64(&mut self) -> Result<u64, DecodeError> {
        Ok(u64::from_be_bytes(self.array()?))
    }

    pub(crate) fn bytes(&mut self) -> Result<Bytes, DecodeError> {
        let length = self.u32()? as usize;
        self.take(length)
    }

    pub(crate) fn text(&mut self) -> Result<String, DecodeError> {
        let bytes = self.bytes()?;
        std::str::from_utf8(&bytes).map(str::to_owned).map_err(|_| DecodeError::Utf8)
    }

    pub(crate) fn option<T>(
        &mut self,
        read: impl FnOnce(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Option<T>, DecodeError> {
        if self.bool()? { read(self).map(Some) } else { Ok(None) }
    }

    /// Reads a count, and checks it against a limit and the size of the input, so that a wrong
    /// count cannot allocate much memory.
    pub(crate) fn count(
        &mut self,
        what: &'static str,
        most: usize,
        item_bytes_min: usize,
    ) -> Result<usize, DecodeError> {
        let found = self.u32()? as usize;
        if found > most {
            return Err(DecodeError::Bound { what, found, most });
        }
        let needed = found.saturating_mul(item_bytes_min);
        if needed > self.remaining() {
            return Err(DecodeError::Truncated { missing: needed - self.remaining() });
        }
        Ok(found)
    }

    pub(crate) fn finish(self) -> Result<(), DecodeError> {
        if self.rest.is_empty() {
            Ok(())
        } else {
            Err(DecodeError::Trailing { extra: self.rest.len() })
        }
    }
}
