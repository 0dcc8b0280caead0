//! The parts of ACME (RFC 8555) below its routes: nonces, URLs, and the validation of challenges.

pub(crate) mod nonce;
pub(crate) mod resolver;
pub(crate) mod urls;
pub(crate) mod validation;
