//! Runs `conclave server`: start, serve, drain, stop. SIGTERM and SIGINT first transfer leadership
//! and then let running requests finish. Damaged data makes it start again for a repair. Any other
//! fault ends the process, with a text that says what to do.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::Supervisor;
use conclave_operations::{PrivateText, Reload, Unseal, UnsealWithShare};
use conclave_pki::CaService;
use conclave_storage::Datadir;
use conclave_storage::seal::MasterKey;
use tokio::runtime::Handle;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout};

use super::fault_notice::FaultNotice;
use super::watchdog::{CHECK_INTERVAL, Watchdog, exit_process};
use super::{local_socket, restart};
use crate::config::Config;
use crate::data_dir::NodeDir;
use crate::jobs;
use crate::jobs::leases::LeaseService;
use crate::operations::dispatch::{self, Caller};
use crate::operations::port::Port;
use crate::operations::remote;
use crate::operations::seeds::SeedService;
use crate::process::shutdown::{StopReason, wait_for_stop, watch_stop_signals};
use crate::process::{limits, systemd, telemetry};
use crate::running_node::RunningNode;
use crate::startup::repair::{Repair, pending_damage, repair_if_damaged};
use crate::startup::waiting::{UnsealedBy, wait_for_master_key};

/// How long a leadership transfer may delay the stop.
const TRANSFER_DEADLINE: Duration = Duration::from_secs(3);
/// How long running requests may delay the stop.
const DRAIN_DEADLINE: Duration = Duration::from_secs(20);

/// If the same damage is reported again this soon, although the verification has found none, the node exits.
const FALSE_ALARM_WITHIN: Duration = Duration::from_mins(1);

/// What a server does when it finds its data damaged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnDamage {
    /// It executes its own command line again.
    Restart,
    /// It fails.
    Fail,
}

/// Runs a node until it is stopped.
///
/// # Errors
/// [`Exit::Fault`] when the disk or a key is damaged, or the node stopped because of a fault.
pub async fn serve(
    config: &Config,
    end_with_stdin: bool,
    on_damage: OnDamage,
) -> Result<(), Failure> {
    telemetry::start(&config.log);
    limits::forbid_core_dumps();
    limits::raise_open_files();
    let mut ends = watch_stop_signals(end_with_stdin)?;
    // As early as possible: a SIGHUP without a handler ends the process.
    let hang_ups = signal(SignalKind::hangup()).context(Exit::Failed, "signals")?;
    let recorder = crate::process::metrics::start().context(Exit::Failed, "metrics")?;
    let metrics_text = Arc::new(move || recorder.render());

    let (mut master, unsealed_by) = tokio::select! {
        unsealed = unseal(config) => unsealed?,
        _ = ends.recv() => return Ok(()),
    };
    if config.edge.is_some() {
        return Box::pin(crate::edge::run(config, master, metrics_text, (ends, hang_ups))).await;
    }
    let mut repaired = None;
    let building = async {
        repaired = Some((repair_if_damaged(config, &master).await?, Instant::now()));
        RunningNode::build_with_master_key(config, master.clone(), Some(metrics_text)).await
    };
    let built = tokio::select! {
        built = building => built,
        _ = ends.recv() => return Ok(()),
    };
    let (failure, notice) = match built.map(Arc::new) {
        Ok(node) => {
            let Err(failure) = run(&node, unsealed_by, ends, hang_ups).await else { return Ok(()) };
            // Nothing more may be acknowledged, so there is no draining.
            node.app.drain();
            master = node.with_master_key(MasterKey::clone);
            let notice = FaultNotice::of_running(&node);
            tokio::spawn(async move { node.core.raft.disconnect().await });
            (failure, notice)
        }
        Err(failure) => (failure, FaultNotice::of_files(config, &master)),
    };
    let may_restart = repaired.is_some_and(|(repair, at)| {
        repair != Repair::NothingFound || at.elapsed() >= FALSE_ALARM_WITHIN
    });
    if on_damage == OnDamage::Restart
        && may_restart
        && failure.exit == Exit::Fault
        && let Some(finding) = find_pending_damage(config).await
    {
        tracing::error!(finding, "storage.damaged: the node starts again to repair its data");
        let Err(error) = restart::restart(&master);
        tracing::error!(%error, "storage.damaged: cannot restart; the next start repairs the data");
    }
    if failure.exit == Exit::Fault {
        tracing::error!(error = %failure, "node.fault");
        if let Some(notice) = notice {
            notice.send(config, &failure.message).await;
        }
    }
    Err(failure)
}

async fn unseal(config: &Config) -> Result<(MasterKey, Option<UnsealedBy>), Failure> {
    // Check this before a person is asked for a passphrase.
    let folder = NodeDir::new(&config.node.data);
    drop(folder.read_identity(&config.node.name, config.edge.is_some())?);
    folder.ensure_not_recovering()?;
    // A later failure would be reported to the voters as that of the running member.
    Datadir::ensure_unused(&config.node.data).context(Exit::Fault, "data directory")?;
    match restart::inherited_master_key(&folder) {
        Some(master) => Ok((master, None)),
        None => wait_for_master_key(config).await,
    }
}

/// Another thread may still be saving the finding, and the disk may hang.
async fn find_pending_damage(config: &Config) -> Option<String> {
    let read = || {
        let config = config.clone();
        let read = tokio::task::spawn_blocking(move || pending_damage(&config));
        async { timeout(Duration::from_secs(1), read).await.ok()?.ok()? }
    };
    if let Some(finding) = read().await {
        return Some(finding);
    }
    tokio::time::sleep(Duration::from_millis(200)).await;
    read().await
}

/// Serves until a signal or a fault.
async fn run(
    node: &Arc<RunningNode>,
    unsealed_by: Option<UnsealedBy>,
    mut ends: mpsc::UnboundedReceiver<StopReason>,
    hang_ups: Signal,
) -> Result<(), Failure> {
    let (node, config) = (node.clone(), &*node.config());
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
    node.app.set_cluster_port(Arc::new(Port::new(&node)));
    LeaseService::install(&node);
    crate::running_node::edge_port::install(&node);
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
    let end = result?;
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
