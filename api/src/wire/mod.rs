//! Formats of requests and responses: JSON, base64, timestamps, queries and Conjur's documents.

pub(crate) mod base64;
pub(crate) mod collation;
pub(crate) mod documents;
pub(crate) mod json;
pub(crate) mod path;
pub(crate) mod query;
pub(crate) mod time;
pub(crate) mod unread;
