//! Builds all parts of a node and connects them.
//!
//! ```text
//! config, node.json, master key
//!   └─ Core: data directory → log, state → QUIC → Raft; root key → cipher; join service
//!        └─ RunningNode: Core + audit spool → HTTP API → HTTPS; admin socket; jobs
//! ```

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use arc_swap::{ArcSwap, ArcSwapOption};
use conclave_admin::level_hold::HOLD_FILE;
use conclave_api::App;
use conclave_api_core::audit::Spool;
use conclave_api_core::http::server::{ServerTls, bind};
use conclave_api_core::ports::RaftProposer;
use conclave_api_core::services::{Dependencies, MetricsText};
use conclave_common::clock::SystemClock;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::Control;
use conclave_domain::model::command::codec;
use conclave_domain::model::feature_level;
use conclave_domain::types::time::Clock;
use conclave_raft::node::metrics::RaftMetrics;
use conclave_raft::node::resume::MarkFile;
use conclave_raft::transport::{Quic, QuicSettings};
use conclave_raft::{RaftHandle, apply_committed};
use conclave_storage::seal::MasterKey;
use conclave_storage::{Datadir, FailPoints, LogStore, StateStore, StorageError};
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::master_key::master_key_now;
use super::peer_credentials::peer_credentials;
use super::repair::pending_damage;
use crate::cluster::control_host::ProcessHost;
use crate::cluster::member_monitor::MemberMonitor;
use crate::cluster::monitor::ClusterMonitor;
use crate::cluster::peer_service::PeerService;
use crate::cluster_ca::inventory::CertificateReports;
use crate::cluster_ca::tls::server_certificates;
use crate::config::Config;
use crate::data_dir::disk_space::DiskReserve;
use crate::data_dir::{NodeDir, NodeFile};
use crate::keys::KeyProvider;
use crate::membership::members::KnownMemberRecord;
use crate::membership::seed::SeedRole;
use crate::process::host::SystemHost;
use crate::process::raft_runtime::raft_runtime;
use crate::process::{job_metrics, site_metrics};
use crate::running_node::issuers::Issuers;
use crate::running_node::reseal_progress::ResealProgress;
use crate::running_node::rotations::Rotations;
use crate::running_node::{Core, RunningNode};

impl Core {
    /// Opens the stores, binds the QUIC endpoint and starts Raft. Refused calls of peers are
    /// recorded in the spool, if there is one.
    ///
    /// # Errors
    /// [`Exit::Fault`] when the disk or a key is damaged; the text says what to do.
    pub async fn start(
        config: &Config,
        node: &NodeFile,
        datadir: &Datadir,
        master: &MasterKey,
        spool: Option<Arc<Spool>>,
    ) -> Result<Self, Failure> {
        let folder = NodeDir::new(&config.node.data);
        let root_key = folder.root_key(master)?;
        let (tls, identity) = peer_credentials(&folder, node, master)?;
        if let Some(finding) = pending_damage(config) {
            let text =
                format!("{finding}: run `conclave server`, which repairs the data if it can");
            return Err(Failure::new(Exit::Fault, text));
        }
        // Opening verifies every record, which can take long and must not block the runtime.
        let (for_log, for_state) = (datadir.clone(), datadir.clone());
        let (is_follower, limit) = (node.role == SeedRole::Follower, config.reads.max_staleness);
        let log = tokio::task::spawn_blocking(move || {
            LogStore::open(&for_log).map(|(log, recovery)| {
                let open = || MarkFile::open(&for_log, &log, Arc::new(SystemHost), limit);
                (is_follower.then(open), log, recovery)
            })
        });
        let state = tokio::task::spawn_blocking(move || StateStore::open(&for_state));
        let (log, state) = tokio::try_join!(log, state).context(Exit::Fault, "storage")?;
        let (mark_file, log, recovery) =
            log.map_err(StorageError::with_remedy).context(Exit::Fault, "storage")?;
        let state = state.map_err(StorageError::with_remedy).context(Exit::Fault, "storage")?;
        let (for_log, for_state) = (log.clone(), state.clone());
        let replayed = tokio::task::spawn_blocking(move || apply_committed(&for_log, &for_state));
        let replayed = replayed.await.context(Exit::Fault, "storage")?;
        // First, because it explains why an entry could not be read.
        check_feature_level(&state)?;
        replayed.map_err(StorageError::with_remedy).context(Exit::Fault, "storage")?;
        tracing::info!(
            entries = recovery.entries,
            opens = recovery.open_count,
            applied = state.applied_index(),
            "storage.opened"
        );

        let keys = KeyProvider::new(state.clone(), root_key, identity.key.clone());
        let reset_secret = reset_secret(&identity.key);
        let runtime = raft_runtime().context(Exit::Failed, "cannot start the Raft threads")?;
        let quic = {
            let _on_raft_runtime = runtime.enter();
            Quic::bind(QuicSettings::new(config.peer.listen, reset_secret), &tls, identity)
        };
        let quic = quic.context(Exit::Configuration, "peer.listen")?;
        let mut raft_config = config.raft.raft_config(node.node_id);
        raft_config.followers_may_propose = config.reads.forward_writes;
        raft_config.known_members =
            node.known_members.iter().filter_map(KnownMemberRecord::to_known).collect();
        let (fault_told, fault) = watch::channel(None);
        // Later faults follow from the first.
        let stop = move |text: &str| {
            fault_told.send_modify(|fault| {
                fault.get_or_insert_with(|| text.to_owned());
            });
        };
        datadir.alarm().on_damage(stop.clone());
        let parts = conclave_raft::NodeParts {
            config: raft_config,
            log: log.clone(),
            state: state.clone(),
            mark_file,
            host: Some(Arc::new(SystemHost)),
            transport: Arc::new(quic),
            on_fatal_error: Arc::new(stop),
            check_command: Arc::new(codec::validate),
        };
        let raft = runtime.spawn(RaftHandle::start(parts)).await.context(Exit::Fault, "raft")?;
        let raft = raft.context(Exit::Fault, "raft")?;
        let reports = Arc::new(CertificateReports::default());
        let host = Arc::new(ProcessHost::new(spool.clone(), reports.clone()));
        let control = Control::new(raft.clone(), state.clone(), host);
        if state.read(|view| view.state.retention_time().is_none())
            && let Some(time) = folder.retention_time()?
        {
            control.clock().resume_retention(time);
        }
        let peers = PeerService::new(&control, keys.clone(), spool.is_some(), reports.clone());
        raft.set_service(peers.clone());
        Ok(Self {
            raft,
            control,
            log,
            state,
            keys,
            fault,
            peer_service: peers,
            peer_tls: tls,
            certificate_reports: reports,
        })
    }
}

/// Refuses to start a version that does not support the cluster's feature level.
fn check_feature_level(state: &StateStore) -> Result<(), Failure> {
    let level = state.read(|view| view.state.feature_level());
    if level > feature_level::NEWEST {
        let text = format!(
            "this cluster is at feature level {level}, but conclave {} supports only up to level \
             {}: start the node with the version that its peers run",
            env!("CARGO_PKG_VERSION"),
            feature_level::NEWEST
        );
        return Err(Failure::new(Exit::Configuration, text));
    }
    Ok(())
}

impl RunningNode {
    /// Builds the node in the configured data directory. Fails if a person or an HSM would have to
    /// be waited for to unseal it.
    ///
    /// # Errors
    /// What is wrong, and what to do.
    pub async fn build(
        config: &Config,
        metrics_text: Option<Arc<MetricsText>>,
    ) -> Result<Self, Failure> {
        let master = master_key_now(config).await?;
        Self::build_with_master_key(config, master, metrics_text).await
    }

    /// Builds the node with its master key.
    ///
    /// # Errors
    /// What is wrong, and what to do.
    pub async fn build_with_master_key(
        config: &Config,
        master: MasterKey,
        metrics_text: Option<Arc<MetricsText>>,
    ) -> Result<Self, Failure> {
        let folder = NodeDir::new(&config.node.data);
        let identity = folder.read_node(&config.node.name)?;
        if identity.is_rehearsal() {
            conclave_outbound::rehearsal::activate();
            tracing::warn!("node.rehearsal: this cluster changes nothing outside itself");
        }
        folder.ensure_not_recovering()?;
        folder.clear_setup_marker();
        // First of all: on a full disk, the stores need the reserved space to open.
        let cluster_monitor = ClusterMonitor::new(&config.node.name);
        let mut reserve = DiskReserve::new(&config.node.data, config.node.disk_reserve);
        if let Err(error) = reserve.adjust() {
            tracing::warn!(%error, "disk.room: cannot check the disk space");
        }
        let datadir = Datadir::open(&config.node.data, FailPoints::new())
            .map_err(StorageError::with_remedy)
            .context(Exit::Fault, "data directory")?;
        let audit_folder = datadir.audit_dir();
        let spool = Spool::open(&audit_folder, config.audit.durability, SystemClock.now())
            .context(Exit::Fault, "audit spool")?;
        let spool = Arc::new(spool);
        // Bound before Raft starts, so that a port in use is reported first.
        let listener = bind(config.api.listen)
            .context(Exit::Configuration, format_args!("api.listen {}", config.api.listen))?;
        let health_listener = bind_optional("api.health_listen", config.api.health_listen)?;
        let crl_listener = bind_optional("api.crl_listen", config.api.crl_listen)?;
        let presented = server_certificates(&folder.cluster_certificate(&master)?, &[])?;

        let core = Core::start(config, &identity, &datadir, &master, Some(spool.clone())).await?;
        // A directory that lost its spool must not reuse numbers that the chain already has.
        spool.start_after(core.state.read(|view| view.state.last_audit_sequence(identity.node_id)));
        let metrics_text = metrics_text.map(|render| {
            let (raft, meters) = (core.raft.clone(), RaftMetrics::new());
            let (control, peers) = (core.control.clone(), core.peer_service.clone());
            job_metrics::describe();
            let with_raft = move || {
                job_metrics::publish(&control, peers.divergence.problems().len());
                peers.backups.publish_metrics(control.now());
                meters.publish(&raft.status(), raft.fsync_wait());
                site_metrics::publish(&raft);
                render()
            };
            Arc::new(with_raft) as Arc<MetricsText>
        });
        let parts = Dependencies {
            state: core.state.clone(),
            proposer: Arc::new(RaftProposer::new(core.raft.clone())),
            ciphers: core.keys.clone(),
            clock: Arc::new(SystemClock),
            spool: spool.clone(),
            metrics_text,
            settings: config.api_settings()?,
        };
        let app = App::new(parts, &identity.cluster_id).context(Exit::Configuration, "api")?;
        let tls = ServerTls::new(presented, Some(app.certificate_demand()));
        let tls = Arc::new(tls.context(Exit::Fault, "TLS for client connections")?);
        tls.set_proxy_protocol(config.api.proxy_protocol());
        let is_held = config.node.data.join(HOLD_FILE).exists();
        core.peer_service.has_pending_hold.store(is_held, std::sync::atomic::Ordering::Release);
        core.peer_service.serve_health_of(&app, config.cluster.level_max);
        let config = watch::Sender::new(Arc::new(config.clone()));
        core.peer_service.serve_settings_of(config.subscribe());
        let master = Mutex::new(Arc::new(master));
        let listener = Mutex::new(Some(listener));
        let rotations = Rotations::default();
        let loaded = ArcSwapOption::empty();
        let resealing = ResealProgress::default();
        let node = Self {
            core,
            identity,
            config,
            dir: folder,
            master_key: master,
            app,
            spool,
            audit_dir: audit_folder,
            rotations,
            issuers: Issuers::default(),
            reseal_progress: resealing,
            exposed_secrets: 0.into(),
            expiring: ArcSwap::default(),
            last_leader_term: 0.into(),
            member_monitor: MemberMonitor::default(),
            cluster_monitor,
            disk_reserve: Mutex::new(reserve),
            tls,
            loaded_certificates: loaded,
            listener,
            health_listener: Mutex::new(health_listener),
            crl_listener: Mutex::new(crl_listener),
        };
        node.apply_stored_settings()?;
        Ok(node)
    }
}

fn bind_optional(
    setting: &str,
    address: Option<SocketAddr>,
) -> Result<Option<TcpListener>, Failure> {
    let Some(address) = address else { return Ok(None) };
    bind(address).map(Some).context(Exit::Configuration, format_args!("{setting} {address}"))
}

/// The secret for QUIC's stateless resets and connection ids. It must survive restarts and differ
/// between nodes, so it is derived from the node key: Ed25519 signatures are deterministic.
fn reset_secret(node_key: &conclave_raft::NodeKey) -> [u8; 32] {
    let signature = node_key.sign(b"conclave quic reset secret 1");
    let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, &signature);
    let mut secret = [0; 32];
    secret.copy_from_slice(digest.as_ref());
    secret
}
