//! The encoding of the keys of rows. Integers are big-endian, so that rows sort by them. A text ends with NUL, unless it
//! is the last part of its key.

use std::ffi::CStr;
use std::fmt::Display;

use crate::types::codec::DecodeError;
use crate::types::id::{AccountName, Id};

/// A key, or a part of one.
pub trait KeyPart: Sized {
    /// Appends the part.
    fn put(&self, out: &mut KeyWriter<'_>);

    /// Removes the part from the start of `bytes`.
    fn take(bytes: &mut &[u8], is_last: bool) -> Result<Self, DecodeError>;
}

/// Decodes a key without its table byte.
///
/// # Errors
/// [`DecodeError`] if the bytes are not exactly one key of this type.
pub fn decode<K: KeyPart>(mut bytes: &[u8]) -> Result<K, DecodeError> {
    let key = K::take(&mut bytes, true)?;
    if bytes.is_empty() { Ok(key) } else { Err(malformed("it is too long")) }
}

fn malformed(reason: impl Display) -> DecodeError {
    DecodeError::Malformed { what: "its key", reason: reason.to_string() }
}

/// Appends the parts of one key to a buffer.
#[derive(Debug)]
pub struct KeyWriter<'a> {
    out: &'a mut Vec<u8>,
    ends_with_text: bool,
}

impl<'a> KeyWriter<'a> {
    /// Starts a key with the byte of its table.
    pub fn new(out: &'a mut Vec<u8>, table: u8) -> Self {
        out.push(table);
        Self { out, ends_with_text: false }
    }

    /// Appends a part.
    pub fn part(&mut self, part: &impl KeyPart) -> &mut Self {
        part.put(self);
        self
    }

    fn separate(&mut self, is_text: bool) {
        if std::mem::replace(&mut self.ends_with_text, is_text) {
            self.out.push(0);
        }
    }

    fn text<const N: usize>(&mut self, pieces: [&str; N]) {
        self.separate(true);
        for piece in pieces {
            self.out.extend_from_slice(piece.as_bytes());
        }
    }
}

fn take_text<'a>(bytes: &mut &'a [u8], is_last: bool) -> Result<&'a str, DecodeError> {
    if is_last {
        return str::from_utf8(std::mem::take(bytes)).map_err(malformed);
    }
    let text = CStr::from_bytes_until_nul(bytes).map_err(|_| malformed("it is incomplete"))?;
    *bytes = &bytes[text.count_bytes() + 1..];
    text.to_str().map_err(malformed)
}

impl KeyPart for String {
    fn put(&self, out: &mut KeyWriter<'_>) {
        out.text([self.as_str()]);
    }

    fn take(bytes: &mut &[u8], is_last: bool) -> Result<Self, DecodeError> {
        take_text(bytes, is_last).map(str::to_owned)
    }
}

impl KeyPart for AccountName {
    fn put(&self, out: &mut KeyWriter<'_>) {
        out.text([self.as_str()]);
    }

    fn take(bytes: &mut &[u8], is_last: bool) -> Result<Self, DecodeError> {
        Self::new(take_text(bytes, is_last)?).map_err(malformed)
    }
}

impl KeyPart for Id {
    fn put(&self, out: &mut KeyWriter<'_>) {
        out.text([self.account().as_str(), ":", self.kind().as_str(), ":", self.identifier()]);
    }

    fn take(bytes: &mut &[u8], is_last: bool) -> Result<Self, DecodeError> {
        Self::parse_shared(take_text(bytes, is_last)?).map_err(malformed)
    }
}

impl<const N: usize> KeyPart for [u8; N] {
    fn put(&self, out: &mut KeyWriter<'_>) {
        out.separate(false);
        out.out.extend_from_slice(self);
    }

    fn take(bytes: &mut &[u8], _: bool) -> Result<Self, DecodeError> {
        let (part, rest) =
            bytes.split_first_chunk().ok_or_else(|| malformed("it is incomplete"))?;
        *bytes = rest;
        Ok(*part)
    }
}

impl KeyPart for bool {
    fn put(&self, out: &mut KeyWriter<'_>) {
        out.part(&[u8::from(*self)]);
    }

    fn take(bytes: &mut &[u8], is_last: bool) -> Result<Self, DecodeError> {
        match <[u8; 1]>::take(bytes, is_last)? {
            [flag @ (0 | 1)] => Ok(flag == 1),
            [other] => Err(malformed(format_args!("a flag has the value {other}"))),
        }
    }
}

impl KeyPart for () {
    fn put(&self, _: &mut KeyWriter<'_>) {}

    fn take(_: &mut &[u8], _: bool) -> Result<Self, DecodeError> {
        Ok(())
    }
}

impl<A: KeyPart, B: KeyPart> KeyPart for (A, B) {
    fn put(&self, out: &mut KeyWriter<'_>) {
        out.part(&self.0).part(&self.1);
    }

    fn take(bytes: &mut &[u8], is_last: bool) -> Result<Self, DecodeError> {
        Ok((A::take(bytes, false)?, B::take(bytes, is_last)?))
    }
}

macro_rules! integers {
    ($($type:ty),*) => {$(
        impl KeyPart for $type {
            fn put(&self, out: &mut KeyWriter<'_>) {
                out.part(&self.to_be_bytes());
            }

            fn take(bytes: &mut &[u8], is_last: bool) -> Result<Self, DecodeError> {
                KeyPart::take(bytes, is_last).map(Self::from_be_bytes)
            }
        }
    )*};
}
integers!(u32, u64);

/// Makes structs usable in keys. Their fields are stored in the given order.
macro_rules! key_parts {
    ($($type:ident { $($field:tt),+ })*) => {$(
        impl KeyPart for $type {
            fn put(&self, out: &mut KeyWriter<'_>) {
                out$(.part(&self.$field))+;
            }

            fn take(bytes: &mut &[u8], is_last: bool) -> Result<Self, DecodeError> {
                let mut remaining = (0..[$(stringify!($field)),+].len()).rev();
                Ok(Self { $($field: KeyPart::take(bytes, is_last && remaining.next() == Some(0))?),+ })
            }
        }
    )*};
}
pub(crate) use key_parts;
