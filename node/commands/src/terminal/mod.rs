//! Confirmations and standard output of the operator's commands.

pub mod confirm;
pub mod stdout;
