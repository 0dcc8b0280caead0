//! Certificates, temporary directories and repeatable random numbers.

pub(crate) mod random;
pub mod scratch;
pub mod tls;
