//! Connects the `object_store` crate to the node's outbound client, obtains the credentials of cloud services, and
//! calls their key management services.

mod aws_file;
pub(crate) mod credentials;
pub(crate) mod error;
mod google_instance;
pub(crate) mod kms;
pub(crate) mod transport;
