//! Helpers that know nothing about what is stored: binary encoding, random bytes and thread priorities.

pub(crate) mod background;
pub(crate) mod encoding;
pub(crate) mod random;
