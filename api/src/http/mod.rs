//! The listener: TLS, the PROXY protocol, client certificates, and limits for clients.

pub(crate) mod client_certificates;
pub mod limits;
pub(crate) mod proxy_protocol;
pub(crate) mod sealed;
pub mod server;
pub mod service;
