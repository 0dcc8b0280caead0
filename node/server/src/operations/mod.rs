//! Carries out the requests of the admin socket. [`dispatch`] selects the operation.

pub mod certificates;
pub mod change;
pub mod dispatch;
mod exposure;
mod health;
pub mod history;
mod keys;
pub mod reload;
pub(crate) mod reporter;
pub mod rewrap;
pub mod seeds;
mod sites;
mod status;
mod time;
