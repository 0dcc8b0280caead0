//! How a command ends: the exit codes that scripts may rely on, and the one error type of the
//! command line. The other crates know neither.

use std::fmt;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{ExitCode, ExitStatus};

use crate::text::Text;

/// What an exit code means. The numbers are part of the command line's contract.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Exit {
    /// Any failure that has no code of its own.
    Failed = 1,
    /// The command line is invalid.
    Usage = 2,
    /// A configuration, seed or credentials file is invalid or missing.
    Configuration = 3,
    /// Not logged in, or the credentials were refused (401).
    Unauthenticated = 4,
    /// Logged in, but not allowed (403).
    Forbidden = 5,
    /// Not found, or not visible to the caller (404).
    NotFound = 6,
    /// The server refused the request (other 4xx).
    Refused = 7,
    /// No server answered, or it cannot serve now (503, timeout); try again.
    Unavailable = 8,
    /// The node stopped because of a fault (disk, corruption, wrong key).
    Fault = 70,
    /// The command of `run` exists, but cannot be executed. A shell uses the same code.
    CannotExecute = 126,
    /// The command of `run` does not exist. A shell uses the same code.
    CommandNotFound = 127,
    /// The reader of the output closed it early, as `head` does. No message is printed, and the
    /// code is the one that a shell shows for SIGPIPE.
    BrokenPipe = 141,
}

/// The table of exit codes, as `--help` shows it.
pub const EXIT_CODES: &str = "\
Exit codes:
  0    Success
  1    General error
  2    Invalid command line
  3    Missing or invalid configuration or file
  4    Not authenticated
  5    Permission denied
  6    Not found
  7    Request rejected by the server
  8    Server unavailable
  9    Health check found warnings
  10   Health check found a critical problem
  70   The node stopped because of a fatal error
  126  The command of `run` cannot be executed
  127  The command of `run` was not found
  141  Standard output was closed (broken pipe)";

impl Exit {
    /// The meaning of a code that a node has sent.
    pub fn from_code(code: u8) -> Self {
        use Exit::{Configuration, Fault, Forbidden, NotFound, Refused, Unavailable, Usage};
        let known = [Usage, Configuration, Forbidden, NotFound, Refused, Unavailable, Fault];
        known.into_iter().find(|exit| *exit as u8 == code).unwrap_or(Self::Failed)
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit as u8)
    }
}

/// The exit code as in shells: 128 plus the signal number if the command was killed.
pub fn exit_code(status: ExitStatus) -> ExitCode {
    let code = status.code().or_else(|| status.signal().map(|signal| 128 + signal)).unwrap_or(1);
    ExitCode::from(u8::try_from(code).unwrap_or(1))
}

/// Why a command failed: a code for scripts, a text for people.
#[derive(Debug)]
pub struct Failure {
    /// The process's exit code.
    pub exit: Exit,
    /// What is wrong and, if possible, what to do. Control characters in it are escaped.
    pub message: String,
}

impl Failure {
    /// Builds a failure from a code and a message of one line.
    pub fn new(exit: Exit, message: impl fmt::Display) -> Self {
        Self::with_text(exit, &Text::line(message))
    }

    /// Builds a failure whose message may have several lines.
    pub fn with_text(exit: Exit, message: &Text) -> Self {
        Self { exit, message: message.to_string() }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Failure {}

/// Adds an exit code and a few words to an error.
pub trait Context<T> {
    /// Turns the error into a [`Failure`] with `exit`, its text starting with `what`.
    ///
    /// # Errors
    /// The failure.
    fn context(self, exit: Exit, what: impl fmt::Display) -> Result<T, Failure>;
}

impl<T, E: std::error::Error> Context<T> for Result<T, E> {
    fn context(self, exit: Exit, what: impl fmt::Display) -> Result<T, Failure> {
        self.map_err(|error| Failure::new(exit, format!("{what}: {}", error_chain(&error))))
    }
}

/// An error and its sources in one line, without repetitions.
pub fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(inner) = source {
        let inner_text = inner.to_string();
        if !text.contains(&inner_text) {
            text.push_str(": ");
            text.push_str(&inner_text);
        }
        source = inner.source();
    }
    text
}
