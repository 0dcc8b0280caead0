//! Logs with the results that a release computed for them. See `node/docs/development/recorded-logs.md`.

mod format;
mod recorder;
mod replay;
