//! Reads files of keys and values. Errors and warnings never quote a file, whose lines may be secrets.
//!
//! The server parses imported files, so the command line and the console cannot disagree.

mod dotenv;
mod entry;
mod expansion;
mod json;
pub(crate) mod read;
#[cfg(test)]
mod tests;
mod yaml;
