//! The listener: TLS, the PROXY protocol, client certificates, and limits for clients.

pub(crate) mod client_certificates;
pub mod descriptors;
pub mod disconnect;
pub mod limits;
pub mod proxy_protocol;
pub mod server;
pub mod service;
