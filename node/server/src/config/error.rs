//! The errors of a configuration.

use std::fmt;

use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;

/// A value that a key cannot have, and how to fix it.
#[derive(Debug, thiserror::Error)]
#[error("{key} = {value:?} is not valid: {fix}")]
pub struct InvalidValue {
    /// The dotted key, or an environment variable.
    pub(super) key: &'static str,
    pub(super) value: String,
    pub(super) fix: String,
}

pub(super) fn invalid(
    key: &'static str,
    value: impl fmt::Display,
    fix: impl Into<String>,
) -> InvalidValue {
    InvalidValue { key, value: value.to_string(), fix: fix.into() }
}

/// Everything that is wrong with a configuration. Each error says where it is, and how to fix it.
#[derive(Debug, thiserror::Error)]
pub struct ConfigError(pub(super) Vec<String>);

impl ConfigError {
    fn to_text(&self) -> Text {
        let count = self.0.len();
        let heading = (count > 1).then(|| format!("the configuration has {count} errors:"));
        Text::lines(heading.iter().chain(&self.0))
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_text().fmt(f)
    }
}

impl From<ConfigError> for Failure {
    fn from(error: ConfigError) -> Self {
        Self::with_text(Exit::Configuration, &error.to_text())
    }
}
