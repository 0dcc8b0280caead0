//! Runs `conclave server`: start, serve, drain, stop. SIGTERM and SIGINT first transfer leadership
//! and then let running requests finish. A fault ends the process at once, with a text that says
//! what to do.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::Supervisor;
use conclave_operations::{PrivateText, Reload, Unseal, UnsealWithShare};
use conclave_pki::CaService;
use rustix::process::{DumpableBehavior, Resource, Rlimit, set_dumpable_behavior, setrlimit};
use tokio::runtime::Handle;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;
use tokio::time::timeout;

use super::local_socket;
use super::watchdog::{CHECK_INTERVAL, Watchdog, exit_process};
use crate::config::Config;
use crate::data_dir::NodeDir;
use crate::jobs;
use crate::jobs::leases::LeaseService;
use crate::operations::dispatch::{self, Caller};
use crate::operations::port::Port;
use crate::operations::remote;
use crate::operations::seeds::SeedService;
use crate::process::shutdown::{StopReason, wait_for_stop, watch_stop_signals};
use crate::process::{systemd, telemetry};
use crate::running_node::RunningNode;
use crate::startup::waiting::{UnsealedBy, wait_for_master_key};

/// How long a leadership transfer may delay the stop.
const TRANSFER_DEADLINE: Duration = Duration::from_secs(3);
/// How long running requests may delay the stop.
const DRAIN_DEADLINE: Duration = Duration::from_secs(20);

/// Runs a node until it is stopped.
///
/// # Errors
/// [`Exit::Fault`] when the disk or a key is damaged, or the node stopped because of a fault.
pub async fn serve(config: &Config, end_with_stdin: bool) -> Result<(), Failure> {
    telemetry::start(&config.log);
    forbid_core_dumps();
    let mut ends = watch_stop_signals(end_with_stdin)?;
    // As early as possible: a SIGHUP without a handler ends the process.
    let hang_ups = signal(SignalKind::hangup()).context(Exit::Failed, "signals")?;
    let recorder = crate::process::metrics::start().context(Exit::Failed, "metrics")?;
    let metrics_text = Arc::new(move || recorder.render());

    let building = async {
        // Check this before a person is asked for a passphrase.
        let folder = NodeDir::new(&config.node.data);
        drop(folder.read_node(&config.node.name)?);
        folder.ensure_not_recovering()?;
        let (master, unsealed_by) = wait_for_master_key(config).await?;
        let node = RunningNode::build_with_master_key(config, master, Some(metrics_text)).await?;
        Ok::<_, Failure>((node, unsealed_by))
    };
    let (ready, unsealed_by) = tokio::select! {
        node = building => node?,
        _ = ends.recv() => return Ok(()),
    };
    let node = Arc::new(ready);
    tracing::info!(
        node_id = node.identity.node_id,
        name = node.identity.name,
        cluster = node.identity.cluster_id,
        api = %config.api.listen,
        peer = %config.peer.listen,
        version = env!("CARGO_PKG_VERSION"),
        "node.started"
    );
    // Before the listeners: clients may be waiting there already.
    node.app.set_seed_issuer(SeedService::new(&node));
    let service_cas = CaService::new(Arc::<RunningNode>::downgrade(&node));
    node.app.set_certificate_issuer(service_cas.clone());
    node.app.set_cluster_port(Arc::new(Port(Arc::downgrade(&node))));
    LeaseService::install(&node);
    jobs::monitor::serve_observations(&node);
    crate::lost::install(&node);
    remote::install(&node);
    jobs::relocation::install(&node);
    if let Some(UnsealedBy { user, used_shares }) = unsealed_by {
        // A sealed node has no audit spool, so the operation is recorded now.
        let (node, caller, empty) =
            (node.clone(), Caller::Socket(user), PrivateText::new(String::new()));
        tokio::spawn(async move {
            if used_shares {
                dispatch::run(&node, &caller, UnsealWithShare { share: empty }).await.map(drop)
            } else {
                dispatch::run(&node, &caller, Unseal { passphrase: empty }).await.map(drop)
            }
        });
    }
    let (stop, stopped) = watch::channel(false);
    let http = tokio::spawn(serve_https(node.clone(), stopped.clone()));
    spawn_plain_listeners(&node, &stopped);
    let operator = tokio::spawn(dispatch::serve(node.clone(), stopped.clone()));
    if let Some(path) = local_socket::path(config, &node.identity) {
        let listener = local_socket::bind(&path)?;
        tokio::spawn(local_socket::serve(listener, node.app.clone(), path, stopped));
    }
    let mut jobs = Supervisor::start(&node.core.control, jobs::all_jobs(&node, &service_cas));
    let _watchdog = Watchdog::start(&node, Handle::current(), CHECK_INTERVAL, exit_process)
        .context(Exit::Failed, "cannot start the watchdog")?;
    systemd::notify_running();
    let result = tokio::select! {
        end = ends.recv() => Ok(end.unwrap_or(StopReason::Orphaned)),
        failure = jobs.fault() => Err(failure),
        never = reload_on(hang_ups, &node) => match never {},
        failure = wait_for_fault(&node) => Err(failure),
        result = operator => Err(match result {
            Ok(Err(failure)) => failure,
            Ok(Ok(())) | Err(_) => Failure::new(Exit::Fault, "the admin socket closed unexpectedly"),
        }),
    };
    let end = match result {
        Ok(end) => end,
        Err(failure) => {
            // Nothing more may be acknowledged, so there is no draining.
            tracing::error!(error = %failure, "node.fault");
            return Err(failure);
        }
    };
    tracing::info!(?end, "node.stopping");
    systemd::notify_stopping();
    node.app.drain();
    jobs.drain();
    if end == StopReason::Asked {
        let transfer = node.core.control.transfer_leadership(None, "this node is shutting down");
        if timeout(TRANSFER_DEADLINE, transfer).await.is_err() {
            tracing::warn!(limit = ?TRANSFER_DEADLINE, "leader.hand_over timed out");
        }
    }
    stop.send_replace(true);
    match timeout(DRAIN_DEADLINE, http).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::warn!(%error, "http.drain"),
        Err(_) => tracing::warn!(limit = ?DRAIN_DEADLINE, "http.drain timed out"),
    }
    drop(jobs);
    node.core.stop().await;
    tracing::info!("node.stopped");
    Ok(())
}

/// Serves the listeners without TLS until running requests are done, so that load balancers see the shutdown.
fn spawn_plain_listeners(node: &RunningNode, stopped: &watch::Receiver<bool>) {
    let listeners = [
        (node.take_health_listener(), conclave_api::health_service(&node.app)),
        (node.take_crl_listener(), conclave_api::crl_service(node.app.clone())),
    ];
    for (listener, service) in listeners {
        let Some(listener) = listener else { continue };
        let mut stopped = stopped.clone();
        let shutdown = async move { wait_for_stop(&mut stopped).await };
        tokio::spawn(conclave_api::serve_plain(listener, service, shutdown));
    }
}

async fn serve_https(node: Arc<RunningNode>, mut stopped: watch::Receiver<bool>) {
    let service = conclave_api::api_service(node.app.clone());
    let shutdown = async move { wait_for_stop(&mut stopped).await };
    // The listener was bound when the node was built.
    if let Some(listener) = node.take_listener() {
        conclave_api::serve(listener, node.tls.clone(), service, shutdown).await;
    } else {
        tracing::error!("the HTTPS listener is already in use");
    }
}

/// Reloads the configuration on every SIGHUP. The result is in the log and in the audit trail.
async fn reload_on(mut hang_ups: Signal, node: &RunningNode) -> Infallible {
    while hang_ups.recv().await.is_some() {
        drop(dispatch::run(node, &Caller::Signal, Reload {}).await);
    }
    std::future::pending().await
}

/// Waits until the storage fails.
async fn wait_for_fault(node: &RunningNode) -> Failure {
    let mut fault = node.core.fault.clone();
    let reason = fault.wait_for(Option::is_some).await.ok().and_then(|text| text.clone());
    Failure::new(Exit::Fault, reason.unwrap_or_else(|| "Raft has stopped".to_owned()))
}

/// Memory contains keys: no core dumps, and no access for other processes of the same user.
fn forbid_core_dumps() {
    let none = Rlimit { current: Some(0), maximum: Some(0) };
    if let Err(error) = setrlimit(Resource::Core, none) {
        tracing::warn!(%error, "cannot disable core dumps");
    }
    if let Err(error) = set_dumpable_behavior(DumpableBehavior::NotDumpable) {
        tracing::warn!(%error, "cannot make the process non-dumpable");
    }
}
