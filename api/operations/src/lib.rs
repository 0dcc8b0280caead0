//! What an operator can ask of a node: one table of operations, and the types of their requests and responses.
//!
//! The admin socket, the routes below `/cluster`, their OpenAPI entries and the command line are all derived from
//! [`TABLE`]. This crate must not know how a node carries out an operation.
//! `node/docs/development/add-an-operation.md` explains how to add one.

pub mod audit;
pub mod audit_terms;
pub mod cluster_history;
pub mod edge;
pub mod exposure;
pub mod health;
pub mod lost;
mod private_text;
pub mod results;
pub mod seed;
pub mod settings;
pub mod sites;
pub mod socket;
mod spec;
mod table;

pub use private_text::PrivateText;
pub use spec::{Description, Entry, Operation, Privilege, Route, Spec, Visitor};
pub use table::*;
