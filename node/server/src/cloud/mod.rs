//! Connects the `object_store` crate to the node's outbound client, and obtains the credentials of cloud services.

mod aws_file;
pub(crate) mod credentials;
pub(crate) mod error;
mod google_instance;
pub(crate) mod transport;
