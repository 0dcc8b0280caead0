//! The API keys and passwords of roles.

mod decide;
mod effects;
pub(crate) mod issuers;
