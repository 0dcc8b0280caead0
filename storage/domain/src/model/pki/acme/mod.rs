//! ACME: accounts, orders, and the bindings that tie an account to a host. What an account gets are
//! the rights of its host at that moment.

pub mod command;
pub mod records;
