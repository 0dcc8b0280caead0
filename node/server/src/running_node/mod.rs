//! A running node: what its jobs and the handlers of requests work with. [`crate::startup::compose`] builds it.

mod as_member;
pub(crate) mod edge_port;
pub(crate) mod exposure;
pub(crate) mod issuers;
pub mod member;
pub mod peer_client;
pub mod pki;
pub mod reseal_progress;
pub mod rotations;
pub(crate) mod settings;

use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, AtomicU64};
use std::sync::{Arc, Mutex, PoisonError};

use arc_swap::{ArcSwap, ArcSwapOption};
use conclave_api::App;
use conclave_api_core::audit::Spool;
use conclave_api_core::http::server::ServerTls;
use conclave_api_core::settings::Settings;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::Control;
use conclave_raft::RaftHandle;
use conclave_raft::transport::Tls;
use conclave_storage::seal::MasterKey;
use conclave_storage::{LogStore, StateStore};
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::admin::protocol::Expiring;
use crate::cluster::member_monitor::MemberMonitor;
use crate::cluster::monitor::ClusterMonitor;
use crate::cluster::peer_service::PeerService;
use crate::cluster_ca::inventory::{CertificateReports, LoadedCertificates};
use crate::config::Config;
use crate::data_dir::disk_space::DiskReserve;
use crate::data_dir::{NodeDir, NodeFile};
use crate::keys::KeyProvider;
use crate::process::telemetry;
use crate::running_node::issuers::Issuers;
use crate::running_node::reseal_progress::ResealProgress;
use crate::running_node::rotations::Rotations;

/// The replicated part of a node: stores, consensus, keys.
pub struct Core {
    /// Raft.
    pub raft: RaftHandle,
    /// The time, the commit of changes, and the condition of the jobs.
    pub control: Control,
    /// The log.
    pub log: LogStore,
    /// The state.
    pub state: StateStore,
    /// The cluster's keys.
    pub keys: Arc<KeyProvider>,
    /// Why the storage has failed, if it has. The process must then end.
    pub fault: watch::Receiver<Option<String>>,
    /// Handles calls of other nodes.
    pub peer_service: Arc<PeerService>,
    /// TLS between nodes.
    pub peer_tls: Tls,
    /// What members have reported about their certificates.
    pub certificate_reports: Arc<CertificateReports>,
}

impl Core {
    /// Stops Raft and closes the log.
    pub async fn stop(&self) {
        self.raft.shutdown().await;
        if let Err(fault) = self.log.close() {
            tracing::warn!(%fault, "log.close");
        }
    }
}

/// A whole node, ready to serve.
pub struct RunningNode {
    /// The replicated part of the node.
    pub core: Core,
    /// Name and id of the node and its cluster.
    pub identity: NodeFile,
    /// Its configuration; some of it can change at run time.
    pub(crate) config: watch::Sender<Arc<Config>>,
    /// Its data directory.
    pub dir: NodeDir,
    /// Its master key. Locked while files are being sealed with it.
    pub(crate) master_key: Mutex<Arc<MasterKey>>,
    /// The HTTP API.
    pub app: Arc<App>,
    /// The node's own audit records.
    pub spool: Arc<Spool>,
    /// The directory of these records.
    pub audit_dir: PathBuf,
    /// State of rotations while this node leads.
    pub rotations: Rotations,
    /// State of database issuers while this node leads.
    pub(crate) issuers: Issuers,
    /// Progress of resealing old values while this node leads.
    pub reseal_progress: ResealProgress,
    /// The number of exposed secrets at the last scan.
    pub exposed_secrets: AtomicU32,
    /// What expires soon and cannot be renewed by Conclave, at the last scan.
    pub(crate) expiring: ArcSwap<Vec<Expiring>>,
    /// The term of the last leader that this node has heard of; 0 before the first.
    pub(crate) last_leader_term: AtomicU64,
    /// Health of the other members while this node leads.
    pub member_monitor: MemberMonitor,
    /// The members and their last day, as the leader has told them.
    pub cluster_monitor: ClusterMonitor,
    /// Disk space reserved for this node.
    pub disk_reserve: Mutex<DiskReserve>,
    /// TLS towards clients.
    pub tls: Arc<ServerTls>,
    /// The certificates that it has loaded from the state.
    pub loaded_certificates: ArcSwapOption<LoadedCertificates>,
    /// The HTTPS listener.
    pub(crate) listener: Mutex<Option<TcpListener>>,
    /// Plain HTTP listener for load balancers' health checks, if configured.
    pub(crate) health_listener: Mutex<Option<TcpListener>>,
    /// Plain HTTP listener for CRLs and CA certificates, if configured.
    pub(crate) crl_listener: Mutex<Option<TcpListener>>,
}

impl RunningNode {
    /// Its current configuration.
    pub fn config(&self) -> Arc<Config> {
        self.config.borrow().clone()
    }

    /// Notifies of configuration changes.
    pub fn watch_config(&self) -> watch::Receiver<Arc<Config>> {
        self.config.subscribe()
    }

    /// Reads `unseal.json`, and tells the other members which recovery shares cover this one.
    pub(crate) fn publish_coverage(&self) -> Result<(), Failure> {
        self.with_master_key(|_| {
            let read = self.dir.seal_config().map(|sealing| sealing.coverage());
            let coverage = read.as_ref().ok().cloned().flatten();
            self.core.peer_service.coverage.store(coverage.map(Arc::new));
            read.map(drop)
        })
    }

    /// Applies the settings that the cluster has stored.
    pub(crate) fn apply_stored_settings(&self) -> Result<(), Failure> {
        // Read under the lock, so that older values cannot replace newer ones.
        self.reconfigure(None, |config| {
            let settings = self.core.state.read(|view| view.state.cluster_settings().cloned());
            config.with_cluster(&settings.unwrap_or_default().stored, &[])
        })
    }

    /// Replaces the configuration if `change` returns one, and lets the API and every job see it at once. `base` has
    /// the API's settings that were read from other files; by default they stay.
    pub(crate) fn reconfigure(
        &self,
        base: Option<Settings>,
        change: impl FnOnce(&Config) -> Option<Config>,
    ) -> Result<(), Failure> {
        let mut result = Ok(());
        let has_changed = self.config.send_if_modified(|config| {
            let Some(next) = change(config) else { return false };
            let base = base.unwrap_or_else(|| Settings::clone(&self.app.settings()));
            result = self.app.change_settings(next.applied_to(base));
            if result.is_ok() {
                self.tls.set_proxy_protocol(next.api.proxy_protocol());
                self.spool.set_durability(next.audit.durability);
                telemetry::change_level(&next.log.level);
                *config = Arc::new(next);
            }
            result.is_ok()
        });
        if has_changed {
            self.core.control.wake(|_| true);
        }
        result.context(Exit::Configuration, "api")
    }

    /// Its master key.
    pub fn master_key(&self) -> Arc<MasterKey> {
        self.master_key.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Runs `work` while the master key cannot be replaced.
    pub(crate) fn with_master_key<T>(&self, work: impl FnOnce(&MasterKey) -> T) -> T {
        work(&self.master_key.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Replaces the master key, once `reseal` has sealed all files with the new one.
    pub(crate) fn replace_master_key(
        &self,
        new: MasterKey,
        reseal: impl FnOnce(&MasterKey, &MasterKey) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let mut master = self.master_key.lock().unwrap_or_else(PoisonError::into_inner);
        reseal(&master, &new)?;
        *master = Arc::new(new);
        Ok(())
    }

    /// Takes the HTTPS listener, to serve it. Returns it only once.
    pub fn take_listener(&self) -> Option<TcpListener> {
        self.listener.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// Takes the health check listener, if there is one. Returns it only once.
    pub fn take_health_listener(&self) -> Option<TcpListener> {
        self.health_listener.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// Takes the listener for CRLs, if there is one. Returns it only once.
    pub fn take_crl_listener(&self) -> Option<TcpListener> {
        self.crl_listener.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}
