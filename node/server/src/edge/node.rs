//! Builds the parts of an edge from its data directory.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use arc_swap::ArcSwapOption;
use conclave_api::{App, Dependencies, ServerTls, Settings, Spool};
use conclave_api_core::edge::profile::Profile;
use conclave_api_core::edge::replica::Replica;
use conclave_api_core::edge_hub::port::ClusterFacts;
use conclave_api_core::services::MetricsText;
use conclave_api_core::settings::{ConsoleSettings, Kubernetes};
use conclave_common::clock::SystemClock;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::model::effect::{Effect, Row};
use conclave_domain::types::id::{ResourceKind, RoleId};
use conclave_domain::types::time::Clock as _;
use conclave_storage::seal::{Cipher, Keyring, MasterKey, RootKey};
use conclave_storage::{Datadir, FailPoints, StateStore, StorageError};
use tokio::sync::{Notify, watch};
use zeroize::Zeroizing;

use super::freshness::Freshness;
use super::link::{Link, Request, edge_key};
use super::progress::Progress;
use super::proposer::EdgeProposer;
use crate::cluster_ca::tls::server_certificates;
use crate::config::Config;
use crate::data_dir::NodeDir;

const TOO_LARGE: &str =
    "the part of this edge is too large, so it has no copy; grant it fewer secrets or hosts";
const NO_HOSTS: &str = "no host can log in to this edge; grant it the serve privilege on a host, a host factory \
                        or a policy, because on a group or layer it has no effect";

/// What the loops of an edge share.
pub(super) struct EdgeNode {
    pub(super) config: Config,
    pub(super) host: RoleId,
    pub(super) dir: NodeDir,
    pub(super) audit_dir: PathBuf,
    pub(super) master: MasterKey,
    pub(super) app: Arc<App>,
    pub(super) tls: Arc<ServerTls>,
    pub(super) link: Link,
    pub(super) freshness: Arc<Freshness>,
    pub(super) applied: watch::Sender<u64>,
    /// Notified when withdrawn data may be left in the files of the state.
    pub(super) remnants: Notify,
    key: Zeroizing<String>,
    /// The last error of each loop that is failing.
    problems: Mutex<BTreeMap<&'static str, String>>,
}

impl EdgeNode {
    /// Blocks on the disk.
    pub(super) fn open(
        config: &Config,
        master: MasterKey,
        metrics_text: Arc<MetricsText>,
    ) -> Result<(Self, Replica), Failure> {
        let dir = NodeDir::new(&config.node.data);
        let identity = dir.read_identity(&config.node.name, true)?;
        let host: RoleId =
            identity.edge.unwrap_or_default().parse().context(Exit::Fault, "node.json")?;
        let root_key = dir.root_key(&master)?;
        let datadir = Datadir::open(&config.node.data, FailPoints::new());
        let datadir = datadir.context(Exit::Fault, "data directory")?;
        let (state, cipher) = open_state(&datadir, &root_key).context(Exit::Fault, "storage")?;
        let replica = Replica::open(host.clone(), state.clone(), cipher.clone());
        let replica = replica.context(Exit::Fault, "storage")?;
        let has_copy = state.read(|view| Profile::stored(view.state, &host).is_some());
        let freshness = Arc::new(Freshness::open(&config.node.data, has_copy));
        let spool = Spool::open(&datadir.audit_dir(), config.audit.durability, SystemClock.now());
        let applied = watch::Sender::new(state.applied_index());
        let (shared, receiver) = (freshness.clone(), applied.subscribe());
        let parts = Dependencies {
            proposer: Arc::new(EdgeProposer {
                state: state.clone(),
                freshness: shared,
                applied: receiver,
            }),
            state,
            ciphers: Arc::new(ArcSwapOption::from(Some(cipher))),
            clock: Arc::new(SystemClock),
            spool: Arc::new(spool.context(Exit::Fault, "audit spool")?),
            metrics_text: Some(metrics_text),
            settings: settings(config, &host)?,
        };
        let tls =
            ServerTls::new(server_certificates(&dir.cluster_certificate(&master)?, &[])?, None);
        let tls = Arc::new(tls.context(Exit::Fault, "TLS for client connections")?);
        tls.set_proxy_protocol(config.api.proxy_protocol());
        let cluster = ClusterFacts {
            id: identity.cluster_id,
            roots_pem: dir.root_pem()?,
            ..ClusterFacts::default()
        };
        let node = Self {
            app: App::new(parts, &cluster.id).context(Exit::Configuration, "api")?,
            link: Link::new(config, &host, cluster)?,
            config: config.clone(),
            audit_dir: datadir.audit_dir(),
            key: edge_key(&root_key)?,
            remnants: Notify::new(),
            problems: Mutex::default(),
            host,
            dir,
            master,
            tls,
            freshness,
            applied,
        };
        *node.link.progress() = Progress::load(&config.node.data)?;
        node.follow_profile();
        Ok((node, replica))
    }

    pub(super) fn profile(&self) -> Option<Profile> {
        self.app.state.read(|view| Profile::stored(view.state, &self.host))
    }

    pub(super) fn follow_profile(&self) {
        let Some(profile) = self.profile() else { return };
        self.app.store_settings(profile.applied_to(Settings::clone(&self.app.settings())));
        let refusal = profile.is_too_large.then_some(TOO_LARGE);
        self.app.set_stuck(refusal);
        let has_hosts = self.app.state.read(|view| {
            let mut hosts = view.state.resources(None, Some(ResourceKind::Host));
            hosts.any(|(id, _)| *id != self.host)
        });
        self.note("permits", refusal.or((!has_hosts).then_some(NO_HOSTS)).map(str::to_owned));
        self.app.set_cluster(&profile.cluster.id);
        self.link.set_cluster(profile.cluster);
    }

    /// A request that no member answers whose state is older than the copy.
    pub(super) fn request(&self, moves: usize, route: &'static str, body: Vec<u8>) -> Request<'_> {
        let index = self.app.state.applied_index();
        Request { url: self.link.url(moves), route, key: &self.key, index, body }
    }

    /// Records the result of a loop's round, and logs it if it is new.
    pub(super) fn note(&self, task: &'static str, error: Option<String>) {
        let mut problems = self.problems.lock().unwrap_or_else(PoisonError::into_inner);
        match error {
            Some(error) if problems.get(task) != Some(&error) => {
                tracing::warn!(task, ?error, "edge.failing");
                problems.insert(task, error);
            }
            None if problems.remove(task).is_some() => tracing::info!(task, "edge.recovered"),
            Some(_) | None => {}
        }
    }

    /// What the cluster cannot see for itself. It does see that reports are missing.
    pub(super) fn problem(&self) -> Option<String> {
        let problems = self.problems.lock().unwrap_or_else(PoisonError::into_inner);
        let mut others = problems.iter().filter(|(task, _)| **task != "reporting");
        others.next().map(|(task, error)| format!("{task}: {error}"))
    }
}

fn settings(config: &Config, host: &RoleId) -> Result<Settings, Failure> {
    let own = config.api_settings()?;
    let first_url = config.edge.as_ref().and_then(|edge| edge.cluster_urls.first().cloned());
    Ok(Settings {
        edge: Some(host.clone()),
        voters_url: own.voters_url.clone().or(first_url),
        vault_account: Some(host.account().clone()),
        console: ConsoleSettings { enabled: false, ..own.console.clone() },
        // The Kubernetes cluster of the edge's own pod must not review the tokens of another one.
        kubernetes: Kubernetes { api_url: None, ..own.kubernetes.clone() },
        ..own
    })
}

/// The state is only a copy, so a damaged one is discarded.
fn open_state(
    datadir: &Datadir,
    root_key: &RootKey,
) -> Result<(StateStore, Arc<Cipher>), StorageError> {
    let state = match StateStore::open_copy(datadir) {
        Err(error @ StorageError::Corrupt { .. }) => {
            tracing::error!(%error, "storage.damaged: the edge discards its copy, and fetches it again");
            StateStore::discard_copy(datadir)?;
            StateStore::open_copy(datadir)?
        }
        opened => opened?,
    };
    let keyring = if let Some(stored) = state.read(|view| view.state.keyring().cloned()) {
        Keyring::unwrap(&stored, root_key)?
    } else {
        let keyring = Keyring::generate()?;
        state.write_copy(0, &[Effect::put(Row::Keyring(keyring.wrap(root_key)?))])?;
        keyring
    };
    Ok((state, Arc::new(Cipher::new(root_key, &keyring))))
}
