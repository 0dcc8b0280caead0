//! Carries out the requests of the admin socket. [`dispatch`] selects the operation.

pub mod certificates;
pub mod change;
pub mod dispatch;
pub mod history;
pub mod reload;
pub mod rewrap;
pub mod seeds;
