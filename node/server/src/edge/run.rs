//! Serves an edge until a signal or a fault.

use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::http::server::bind;
use conclave_api_core::services::MetricsText;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_storage::seal::MasterKey;
use tokio::signal::unix::Signal;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinSet, block_in_place};
use tokio::time::timeout;

use super::node::EdgeNode;
use super::{reporting, sync, upkeep};
use crate::admin::socket::{Incoming, listen, reply};
use crate::config::Config;
use crate::process::shutdown::{StopReason, wait_for_stop};
use crate::process::systemd;

/// How long running requests may delay the stop.
const DRAIN_DEADLINE: Duration = Duration::from_secs(20);
const NOT_A_MEMBER: &str = "this node is an edge: its status is at /health, it reads its configuration when it \
                            starts, and `conclave edge` manages it at the cluster";

pub(crate) async fn run(
    config: &Config,
    master: MasterKey,
    metrics_text: Arc<MetricsText>,
    (mut ends, mut hang_ups): (mpsc::UnboundedReceiver<StopReason>, Signal),
) -> Result<(), Failure> {
    let listen_on = |setting: &str, address| {
        bind(address).context(Exit::Configuration, format_args!("{setting} {address}"))
    };
    let listener = listen_on("api.listen", config.api.listen)?;
    let health =
        config.api.health_listen.map(|one| listen_on("api.health_listen", one)).transpose()?;
    let (node, replica) = block_in_place(|| EdgeNode::open(config, master, metrics_text))?;
    let node = Arc::new(node);
    let (api, version) = (config.api.listen, env!("CARGO_PKG_VERSION"));
    tracing::info!(host = ?node.host, %api, version, "edge.started");

    let (stop, stopped) = watch::channel(false);
    let until_stopped = || {
        let mut stopped = stopped.clone();
        async move { wait_for_stop(&mut stopped).await }
    };
    let service = conclave_api::api_service(node.app.clone());
    let https =
        tokio::spawn(conclave_api::serve(listener, node.tls.clone(), service, until_stopped()));
    if let Some(health) = health {
        let service = conclave_api::health_service(&node.app);
        tokio::spawn(conclave_api::serve_plain(health, service, until_stopped()));
    }
    let data = config.node.data.clone();
    let socket_stopped = stopped.clone();
    tokio::spawn(async move {
        let refuse = |request: Incoming, mut write| async move {
            reply(&mut write, request.spec, Err(Failure::new(Exit::Refused, NOT_A_MEMBER))).await
        };
        if let Err(failure) = listen(&data, socket_stopped, refuse).await {
            tracing::warn!(error = %failure, "admin.socket");
        }
    });
    let mut loops = JoinSet::new();
    loops.spawn(sync::follow(node.clone(), replica));
    loops.spawn(upkeep::keep_disk(node.clone()));
    loops.spawn(upkeep::scrub(node.clone()));
    let (for_reports, for_certificate) = (node.clone(), node.clone());
    loops.spawn(async move { match reporting::report(for_reports).await {} });
    loops.spawn(async move { match upkeep::keep_certificate(for_certificate).await {} });
    systemd::notify_running();
    loop {
        tokio::select! {
            _ = ends.recv() => break,
            _ = hang_ups.recv() => tracing::warn!("config.reload: restart an edge to apply its configuration"),
            Some(ended) = loops.join_next() => {
                node.app.drain();
                let failure = ended.unwrap_or_else(|panic| Failure::new(Exit::Fault, panic));
                tracing::error!(error = %failure, "node.fault");
                return Err(failure);
            }
        }
    }
    systemd::notify_stopping();
    node.app.drain();
    stop.send_replace(true);
    if timeout(DRAIN_DEADLINE, https).await.is_err() {
        tracing::warn!(limit = ?DRAIN_DEADLINE, "http.drain timed out");
    }
    loops.shutdown().await;
    tracing::info!("node.stopped");
    Ok(())
}
