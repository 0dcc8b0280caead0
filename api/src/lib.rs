//! The HTTP API: parses untrusted requests, decides and responds. The only crate that uses axum.
//!
//! `http::server` accepts connections and hands each request to [`app`]. From there it goes down this
//! list. Modules import only from their own line or from lines below it:
//!
//! ```text
//! app, pipeline                     the steps of every request: limits, barrier, caller, handler, audit
//! parsers                           the parsers of requests, for fuzz targets
//! openapi, router                   finds the route of a request, and describes all routes
//! protocols                         for each API: its routes, its credential and its error format
//! routes                            one handler each
//! authn, ldap_sync, policy_load     who the caller is, and the larger pieces of work
//! health, request                   what a handler uses: context, permission, consistency, proposing
//! services                          what all requests share: state, consensus, cipher, tokens, metrics
//! settings                          what operators can change
//! credentials, ldap, outbound       tokens and passwords, and calls to other servers
//! connect                           documents and rules of the service mesh
//! audit, http, error, wire, ports   records, limits, errors and their statuses, formats, traits
//! ```
//! The rules themselves, such as permissions and policies, are in the crate `conclave_domain`.
//!
//! Invariants: no response is sent before its audit record is written; token, permission and value
//! of a read come from one view; a secret is in plain text only between the cipher and the response
//! body, never in an error, log or record; checks here are repeated when the log applies the
//! command; a resource that the caller may not see gets the same response, byte for byte, as one
//! that does not exist.

mod acme;
pub mod app;
pub mod audit;
mod authenticator_names;
mod authn;
mod capacity;
pub mod certificates;
pub mod connect;
mod console;
pub mod credentials;
pub mod disk_space;
pub mod error;
mod health;
pub mod http;
mod ldap;
pub mod ldap_sync;
pub mod metrics;
pub mod openapi;
mod outbound;
pub mod parsers;
mod pipeline;
mod policy_load;
pub mod ports;
mod protocols;
pub mod request;
pub mod router;
mod routes;
pub mod services;
pub mod settings;
mod wire;

pub use crate::http::proxy_protocol::ProxyProtocol;
pub use crate::http::sealed::{SealedReason, sealed_router};
pub use crate::http::server::{
    Certificates, ServerTls, accept_any_client_certificate, serve, serve_plain,
};
pub use crate::http::service::{HttpService, Peer};
pub use app::{App, api_service, health_service};
pub use audit::{Durability, Spool};
pub use outbound::server_call::ServerCall;
pub use outbound::system_roots::{NoSystemRoots, system_roots};
pub use services::{AppError, Dependencies, Services};
pub use settings::Settings;
