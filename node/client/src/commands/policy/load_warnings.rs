//! The warnings in the response to a policy load or its dry run.

use serde::Deserialize;

use crate::terminal::output::print_note;

#[derive(Default, Deserialize)]
struct Response {
    warnings: Vec<String>,
}

pub(crate) fn parse(body: &[u8]) -> Vec<String> {
    serde_json::from_slice::<Response>(body).unwrap_or_default().warnings
}

pub(crate) fn print(warnings: &[String]) {
    for warning in warnings {
        print_note(format_args!("Warning: {warning}"));
    }
}
