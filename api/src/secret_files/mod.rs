//! Reads and writes files of keys and values. Errors and warnings never quote a file, whose lines may be secrets.
//!
//! The server parses imported files, so the command line and the console cannot disagree.

mod dotenv;
mod entry;
mod json;
mod quoting;
pub(crate) mod read;
#[cfg(test)]
mod tests;
pub(crate) mod write;
mod yaml;
