//! The commands, by topic. Each module has the arguments of its commands, their requests and their output.

pub(crate) mod access;
pub(crate) mod authenticators;
mod folders;
pub(crate) mod identity;
pub(crate) mod import;
pub(crate) mod init;
pub(crate) mod journal;
pub(crate) mod leases;
pub(crate) mod login;
pub mod pki;
pub(crate) mod policy;
pub(crate) mod resources;
pub(crate) mod review;
pub(crate) mod run;
pub(crate) mod status;
pub(crate) mod variable;
pub(crate) mod watch;
