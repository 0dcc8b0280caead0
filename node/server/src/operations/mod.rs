//! Carries out the operations of [`conclave_operations`]. [`dispatch`] finds the operation for a request, `call` gives
//! it its caller and its audit record, and each other file implements one family.

mod accounts;
mod advice;
mod audit;
mod authenticator_advice;
mod backups;
mod call;
mod certificates;
mod change;
mod deletions;
pub mod dispatch;
mod edges;
mod exposure;
mod health;
pub mod history;
mod keys;
mod members;
pub(crate) mod port;
mod problem_metric;
pub mod reload;
pub(crate) mod remote;
mod rewrap;
pub mod seeds;
mod settings;
mod sites;
mod state;
mod status;
mod time;
mod unfence;
mod vault_advice;
