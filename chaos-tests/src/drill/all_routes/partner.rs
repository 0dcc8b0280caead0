//! The one outside server that the nodes can call.

use tokio::net::TcpListener;

use crate::process::cluster::ClusterConfig;

const SNAPSHOT_EVERY: u64 = 5_000;

/// Enables every route, and confines outbound calls to `partner`.
pub(super) fn cluster_config(partner: &str) -> ClusterConfig {
    let api_settings = format!(
        "dynamic_secrets_enabled = true\nseed_accounts = [\"chaos\"]\ncluster_accounts = [\"chaos\"]\n\
         outbound_networks = [\"127.0.0.1/32\"]\nsts_uri = \"{partner}\"\ngoogle_uri = \"{partner}\"\n"
    );
    ClusterConfig {
        snapshot_every: SNAPSHOT_EVERY,
        api_settings: api_settings.leak(),
        settings: "\n[connect]\naccount = \"chaos\"\n",
        ..ClusterConfig::default()
    }
}

/// Stands in for the servers that authenticators call.
pub(super) async fn close_connections(listener: &TcpListener) -> std::io::Error {
    loop {
        if let Err(error) = listener.accept().await {
            return error;
        }
    }
}
