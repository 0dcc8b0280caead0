//! Parsers of the arguments that several commands take.

pub(crate) mod ids;
pub(crate) mod revocation_reason;
pub mod times;
