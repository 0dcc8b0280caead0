//! Formats of requests and responses: JSON, base64, timestamps, queries and Conjur's documents.

pub mod base64;
pub mod collation;
pub mod documents;
pub mod json;
pub mod path;
pub mod query;
pub mod unread;

pub use conclave_api_types::time;
