//! The API keys and passwords of roles.

pub(crate) mod decide;
