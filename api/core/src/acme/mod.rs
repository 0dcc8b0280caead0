//! The signed requests and the errors of ACME (RFC 8555), which the pipeline and the verifier need.

pub mod jws;
pub mod problem;
