//! The command line without the server: the arguments of all commands that work over HTTPS or an admin socket, and the
//! output of the operator's commands. It must not know storage, Raft or the server's configuration. The server's program
//! adds the commands that need them.
//!
//! [`program`] parses the command line and reports errors, [`commands`] dispatches the commands that both binaries
//! have, and [`client`] is the binary without the server. The commands share [`connection`], which reaches a node,
//! [`terminal`] and `search`. Every other module implements the command of its name.

pub mod audit;
pub mod backup;
pub mod cert;
pub mod client;
pub mod cluster;
pub mod commands;
pub mod config;
pub mod connection;
pub mod edge;
mod former_paths;
pub mod history;
pub mod keys;
pub mod program;
mod search;
mod site;
pub mod terminal;

#[doc(hidden)]
pub use former_paths::*;
