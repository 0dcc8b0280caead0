//! The error of a failed measurement.

use crate::error::BenchError;

pub(super) fn stall_error(what: impl std::fmt::Display) -> BenchError {
    BenchError::Usage(format!("stalls: {what}"))
}
