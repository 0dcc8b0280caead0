//! What an import from Conjur needs besides policy loads and values.

pub(crate) mod api_key;
pub(crate) mod host;
