//! Describes a rejected policy file, with the line and column of the error.

use std::path::Path;

use conclave_common::exit::{Exit, Failure};
use conclave_policy::PolicyError;
use saphyr_parser::{Event, Parser};
use serde_json::Value;

use crate::api::ClientResponse;
use crate::routes::dry_run;
use crate::terminal::input;

/// Why the server rejected a policy file.
pub(crate) struct LoadError {
    message: String,
    position: Option<(u64, u64)>,
}

impl LoadError {
    /// Reads the 422 response to a load or a dry run.
    pub(crate) fn new(response: &ClientResponse) -> Self {
        if let Some(error) = dry_run::error(&response.body) {
            Self { message: format!("Invalid policy: {}", error.message), position: error.position }
        } else {
            let document: Value = serde_json::from_slice(&response.body).unwrap_or_default();
            let message =
                document["error"]["message"].as_str().unwrap_or("Invalid policy").to_owned();
            Self { message, position: response.error_position() }
        }
    }

    /// If an append of `text` was rejected for its deletions, says so and suggests the `update` command.
    pub(crate) fn explain_deletions(&mut self, text: &[u8], update: &str) {
        if self.message.ends_with(&PolicyError::DeletionInAppend.to_string()) {
            self.message = format!(
                "`policy load` does not accept !delete, !deny or !revoke statements; run \
                 `{update}` instead"
            );
            self.position = first_deletion(text);
        }
    }

    pub(crate) fn has_position(&self) -> bool {
        self.position.is_some()
    }

    /// Takes the position from the response to a dry run of the same text.
    pub(crate) fn locate(&mut self, preview: &ClientResponse) {
        self.position = dry_run::error(&preview.body).and_then(|error| error.position);
    }

    pub(crate) fn in_file(self, file: &Path) -> Failure {
        let position =
            self.position.map(|(line, column)| format!(" (line {line}, column {column})"));
        let (name, position) = (input::name(file), position.unwrap_or_default());
        Failure::new(Exit::Refused, format!("{name}: {}{position}", self.message))
    }
}

/// The server rejects deletions in an append without saying where they are.
fn first_deletion(text: &[u8]) -> Option<(u64, u64)> {
    let mut events = Parser::new_from_str(std::str::from_utf8(text).ok()?).map_while(Result::ok);
    let (_, span) = events.find(|(event, _)| {
        matches!(event, Event::MappingStart(_, Some(tag)) if ["delete", "deny", "revoke"].contains(&tag.suffix.as_str()))
    })?;
    Some((span.start.line() as u64, span.start.col() as u64 + 1))
}
