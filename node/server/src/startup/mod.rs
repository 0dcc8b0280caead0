//! Starts a node: obtains its master key, answers as a sealed node until then, and builds its parts.

pub mod compose;
pub mod master_key;
pub(crate) mod peer_credentials;
pub(crate) mod repair;
pub mod sealed_server;
pub(crate) mod waiting;
