//! The HTTP API: the request pipeline, the protocols, and a handler for each route. This crate must not know how a
//! node is configured, started or joined to its cluster, and it never holds the key of the cluster's CA.
//!
//! A request goes from [`app`] through `pipeline` to a handler in `routes`. [`router`] finds the route in the
//! tables of `protocols`, and [`openapi`] describes it. What handlers work with is in `conclave_api_core`.
//!
//! Invariants: no response is sent before its audit record is written; token, permission and value
//! of a read come from one view; a secret is in plain text only between the cipher and the response
//! body, never in an error, log or record; checks here are repeated when the log applies the
//! command; a resource that the caller may not see gets the same response, byte for byte, as one
//! that does not exist.

mod acme;
pub mod app;
pub mod connect;
mod console;
mod dynamic;
pub mod events;
mod footprint;
pub mod ldap_sync;
pub mod openapi;
pub mod parsers;
pub mod past;
mod pipeline;
mod policy_load;
mod protocols;
pub mod router;
mod routes;
mod sealed;
mod secret_files;
mod token_lifetime;

pub use crate::routes::audit::offboarding::edge::EdgeExposure;
pub use crate::sealed::{SealedReason, sealed_router};
pub use app::{App, api_service, crl_service, health_service};
pub use conclave_api_core::audit::{Durability, Spool};
pub use conclave_api_core::http::proxy_protocol::ProxyProtocol;
pub use conclave_api_core::http::server::{Certificates, ServerTls, serve, serve_plain};
pub use conclave_api_core::http::service::{HttpService, Peer};
pub use conclave_api_core::services::{AppError, Dependencies, Services};
pub use conclave_api_core::settings::Settings;
pub use conclave_outbound::client::server_call::ServerCall;

#[doc(hidden)]
pub use conclave_api_core::pki as certificates;
#[doc(no_inline)]
pub use conclave_api_core::{
    audit, credentials, disk_space, error, http, metrics, ports, request, services, settings,
};
