//! The JSON bodies of the HTTP API as plain data. The server writes these types, the client reads them, and the OpenAPI
//! document derives its schemas from them. This crate must not know about the state or about HTTP, so a body that
//! borrows from the state is defined next to the code that builds it.
//! The server and the client also share [`file_writer`] and [`api_key_form`].
//!
//! The name of a type is the name of its schema, and its comments are the descriptions there. Fields are written in the
//! order of their declaration. A new field needs `#[serde(default)]`, so that the client can read older servers.

pub mod access;
pub mod api_key_form;
pub mod audit;
pub mod authn;
pub mod certificates;
pub mod console;
pub mod destroy;
pub mod edge;
pub mod event_types;
pub mod field;
pub mod file_writer;
pub mod filters;
pub mod folders;
pub mod identities;
pub mod ids;
pub mod imports;
pub mod issuer_status;
pub mod issuers;
pub mod journal;
pub mod ldap_sync;
pub mod leases;
pub mod mfa;
pub mod moves;
pub mod operator;
pub mod policies;
pub mod policy_edits;
pub mod requests;
pub mod resources;
pub mod review;
pub mod secret_ids;
pub mod status;
pub mod time;
pub mod undo;
pub mod users;
pub mod v2;
pub mod vault;
pub mod webhooks;
