//! The services that handlers and background jobs share: state, consensus, keys, tokens, audit,
//! metrics.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use arc_swap::{ArcSwap, ArcSwapOption, Guard};
use bytes::Bytes;
use conclave_outbound::client::OutboundClient;
use conclave_storage::StorageError;
use tokio::sync::watch;

use crate::audit::Spool;
use crate::capacity::Capacity;
use crate::console::directory_checks::DirectoryChecks;
use crate::credentials::error::CredentialError;
use crate::credentials::passwords::PasswordService;
use crate::credentials::token_service::TokenService;
use crate::disk_space::StorageStatus;
use crate::edge_hub::limits::EdgeLimits;
use crate::edge_hub::port::EdgePort;
use crate::edge_hub::reports::EdgeReports;
use crate::error::ApiError;
use crate::http::limits::FailureLimiter;
use crate::journal_index::JournalIndex;
use crate::leases::LeasePort;
use crate::metrics::{ApiMetrics, RequestCounts};
use crate::page_cache::PageCache;
use crate::pki::fetches::FetchLog;
use crate::pki::inventory::count_behind;
use crate::pki::port::CertificateIssuer;
use crate::ports::StateVersion;
use crate::ports::{
    Cipher, CipherSource, Clock, ClusterPort, Proposer, RaftRole, SeedIssuer, StateStore,
};
use crate::settings::{Settings, SettingsError};

/// Renders the metrics of the whole process as Prometheus text.
pub type MetricsText = dyn Fn() -> String + Send + Sync;

/// Everything that the application is built from.
pub struct Dependencies {
    /// The state store.
    pub state: StateStore,
    /// Proposes commands to the cluster.
    pub proposer: Arc<dyn Proposer>,
    /// Opens and seals values; unavailable until the node is unsealed.
    pub ciphers: Arc<dyn CipherSource>,
    /// The wall clock.
    pub clock: Arc<dyn Clock>,
    /// Stores audit records.
    pub spool: Arc<Spool>,
    /// Renders `/metrics`; without it that path returns 404.
    pub metrics_text: Option<Arc<MetricsText>>,
    /// The settings.
    pub settings: Settings,
}

/// Why the application could not be built.
#[derive(Debug, thiserror::Error)]
pub enum AppError {
    /// The settings are invalid.
    #[error(transparent)]
    Settings(#[from] SettingsError),
    /// The dummy password hash could not be computed.
    #[error(transparent)]
    Credentials(#[from] CredentialError),
    /// The token-signing threads could not be started.
    #[error("cannot start the token-signing threads: {0}")]
    Signers(#[from] std::io::Error),
}

/// Shared by request handlers and background jobs.
pub struct Services {
    /// The replicated state.
    pub state: StateStore,
    /// Proposes commands to the cluster.
    pub proposer: Arc<dyn Proposer>,
    /// Provides the cipher once the node is unsealed.
    pub ciphers: Arc<dyn CipherSource>,
    /// The wall clock.
    pub clock: Arc<dyn Clock>,
    /// Stores audit records.
    pub spool: Arc<Spool>,
    /// Renders `/metrics`.
    pub metrics_text: Option<Arc<MetricsText>>,
    settings: ArcSwap<Settings>,
    /// Issues and verifies access tokens.
    pub tokens: TokenService,
    /// Hashes and verifies passwords.
    pub passwords: PasswordService,
    /// Limits failed logins.
    pub login_failures: FailureLimiter,
    /// Shares the node's capacity among requests.
    pub capacity: Capacity,
    /// What has been decoded from large log entries.
    pub page_cache: PageCache,
    /// Which parts of the journal concern whom.
    pub journal_index: JournalIndex,
    /// Calls servers that policies name. It refuses to connect in a rehearsal.
    pub outbound: Arc<OutboundClient>,
    /// As `outbound`, for calls that change nothing there, such as the check of a login. It works in a rehearsal.
    pub lookups: Arc<OutboundClient>,
    /// The metrics of requests.
    pub metrics: ApiMetrics,
    /// Renders the OpenAPI document.
    pub openapi: fn() -> Bytes,
    /// Set while the node shuts down: `/health` then reports not ready.
    draining: AtomicBool,
    /// Why the node is stuck, if it is.
    stuck: ArcSwapOption<&'static str>,
    has_invalid_certificate: AtomicBool,
    has_wrong_clock: AtomicBool,
    storage_status: ArcSwap<StorageStatus>,
    seed_issuer: OnceLock<Arc<dyn SeedIssuer>>,
    certificate_issuer: OnceLock<Arc<dyn CertificateIssuer>>,
    cluster_port: OnceLock<Arc<dyn ClusterPort>>,
    lease_port: OnceLock<Arc<dyn LeasePort>>,
    edge_port: OnceLock<Arc<dyn EdgePort>>,
    /// What edges have last reported to this member.
    pub edge_reports: EdgeReports,
    /// What each edge may cost this member.
    pub edge_limits: EdgeLimits,
    /// What directories last said about people in the web console.
    pub directory_checks: DirectoryChecks,
    /// Who has fetched declared certificates.
    pub fetches: FetchLog,
    /// The index of the last change of the mesh's CA, for those who wait for one.
    pub ca_changes: watch::Sender<u64>,
}

impl fmt::Debug for Services {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Services").finish_non_exhaustive()
    }
}

impl Services {
    /// Starts the services; `routes` are the route names for metrics.
    pub fn new(
        parts: Dependencies,
        routes: Vec<&'static str>,
        openapi: fn() -> Bytes,
    ) -> Result<Arc<Self>, AppError> {
        let Dependencies { state, proposer, ciphers, clock, spool, metrics_text, settings } = parts;
        settings.check()?;
        let client = || {
            OutboundClient::new(
                settings.outbound_networks.clone(),
                settings.outbound_time_max,
                settings.outbound_proxy.as_ref(),
            )
        };
        Ok(Arc::new(Self {
            tokens: TokenService::new(settings.signing_parallel_max, settings.signing_queue_max)?,
            passwords: PasswordService::new(
                settings.hashing_parallel_max,
                settings.hashing_queue_max,
            )?,
            login_failures: FailureLimiter::new(settings.failures_max, settings.failure_window),
            capacity: Capacity::new(&settings),
            page_cache: PageCache::default(),
            journal_index: JournalIndex::default(),
            outbound: Arc::new(client()),
            lookups: Arc::new(client().for_lookups()),
            metrics: ApiMetrics::new(routes),
            openapi,
            draining: AtomicBool::new(false),
            stuck: ArcSwapOption::empty(),
            has_invalid_certificate: AtomicBool::new(false),
            has_wrong_clock: AtomicBool::new(false),
            storage_status: ArcSwap::default(),
            seed_issuer: OnceLock::new(),
            certificate_issuer: OnceLock::new(),
            cluster_port: OnceLock::new(),
            lease_port: OnceLock::new(),
            edge_port: OnceLock::new(),
            edge_reports: EdgeReports::default(),
            edge_limits: EdgeLimits::default(),
            directory_checks: DirectoryChecks::default(),
            fetches: FetchLog::default(),
            ca_changes: watch::Sender::default(),
            state,
            proposer,
            ciphers,
            clock,
            spool,
            metrics_text,
            settings: ArcSwap::from_pointee(settings),
        }))
    }

    /// Replaces the settings. The caller has checked them.
    pub fn store_settings(&self, settings: Settings) {
        self.settings.store(Arc::new(settings));
    }

    /// The active settings.
    pub fn settings(&self) -> Guard<Arc<Settings>> {
        self.settings.load()
    }

    /// Makes `/health` report that this node is about to stop, so that load balancers stop using
    /// it.
    pub fn drain(&self) {
        self.draining.store(true, Ordering::Relaxed);
        // Requests that wait for a change end now.
        self.ca_changes.send_modify(|_index| {});
    }

    /// Reverts [`Self::drain`].
    pub fn cancel_drain(&self) {
        self.draining.store(false, Ordering::Relaxed);
    }

    /// Makes the health checks fail with this reason, or succeed again.
    pub fn set_stuck(&self, reason: Option<&'static str>) {
        self.stuck.store(reason.map(Arc::new));
    }

    /// The reason last set with [`Self::set_stuck`].
    pub fn stuck_reason(&self) -> Option<&'static str> {
        self.stuck.load().as_deref().copied()
    }

    /// Sets whether clients would reject the certificate of this node, which makes the health checks fail.
    pub fn set_invalid_certificate(&self, is_invalid: bool) {
        self.has_invalid_certificate.store(is_invalid, Ordering::Relaxed);
    }

    pub(crate) fn has_invalid_certificate(&self) -> bool {
        self.has_invalid_certificate.load(Ordering::Relaxed)
    }

    /// Sets whether the clock of this node makes logins fail, in which case the node is not ready.
    pub fn set_wrong_clock(&self, is_wrong: bool) {
        self.has_wrong_clock.store(is_wrong, Ordering::Relaxed);
    }

    pub(crate) fn has_wrong_clock(&self) -> bool {
        self.has_wrong_clock.load(Ordering::Relaxed)
    }

    /// Updates the free disk space and the reason why writes are refused, if they are.
    pub fn set_storage_status(&self, room: StorageStatus) {
        self.storage_status.store(Arc::new(room));
    }

    /// The status last set with [`Self::set_storage_status`].
    pub fn storage_status(&self) -> Arc<StorageStatus> {
        self.storage_status.load_full()
    }

    /// Whether the node is draining.
    pub fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Relaxed)
    }

    /// The refusal of a node that must not use its state.
    pub fn check_in_service(&self) -> Result<(), ApiError> {
        self.proposer.outage().map_or(Ok(()), |outage| Err(ApiError::unavailable(outage.reason())))
    }

    /// Whether requests that wait for a change must stop waiting.
    pub fn ends_waits(&self) -> bool {
        self.is_draining() || self.proposer.outage().is_some()
    }

    /// Sets the issuer of seeds. Only the first call has an effect.
    pub fn set_seed_issuer(&self, seeds: Arc<dyn SeedIssuer>) {
        if self.seed_issuer.set(seeds).is_err() {
            tracing::error!("a seed issuer is already set; ignoring the new one");
        }
    }

    /// Sets who tells about the cluster. Only the first call has an effect.
    pub fn set_cluster_port(&self, port: Arc<dyn ClusterPort>) {
        if self.cluster_port.set(port).is_err() {
            tracing::error!("a cluster port is already set; ignoring the new one");
        }
    }

    /// The port, or an error while the node is starting.
    pub fn cluster_port(&self) -> Result<Arc<dyn ClusterPort>, ApiError> {
        let port = self.cluster_port.get().cloned();
        port.ok_or(ApiError::unavailable("this node is still starting"))
    }

    /// Connects the routes with the lease job. Only the first call has an effect.
    pub fn set_lease_port(&self, port: Arc<dyn LeasePort>) {
        if self.lease_port.set(port).is_err() {
            tracing::error!("a lease port is already set; ignoring the new one");
        }
    }

    /// The way to the lease job, or an error while the node is starting.
    pub fn lease_port(&self) -> Result<Arc<dyn LeasePort>, ApiError> {
        self.lease_port.get().cloned().ok_or(ApiError::unavailable("this node is still starting"))
    }

    /// Connects the routes for edges with the node. Only the first call has an effect.
    pub fn set_edge_port(&self, port: Arc<dyn EdgePort>) {
        if self.edge_port.set(port).is_err() {
            tracing::error!("an edge port is already set; ignoring the new one");
        }
    }

    /// The port, or an error while the node is starting.
    pub fn edge_port(&self) -> Result<&dyn EdgePort, ApiError> {
        let port = self.edge_port.get().map(Arc::as_ref);
        port.ok_or(ApiError::unavailable("this node is still starting"))
    }

    /// The requests since the last call, without health checks.
    pub fn take_request_counts(&self) -> RequestCounts {
        self.metrics.take_counts()
    }

    /// The newest version of the state, without the temporary memberships that have expired by this node's clock.
    pub fn current_state(&self) -> Arc<StateVersion> {
        let version = self.state.current();
        let requests = version.view().state.access_requests();
        let now = requests.has_memberships().then(|| self.clock.now());
        match now.filter(|now| requests.has_expired_membership(*now)) {
            Some(now) => version.at(now),
            None => version,
        }
    }

    /// The refusal of writes by a follower that does not forward them.
    pub fn check_takes_writes(&self) -> Result<(), ApiError> {
        if self.proposer.role() == RaftRole::Follower && !self.settings().forward_writes {
            return Err(ApiError::ReadOnly { leader: self.voters_url() });
        }
        Ok(())
    }

    /// Where clients send the writes that this node refuses.
    pub fn voters_url(&self) -> Option<String> {
        self.settings().voters_url.clone().or_else(|| self.proposer.status().leader_url)
    }

    /// Counts the consumers of declared certificates that still use the one before. Reads from disk.
    ///
    /// # Errors
    /// When the audit chain cannot be read.
    pub fn count_consumers_behind(&self) -> Result<usize, StorageError> {
        let fetches = self.fetches.update(&self.state)?;
        let now = self.clock.now();
        Ok(self.state.read(|view| count_behind(view.state, &fetches, now)))
    }

    /// Sets the issuer for CAs that policy declares. Only the first call has an effect.
    pub fn set_certificate_issuer(&self, issuer: Arc<dyn CertificateIssuer>) {
        if self.certificate_issuer.set(issuer).is_err() {
            tracing::error!("a certificate issuer is already set; ignoring the new one");
        }
    }

    pub(crate) fn certificate_issuer(&self) -> Result<Arc<dyn CertificateIssuer>, ApiError> {
        let issuer = self.certificate_issuer.get().cloned();
        issuer.ok_or(ApiError::unavailable("this node is still starting"))
    }

    /// Wakes requests that wait for a change of the mesh's CA, if its index is another one or they must stop waiting.
    pub fn publish_ca_index(&self, index: u64) {
        self.ca_changes.send_if_modified(|known| {
            let has_changed = *known != index;
            *known = index;
            has_changed || self.ends_waits()
        });
    }

    /// The issuer of seeds, once the node has set it.
    pub fn seed_issuer(&self) -> Option<Arc<dyn SeedIssuer>> {
        self.seed_issuer.get().cloned()
    }

    /// The cipher, or an error while this node is sealed.
    pub fn cipher(&self) -> Result<Arc<Cipher>, ApiError> {
        self.ciphers.cipher().ok_or(ApiError::unavailable("this node is sealed"))
    }
}
