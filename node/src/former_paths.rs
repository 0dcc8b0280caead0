//! Re-exports the public modules that are now in nested crates.

#![doc(hidden)]

pub use conclave_client as client;
pub use conclave_common::{clock, exit, text};
pub use conclave_control as propose;
pub use conclave_server::audit::{events as audit_events, export as audit_export, refusals};
pub use conclave_server::cluster::{join, peer_service};
pub use conclave_server::data_dir::{self as node_dir, disk_space};
pub use conclave_server::membership::{members, seed};
pub use conclave_server::operations::{history, reload, seeds as seed_service};
pub use conclave_server::process::{metrics, telemetry};
pub use conclave_server::running_node::{self, peer_client};
pub use conclave_server::runtime::{lifecycle, watchdog};
pub use conclave_server::setup::{bootstrap, recover, reinitialize, restore};
pub use conclave_server::startup::compose;
pub use conclave_server::{backup, cluster_ca as certificates, config, jobs};

/// The admin socket.
pub mod admin {
    pub use conclave_server::admin::*;
    pub use conclave_server::operations::dispatch as server;
}

/// The master key.
pub mod unseal {
    pub use conclave_server::startup::master_key::*;
    pub use conclave_server::unseal::*;
}

/// The members' health and history.
pub mod monitor {
    pub use conclave_server::admin::cluster_history as history;
    pub use conclave_server::cluster::monitor as members;
}
