//! Errors of a benchmark. Each one ends the run, because numbers from a broken run would mislead.

use std::io;
use std::path::PathBuf;

/// Why a run ended without a report.
#[derive(Debug, thiserror::Error)]
pub enum BenchError {
    /// The operating system refused something.
    #[error("{what}")]
    Io {
        /// What was tried.
        what: String,
        /// What the system said.
        #[source]
        source: io::Error,
    },
    /// A server under test ended, or was not ready in time.
    #[error("{name} {what}; the end of its log:\n{log}")]
    Server {
        /// Which server.
        name: String,
        /// What it did.
        what: String,
        /// The last lines that it wrote.
        log: String,
    },
    /// A server sent an unexpected response.
    #[error("{name}: {request} returned {status}: {body}")]
    UnexpectedResponse {
        /// Which server.
        name: String,
        /// Method and path.
        request: String,
        /// The status of the response.
        status: u16,
        /// The beginning of the body.
        body: String,
    },
    /// A server to compare with is not installed.
    #[error(transparent)]
    MissingTool(#[from] conclave_toolbox::MissingTool),
    /// The workload cannot be run against that peer, or the arguments make no sense together.
    #[error("{0}")]
    Usage(String),
    /// Some reports of the suite have failed.
    #[error("these reports failed: {}; pass their names to repeat them", .0.join(" "))]
    ReportsFailed(Vec<&'static str>),
    /// TLS material could not be made or used.
    #[error("TLS material: {0}")]
    Tls(String),
    /// Too many requests failed for the rate to mean anything.
    #[error("{name}: {failed} of {sent} requests failed; the first: {first}")]
    TooManyFailures {
        /// Which server.
        name: String,
        /// How many failed.
        failed: u64,
        /// How many were sent.
        sent: u64,
        /// The first failure.
        first: String,
    },
}

impl BenchError {
    /// Adds what was tried to an I/O error; for `map_err`.
    pub fn io(what: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        let what = what.into();
        move |source| Self::Io { what, source }
    }

    /// The same for an operation on a file or directory.
    pub fn path(verb: &str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        Self::io(format!("cannot {verb} {}", path.into().display()))
    }

    /// The message followed by all its causes.
    pub fn with_causes(&self) -> String {
        let mut text = self.to_string();
        let mut cause = std::error::Error::source(self);
        while let Some(inner) = cause {
            text.push_str(": ");
            text.push_str(&inner.to_string());
            cause = inner.source();
        }
        text
    }
}
