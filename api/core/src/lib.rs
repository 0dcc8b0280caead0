//! What every route and authenticator works with: the context of a request, the services that requests share,
//! credentials, audit records, errors and the listener. This crate must not know about any route or authenticator.
//!
//! Start with [`request`], which gives a handler its view of the state, its permits, and a way to propose commands.
//! [`services`] holds what outlives a request. [`ports`] and [`pki::port`] define what the server must provide.

pub mod acme;
pub mod activity;
pub mod audit;
pub mod authenticator_names;
pub mod blocking;
pub mod capacity;
pub mod commit;
pub mod console;
pub mod credentials;
pub mod disk_space;
pub mod edge;
pub mod edge_hub;
pub mod error;
pub mod health;
pub mod http;
pub mod journal_index;
pub mod leaderless;
pub mod leases;
pub mod metrics;
pub mod outage;
pub mod page_cache;
pub mod pki;
pub mod ports;
pub mod quota;
pub mod request;
pub mod services;
pub mod settings;
pub mod timeline;
pub mod wire;

pub use conclave_outbound::rehearsal;
