//! The sessions of the web console, and the ways to start one.

pub mod directory_checks;
pub mod login_changes;
pub mod reauthentication;
pub mod session;
pub mod session_key;
pub mod ticket;
pub mod ways;
