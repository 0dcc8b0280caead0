//! Connections to servers that administrators name in policy or in settings: identity providers, directories,
//! Kubernetes clusters and Vaults. [`client`] restricts which addresses can be reached and limits time and size, and
//! [`ldap`] connects through it. This crate must not know about requests to Conclave, its state, or policy.

pub mod aws_xml;
pub mod client;
pub mod ldap;
pub mod lockout;
pub mod rehearsal;
pub mod sigv4;
