//! The command line without the server: the arguments of all commands that work over HTTPS or an admin socket, and the
//! output of the operator's commands. It must not know storage, Raft or the server's configuration. The server's program
//! adds the commands that need them.

pub mod audit;
mod audit_search;
pub mod backup;
pub mod cert;
pub mod client;
pub mod cluster;
pub mod cluster_cert;
mod cluster_haproxy;
mod cluster_history;
mod cluster_seed;
mod cluster_status;
pub mod commands;
mod completions;
pub mod config;
pub mod config_arg;
pub mod config_settings;
pub mod confirm;
pub mod connection;
pub mod exposure;
mod haproxy;
mod help;
pub mod history;
pub mod keys;
pub mod program;
mod search;
mod site;
mod site_lost;
mod site_status;
pub mod stdout;
mod usage_hints;
mod version;
