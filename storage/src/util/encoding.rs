//! Encoding and decoding of small binary records: big-endian integers, length-prefixed bytes, and a
//! checksum at the end. Decoding never panics.

use crate::error::StorageError;
pub(crate) use conclave_domain::types::digest::hex;

/// Reads fields from the front of a byte slice.
pub(crate) struct Reader<'a> {
    bytes: &'a [u8],
    what: &'static str,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(bytes: &'a [u8], what: &'static str) -> Self {
        Self { bytes, what }
    }

    pub(crate) fn take(&mut self, len: usize) -> Result<&'a [u8], StorageError> {
        match self.bytes.split_at_checked(len) {
            Some((head, tail)) => {
                self.bytes = tail;
                Ok(head)
            }
            None => Err(StorageError::corrupt(self.what, "it is truncated")),
        }
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], StorageError> {
        let mut array = [0; N];
        array.copy_from_slice(self.take(N)?);
        Ok(array)
    }

    pub(crate) fn u8(&mut self) -> Result<u8, StorageError> {
        Ok(u8::from_be_bytes(self.array()?))
    }

    pub(crate) fn u32(&mut self) -> Result<u32, StorageError> {
        Ok(u32::from_be_bytes(self.array()?))
    }

    pub(crate) fn u64(&mut self) -> Result<u64, StorageError> {
        Ok(u64::from_be_bytes(self.array()?))
    }

    /// Reads bytes prefixed with a 32-bit length.
    pub(crate) fn bytes(&mut self) -> Result<&'a [u8], StorageError> {
        let len = self.u32()? as usize;
        self.take(len)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    pub(crate) fn into_rest(self) -> &'a [u8] {
        self.bytes
    }

    pub(crate) fn expect_end(self) -> Result<(), StorageError> {
        if self.bytes.is_empty() {
            Ok(())
        } else {
            Err(StorageError::corrupt(self.what, "it has unexpected trailing data"))
        }
    }

    /// Reads the version byte and refuses an unknown one.
    pub(crate) fn version(&mut self, known: u8) -> Result<u8, StorageError> {
        let found = self.u8()?;
        if found > known {
            return Err(StorageError::TooNew {
                what: self.what.to_owned(),
                found: found.into(),
                known: known.into(),
            });
        }
        if found == 0 {
            return Err(StorageError::corrupt(self.what, "its version is 0"));
        }
        Ok(found)
    }
}

/// Appends bytes, prefixed with a 32-bit length.
pub(crate) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend_from_slice(&len_u32(bytes.len()).to_be_bytes());
    out.extend_from_slice(bytes);
}

/// A length as 32 bits. Everything stored here is bounded far below that.
pub(crate) fn len_u32(len: usize) -> u32 {
    u32::try_from(len).unwrap_or(u32::MAX)
}

/// Appends the CRC-32C of all bytes before it.
pub(crate) fn put_checksum(out: &mut Vec<u8>) {
    let sum = crc32c::crc32c(out);
    out.extend_from_slice(&sum.to_be_bytes());
}

/// Verifies the CRC-32C at the end and returns the bytes before it.
pub(crate) fn verify_checksum<'a>(
    bytes: &'a [u8],
    what: &'static str,
) -> Result<&'a [u8], StorageError> {
    let Some((body, sum)) = bytes.split_last_chunk::<4>() else {
        return Err(StorageError::corrupt(what, "it is truncated"));
    };
    if crc32c::crc32c(body) != u32::from_be_bytes(*sum) {
        return Err(StorageError::corrupt(what, "its checksum does not match"));
    }
    Ok(body)
}
