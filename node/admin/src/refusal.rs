//! Converts between a failure and the form in which it travels to the operator.

use conclave_api_types::operator::Refusal;
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;

/// A failure as it is sent.
pub fn from_failure(failure: Failure) -> Refusal {
    Refusal { exit: failure.exit as u8, message: failure.message }
}

/// The failure that a node has sent.
pub fn into_failure(refusal: &Refusal) -> Failure {
    Failure::with_text(Exit::from_code(refusal.exit), &Text::document(&refusal.message))
}
