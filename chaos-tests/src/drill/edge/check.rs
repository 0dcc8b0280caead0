//! Turns a condition into a result.

use crate::process::command::HarnessError;

pub(super) fn ensure(holds: bool, problem: impl Into<String>) -> Result<(), HarnessError> {
    if holds { Ok(()) } else { Err(HarnessError::new(problem)) }
}
