//! The service mesh as clients of Consul's API know it: its CA, and intentions. The handlers are in
//! `routes::connect`; the node, which has the keys, signs behind [`conclave_api_core::pki::port::CertificateIssuer`].

pub(crate) mod csr;
pub(crate) mod intentions;
pub(crate) mod leaf;
pub mod port;
pub(crate) mod roots;
pub mod spiffe;

#[doc(hidden)]
pub use conclave_api_core::pki::mesh_settings as settings;
