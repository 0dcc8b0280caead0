//! A cluster of real node processes, created with the public commands `cluster init`, `cluster seed`,
//! `cluster join` and `server`.

use std::fmt::Write as _;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use conclave_operations::HashState;
use conclave_server::admin::client as admin;
use conclave_server::admin::protocol::{AdminStatus, MemberStatus};
use conclave_server::data_dir::NodeDir;
use conclave_server::membership::seed::SeedRole;
use futures::future::join_all;
use rustix::process::Signal;
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tokio::time::{Instant, sleep, timeout};

use super::balancer::{Balancer, BalancerConfig, BalancerHost};
use super::ca::CertificateWithKey;
use super::client_tls::{client_config, client_config_builder, node_client};
use super::clock::Clocks;
use super::command::HarnessError;
use super::disk::Disk;
use super::ldap_server::LdapServer;
use super::network::NodeNetwork;
use super::node::{API_PORT, NodeProcess, NodeSpec, Program};
use super::regions::Regions;
pub use super::setup::{ClusterConfig, Environment, join_cluster, run_conclave};
use super::setup::{TLS_NAME, configuration, write_durably};
use crate::checker::convergence::NodeState;
use crate::history::Consistency;
use crate::node_client::{ApiResponse, Asked, CONNECT_TIMEOUT, Identity, NodeClient};
use crate::workload::LoadTarget;

/// The account that drills use.
pub const ACCOUNT: &str = "chaos";
/// Timeout of a request to the leader, including retries.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// Log entries that a healthy node may lag behind under load.
const MAX_LAG: u64 = 200;
/// The load balancer's number in the network.
const BALANCER_NUMBER: u8 = 200;
/// The LDAP server's number in the network, and its port.
const LDAP_NUMBER: u8 = 201;
const LDAP_PORT: u16 = 1636;
/// How long a cluster may take to be healthy after a fault has ended.
pub const HEALTH_TIMEOUT: Duration = Duration::from_mins(1);
/// How long members may take to reach the same applied index, and how often that is checked.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(15);
const CATCH_UP_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout of a status request. A paused node does not respond.
const STATUS_TIMEOUT: Duration = Duration::from_millis(400);
/// The minimum for timeouts on a machine that does other work, too.
const SHARED_MACHINE_TIMEOUT: Duration = Duration::from_secs(3);
/// Frequent polling would take the processor time that the nodes lack on such a machine.
const SHARED_MACHINE_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often a condition is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// A cluster of real nodes. Dropping it stops the nodes and removes mounts and namespaces.
pub struct Cluster {
    // Order matters: fields are dropped from first to last.
    /// The nodes, voters first.
    pub nodes: Vec<NodeProcess>,
    /// Their disks, by position in `nodes`, if they have their own.
    pub disks: Vec<Disk>,
    /// Their network, if they have their own.
    pub network: Option<NodeNetwork>,
    pub(crate) regions: Regions,
    pub(crate) clocks: Clocks,
    /// The administrator of [`ACCOUNT`].
    pub admin: Arc<Identity>,
    /// The pause between the status requests of [`Self::wait_for`].
    pub poll_interval: Duration,
    /// How long a node may take to respond to one of them.
    pub status_timeout: Duration,
    /// By position in `nodes`.
    clients: Vec<Arc<NodeClient>>,
    config: ClusterConfig,
    folder: tempfile::TempDir,
}

impl Cluster {
    /// Creates a cluster and waits until it is healthy.
    ///
    /// # Errors
    /// When any step fails; with its output.
    pub async fn create(config: ClusterConfig) -> Result<Self, HarnessError> {
        Self::create_with(config, Program::this()?).await
    }

    /// The same, with another program for the nodes.
    ///
    /// # Errors
    /// As [`Self::create`].
    pub async fn create_with(
        config: ClusterConfig,
        program: Program,
    ) -> Result<Self, HarnessError> {
        let folder = tempfile::Builder::new().prefix("conclave-chaos-").tempdir()?;
        let count = config.voters + config.followers;
        let network = match config.environment {
            Environment::Namespaces | Environment::Machines => Some(NodeNetwork::create(count)?),
            Environment::Loopback | Environment::Regions | Environment::OwnDisks => None,
        };
        let mut cluster = Self {
            nodes: Vec::new(),
            disks: Vec::new(),
            network,
            regions: Regions::default(),
            clocks: Clocks::default(),
            admin: Arc::new(Identity::new(ACCOUNT, "admin", "")),
            poll_interval: if config.shared_machine {
                SHARED_MACHINE_POLL_INTERVAL
            } else {
                POLL_INTERVAL
            },
            status_timeout: STATUS_TIMEOUT,
            clients: Vec::new(),
            config,
            folder,
        };
        cluster.status_timeout = cluster.timeout(STATUS_TIMEOUT);
        for number in 1..=count {
            let role = if number <= config.voters { SeedRole::Voter } else { SeedRole::Follower };
            let spec = cluster.node_spec(number, role);
            std::fs::create_dir_all(&spec.folder)?;
            if matches!(config.environment, Environment::OwnDisks | Environment::Machines) {
                cluster.disks.push(Disk::create(&spec.folder)?);
            }
            write_durably(&spec.config(), &configuration(&spec, config))?;
            cluster.nodes.push(NodeProcess::new(spec, program.clone()));
        }
        if config.environment == Environment::Regions {
            cluster.regions.connect(&cluster.nodes).await?;
        }
        cluster.init(&program).await?;
        for number in 1..cluster.nodes.len() {
            cluster.join(number, &program).await?;
        }
        cluster.wait_healthy().await?;
        Ok(cluster)
    }

    /// Lengthens a timeout that is meant for an otherwise idle machine, if this one is shared.
    pub fn timeout(&self, usual: Duration) -> Duration {
        if self.config.shared_machine { usual.max(SHARED_MACHINE_TIMEOUT) } else { usual }
    }

    /// Whether other work competes for the machine.
    pub(crate) fn is_on_shared_machine(&self) -> bool {
        self.config.shared_machine
    }

    pub(super) fn node_spec(&self, number: u8, role: SeedRole) -> NodeSpec {
        let name = format!("n{number}");
        let folder = self.folder.path().join(&name);
        let namespace = self.network.as_ref().map(|network| network.namespace(number));
        NodeSpec {
            name,
            role,
            site: None,
            address: self.address(number),
            folder,
            namespace,
            disk_delay: self.config.disk_delay,
        }
    }

    /// Initializes the cluster on the first node and starts it.
    async fn init(&mut self, program: &Program) -> Result<(), HarnessError> {
        let spec = &self.nodes[0].spec;
        let config = spec.config();
        let config = config.to_string_lossy();
        let init =
            ["--output", "json", "cluster", "init", "--config", &config, "--account", ACCOUNT];
        let output = run_conclave(spec, program, &init).await?;
        let result: serde_json::Value = serde_json::from_str(&output)
            .map_err(|error| HarnessError(format!("cluster init printed {output:?}: {error}")))?;
        let api_key = find_text(&result, "api_key")
            .ok_or_else(|| HarnessError(format!("cluster init printed no API key: {result}")))?;
        self.admin = Arc::new(Identity::new(ACCOUNT, "admin", api_key));
        self.nodes[0].start()?;
        self.wait_for("the first node to lead", |statuses| {
            statuses.iter().flatten().any(|status| status.part == "leader")
        })
        .await?;
        Ok(())
    }

    /// Joins one node, starts it, and waits until it has its role.
    async fn join(&mut self, number: usize, program: &Program) -> Result<(), HarnessError> {
        let spec = self.nodes[number].spec.clone();
        let founder = self.nodes[0].spec.data();
        if self.clients.is_empty() {
            let roots = NodeDir::new(&founder).root_pem()?;
            let tls = client_config(&roots)?;
            for (id, node) in (1_u64..).zip(&self.nodes) {
                // Placeholder ids: `update_ids` replaces them by those from the log.
                let client = node_client(id, node.spec.address, &tls)?;
                let client = client.with_connect_timeout(self.timeout(CONNECT_TIMEOUT));
                self.clients.push(Arc::new(client));
            }
        }
        join_cluster(&spec, program, &founder).await?;
        let (name, votes) = (spec.name.clone(), spec.role == SeedRole::Voter);
        self.nodes[number].start()?;
        self.wait_for("a joining node to get its role", |statuses| {
            statuses.iter().flatten().filter(|status| status.part == "leader").any(|status| {
                status.members.iter().any(|member| member.name == name && member.votes == votes)
            })
        })
        .await?;
        Ok(())
    }

    /// Adds a node that has yet to join and to be started. Returns its position. The number is its
    /// network number, which a removed node may have had before.
    ///
    /// # Errors
    /// When the network or the files cannot be created.
    pub fn add_node(
        &mut self,
        number: u8,
        name: &str,
        role: SeedRole,
    ) -> Result<usize, HarnessError> {
        if let Some(network) = &mut self.network {
            network.add(number)?;
        }
        let spec = NodeSpec { name: name.to_owned(), ..self.node_spec(number, role) };
        let spec = NodeSpec { folder: self.folder.path().join(name), ..spec };
        std::fs::create_dir_all(&spec.folder)?;
        write_durably(&spec.config(), &configuration(&spec, self.config))?;
        let address = SocketAddr::new(spec.address, API_PORT);
        self.clients.push(Arc::new(self.client(0)?.with_address(0, address)));
        self.nodes.push(NodeProcess::new(spec, Program::this()?));
        Ok(self.nodes.len() - 1)
    }

    /// Replaces a stopped voter whose disk is damaged, with the commands that its error message names.
    ///
    /// # Errors
    /// When a command fails; with its output.
    pub async fn rebuild(&mut self, position: usize) -> Result<(), HarnessError> {
        let program = Program::this()?;
        let leader = self.wait_leader(Some(position)).await?;
        let (spec, other) = (&self.nodes[position].spec, &self.nodes[leader].spec);
        let (seed, data) = (spec.folder.join("seed"), spec.data());
        if seed.exists() {
            std::fs::remove_file(&seed)?;
        }
        let (name, seed) = (&spec.name, seed.to_string_lossy());
        let (here, there) = (spec.config(), other.config());
        let (here, there) = (here.to_string_lossy(), there.to_string_lossy());
        let replace = ["--replace", name, "--name", name, "--role", "voter", "--out", &seed];
        let ask = [&["cluster", "seed", "--config", &there][..], &replace].concat();
        run_conclave(other, &program, &ask).await?;
        std::fs::remove_dir_all(data)?;
        let join = ["cluster", "join", "--config", &here, "--seed", &seed];
        run_conclave(spec, &program, &join).await?;
        self.nodes[position].start()
    }

    /// Stops a node that was removed from the cluster, and deletes its data.
    pub fn remove_node(&mut self, position: usize) {
        let node = self.nodes.remove(position);
        self.clients.remove(position);
        let folder = node.spec.folder.clone();
        drop(node);
        // Nobody needs its data, so ignore errors.
        std::fs::remove_dir_all(folder).ok();
    }

    /// The status of each node; none for those that do not respond.
    pub async fn statuses(&self) -> Vec<Option<AdminStatus>> {
        join_all(self.nodes.iter().map(|node| status_within(node.spec.data(), self.status_timeout)))
            .await
    }

    /// Waits until the statuses fulfil a condition.
    ///
    /// # Errors
    /// When they do not within [`HEALTH_TIMEOUT`]; with the last statuses.
    pub async fn wait_for(
        &self,
        what: &str,
        condition: impl Fn(&[Option<AdminStatus>]) -> bool,
    ) -> Result<Vec<Option<AdminStatus>>, HarnessError> {
        let start = Instant::now();
        loop {
            let statuses = self.statuses().await;
            if condition(&statuses) {
                return Ok(statuses);
            }
            if start.elapsed() > HEALTH_TIMEOUT {
                let mut text =
                    format!("timeout after {HEALTH_TIMEOUT:?} while waiting for {what}:");
                for (node, status) in self.nodes.iter().zip(&statuses) {
                    let log = log_tail(&node.spec.log());
                    write!(
                        text,
                        "\n{}: {}; log ends: {log}",
                        node.spec.name,
                        status_summary(status.as_ref())
                    )
                    .map_err(|error| HarnessError(error.to_string()))?;
                }
                return Err(HarnessError(text));
            }
            sleep(self.poll_interval).await;
        }
    }

    /// Simulates a power cut of a node: freezes the process, shuts down its disk, and kills it. The
    /// caller must then reap the process and restore the disk.
    ///
    /// # Errors
    /// When it does not run, or the disk cannot be shut down.
    pub async fn cut_power(&self, at: usize) -> Result<(), HarnessError> {
        self.nodes[at].freeze().await?;
        self.disks[at].cut_power()?;
        self.nodes[at].signal(Signal::KILL)
    }

    /// Makes every later access of a node to its disk fail, while the node keeps running. The caller must kill it
    /// before the disk is restored.
    ///
    /// # Errors
    /// As [`Self::cut_power`].
    pub async fn fail_disk(&self, at: usize) -> Result<(), HarnessError> {
        // A sync that is in progress would report success for data that is lost.
        self.nodes[at].freeze_all_threads().await?;
        self.disks[at].cut_power()?;
        self.nodes[at].signal(Signal::CONT)
    }

    /// Waits until all nodes run with their roles, agree on one leader, and have applied its whole log.
    /// Also updates the nodes' ids.
    ///
    /// # Errors
    /// As [`Self::wait_for`].
    pub async fn wait_healthy(&mut self) -> Result<Vec<AdminStatus>, HarnessError> {
        let voters = self.voters().len();
        let is_healthy = |statuses: &[Option<AdminStatus>]| {
            agreed_leader(statuses, 0).is_some_and(|leader| {
                let has_role = |member: &&MemberStatus| {
                    member.role == SeedRole::Voter
                        && member.votes == (member.site == leader.active_site)
                };
                leader.members.iter().filter(has_role).count() == voters
            })
        };
        let statuses = self.wait_for("a healthy cluster", is_healthy).await?;
        let statuses: Vec<AdminStatus> = statuses.into_iter().flatten().collect();
        self.update_ids(&statuses);
        Ok(statuses)
    }

    /// Waits until all nodes run, agree on one leader and are not far behind it, during a load.
    ///
    /// # Errors
    /// As [`Self::wait_for`].
    pub async fn wait_healthy_under_load(&self) -> Result<(), HarnessError> {
        let is_healthy =
            |statuses: &[Option<AdminStatus>]| agreed_leader(statuses, MAX_LAG).is_some();
        self.wait_for("a healthy cluster under load", is_healthy).await.map(drop)
    }

    /// Replaces placeholder ids by those from the log.
    fn update_ids(&mut self, statuses: &[AdminStatus]) {
        for ((node, client), status) in self.nodes.iter_mut().zip(&mut self.clients).zip(statuses) {
            if node.id != status.node_id {
                node.id = status.node_id;
                *client = Arc::new(client.with_node_id(status.node_id));
            }
        }
    }

    /// Waits until a node other than `except` leads, and returns its position.
    ///
    /// # Errors
    /// As [`Self::wait_for`].
    pub async fn wait_leader(&self, except: Option<usize>) -> Result<usize, HarnessError> {
        let leads = |(at, status): (usize, &Option<AdminStatus>)| {
            Some(at) != except && status.as_ref().is_some_and(|status| status.part == "leader")
        };
        let find = |statuses: &[Option<AdminStatus>]| statuses.iter().enumerate().position(leads);
        let statuses = self.wait_for("a leader", |statuses| find(statuses).is_some()).await?;
        find(&statuses).ok_or_else(|| HarnessError::new("there is no leader any more"))
    }

    /// The client of the node at a position.
    ///
    /// # Errors
    /// When there is no such node.
    pub fn client(&self, position: usize) -> Result<Arc<NodeClient>, HarnessError> {
        self.clients.get(position).cloned().ok_or_else(|| HarnessError::new("no such node"))
    }

    /// A new client of the node at a position that trusts these roots (PEM).
    ///
    /// # Errors
    /// When the roots cannot be read, or there is no such node.
    pub fn client_trusting(
        &self,
        position: usize,
        roots_pem: &str,
    ) -> Result<NodeClient, HarnessError> {
        let node = self.nodes.get(position).ok_or_else(|| HarnessError::new("no such node"))?;
        let client = node_client(node.id, node.spec.address, &client_config(roots_pem)?)?;
        Ok(client.with_connect_timeout(self.timeout(CONNECT_TIMEOUT)))
    }

    /// Starts HAProxy in front of the voters, and waits until all of them are up.
    ///
    /// # Errors
    /// When it cannot be started.
    pub async fn start_balancer(&mut self) -> Result<Balancer, HarnessError> {
        let numbers: Vec<u8> =
            self.voters().into_iter().map(|at| self.nodes[at].spec.number()).collect();
        self.start_balancer_for(&numbers).await
    }

    /// The same for voters with those network numbers, some of which may not exist yet.
    ///
    /// # Errors
    /// As [`Self::start_balancer`].
    pub async fn start_balancer_for(&mut self, numbers: &[u8]) -> Result<Balancer, HarnessError> {
        let host = self.add_balancer_host()?;
        let at = |number| SocketAddr::new(self.address(number), API_PORT);
        let voters: Vec<SocketAddr> = numbers.iter().map(|number| at(*number)).collect();
        let balancer = Balancer::start(&BalancerConfig {
            host,
            root_certificate: NodeDir::new(&self.nodes[0].spec.data()).root_certificate(),
            name: TLS_NAME,
            voters: &voters,
        })?;
        balancer.wait_up(self.voters().len(), HEALTH_TIMEOUT).await?;
        Ok(balancer)
    }

    /// Starts HAProxy with the output of `conclave cluster haproxy`.
    pub(crate) async fn start_generated_balancer(
        &mut self,
        program: &Program,
    ) -> Result<Balancer, HarnessError> {
        let (host, spec) = (self.add_balancer_host()?, &self.nodes[0].spec);
        let (config, bind) = (spec.config(), host.listen.to_string());
        let args = ["cluster", "haproxy", "--config", &config.to_string_lossy(), "--bind", &bind];
        let balancer =
            Balancer::start_with(&host, &run_conclave(spec, program, &args).await?, Vec::new())?;
        balancer.wait_checked(HEALTH_TIMEOUT).await?;
        Ok(balancer)
    }

    /// Prepares the place where HAProxy runs.
    pub(crate) fn add_balancer_host(&mut self) -> Result<BalancerHost, HarnessError> {
        if let Some(network) = &mut self.network {
            network.add(BALANCER_NUMBER)?;
        }
        Ok(BalancerHost {
            folder: self.folder.path().to_owned(),
            listen: SocketAddr::new(self.address(BALANCER_NUMBER), API_PORT),
            namespace: self.network.as_ref().map(|network| network.namespace(BALANCER_NUMBER)),
        })
    }

    /// Starts an LDAP server that nodes can reach even if they are isolated from their peers.
    ///
    /// # Errors
    /// When it cannot be started.
    pub async fn start_ldap_server(&mut self) -> Result<LdapServer, HarnessError> {
        if let Some(network) = &mut self.network {
            network.add(LDAP_NUMBER)?;
        }
        let namespace = self.network.as_ref().map(|network| network.namespace(LDAP_NUMBER));
        let listen = SocketAddr::new(self.address(LDAP_NUMBER), LDAP_PORT);
        LdapServer::start(listen, namespace.as_deref()).await
    }

    /// A TLS configuration with a client certificate.
    ///
    /// # Errors
    /// When the cluster's root, the certificate or its key cannot be read.
    pub fn tls_with_certificate(
        &self,
        shown: &CertificateWithKey,
    ) -> Result<Arc<rustls::ClientConfig>, HarnessError> {
        let fail = |error: &dyn std::fmt::Display| HarnessError(format!("certificate: {error}"));
        let roots = NodeDir::new(&self.nodes[0].spec.data()).root_pem()?;
        let leaf = CertificateDer::from_pem_file(&shown.certificate).map_err(|e| fail(&e))?;
        let key = PrivateKeyDer::from_pem_file(&shown.key).map_err(|error| fail(&error))?;
        let config = client_config_builder(&roots)?.with_client_auth_cert(vec![leaf], key);
        config.map(Arc::new).map_err(|error| fail(&error))
    }

    fn address(&self, number: u8) -> IpAddr {
        self.network.as_ref().map_or_else(|| loopback(number), |network| network.address(number))
    }

    /// The network numbers of all nodes.
    pub fn numbers(&self) -> Vec<u8> {
        self.nodes.iter().map(|node| node.spec.number()).collect()
    }

    /// All nodes as targets of a load, in order.
    ///
    /// # Errors
    /// When a node has no client yet.
    pub fn targets(&self) -> Result<Vec<LoadTarget>, HarnessError> {
        let target = |(at, node): (usize, &NodeProcess)| {
            let promise = match node.spec.role {
                SeedRole::Voter => Consistency::Linearizable,
                SeedRole::Follower => Consistency::Prefix,
            };
            Ok(LoadTarget { client: self.client(at)?, consistency: promise })
        };
        self.nodes.iter().enumerate().map(target).collect()
    }

    /// The nodes' network.
    ///
    /// # Errors
    /// When the nodes have no network of their own.
    pub fn network(&self) -> Result<&NodeNetwork, HarnessError> {
        self.network.as_ref().ok_or_else(|| HarnessError::new("the nodes have no own network"))
    }

    /// Position of the first follower.
    pub fn follower(&self) -> Option<usize> {
        self.followers().first().copied()
    }

    /// Positions of the voters.
    pub fn voters(&self) -> Vec<usize> {
        self.positions(SeedRole::Voter)
    }

    /// Positions of the followers.
    pub fn followers(&self) -> Vec<usize> {
        self.positions(SeedRole::Follower)
    }

    fn positions(&self, role: SeedRole) -> Vec<usize> {
        let nodes = self.nodes.iter().enumerate();
        nodes.filter(|(_, node)| node.spec.role == role).map(|(at, _)| at).collect()
    }

    /// Gets a new access token for the administrator.
    ///
    /// # Errors
    /// When the leader rejects the login; with its response.
    pub async fn log_in(&self) -> Result<(), HarnessError> {
        let token = self.request_leader("login", || self.admin.login_request()).await?;
        self.admin.store_token(&token);
        Ok(())
    }

    /// Gets a new access token, and declares variables in the root policy.
    ///
    /// # Errors
    /// When the leader rejects the policy; with its response.
    pub async fn declare_secrets(&self, names: &[Arc<str>]) -> Result<(), HarnessError> {
        self.log_in().await?;
        let mut text = String::with_capacity(names.len() * 24);
        for name in names {
            text.push_str("- !variable ");
            text.push_str(name);
            text.push('\n');
        }
        let load = || self.admin.policy_request(text.clone());
        self.request_leader("policy load", load).await.map(drop)
    }

    /// Sends a request to the leader until it returns 2xx. The request may take effect twice.
    ///
    /// # Errors
    /// On timeout; with the last response.
    pub async fn request_leader(
        &self,
        what: &str,
        asked: impl Fn() -> Asked,
    ) -> Result<ApiResponse, HarnessError> {
        let start = Instant::now();
        loop {
            let leader = self.client(self.wait_leader(None).await?)?;
            let failure = match leader.request(asked()).await {
                Ok(answer) if answer.status.is_success() => return Ok(answer),
                Ok(answer) => answer.summary(),
                Err(error) => error.to_string(),
            };
            if start.elapsed() > REQUEST_TIMEOUT {
                return Err(HarnessError(format!("{what}: {failure}")));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// The state hash of each node. Waits a while until all have the same applied index, because the
    /// last audit records may still be on their way into the log.
    ///
    /// # Errors
    /// When a node does not respond.
    pub async fn node_states(&self) -> Result<Vec<NodeState>, HarnessError> {
        let deadline = Instant::now() + CATCH_UP_TIMEOUT;
        loop {
            let states = self.current_node_states().await?;
            let first = states.first().map(|state| state.applied);
            let are_level = states.iter().all(|state| Some(state.applied) == first);
            if are_level || Instant::now() >= deadline {
                return Ok(states);
            }
            sleep(CATCH_UP_POLL_INTERVAL).await;
        }
    }

    /// All nodes are asked at once, because jobs can commit entries while a large state is hashed.
    async fn current_node_states(&self) -> Result<Vec<NodeState>, HarnessError> {
        let states = self.nodes.iter().map(|node| async move {
            let hash = admin::send(&node.spec.data(), &HashState {}).await?;
            let state_hash = conclave_domain::types::digest::unhex(&hash.state_hash)
                .ok_or_else(|| HarnessError(format!("invalid state hash: {}", hash.state_hash)))?;
            Ok(NodeState { node: hash.node_id, applied: hash.applied, state_hash })
        });
        futures::future::try_join_all(states).await
    }

    /// Panic messages in the nodes' logs.
    pub fn panic_lines(&self) -> Vec<String> {
        self.nodes.iter().flat_map(|node| node.spec.panic_lines()).collect()
    }

    /// Keeps the directory with the data and logs of all nodes after the drop.
    pub fn keep_folder(&mut self) -> PathBuf {
        self.folder.disable_cleanup(true);
        self.folder.path().to_owned()
    }
}

/// The leader, if all nodes respond and agree on it, and none differs from it by more than `max_lag` log entries.
fn agreed_leader(statuses: &[Option<AdminStatus>], max_lag: u64) -> Option<&AdminStatus> {
    let leader = statuses.iter().flatten().find(|status| status.part == "leader")?;
    let agrees = |status: &AdminStatus| {
        status.leader == Some(leader.node_id)
            && status.term == leader.term
            && status.applied.abs_diff(leader.last_log) <= max_lag
    };
    statuses.iter().all(|status| status.as_ref().is_some_and(agrees)).then_some(leader)
}

/// The status of the node with that data directory.
pub async fn status(data: PathBuf) -> Option<AdminStatus> {
    status_within(data, STATUS_TIMEOUT).await
}

async fn status_within(data: PathBuf, limit: Duration) -> Option<AdminStatus> {
    timeout(limit, admin::status(&data)).await.ok()?.ok()
}

/// A loopback address that is unique for each node and harness process.
fn loopback(number: u8) -> IpAddr {
    let pid = std::process::id();
    let byte = |shift: u32| u8::try_from((pid >> shift) & 0x7f).unwrap_or(0);
    Ipv4Addr::new(127, 64 + (byte(7) & 0x3f), byte(0) + 1, number).into()
}

/// The first string with that key, at any depth.
fn find_text<'a>(value: &'a serde_json::Value, key: &str) -> Option<&'a str> {
    match value {
        serde_json::Value::Object(fields) => fields
            .get(key)
            .and_then(serde_json::Value::as_str)
            .or_else(|| fields.values().find_map(|value| find_text(value, key))),
        serde_json::Value::Array(items) => items.iter().find_map(|item| find_text(item, key)),
        serde_json::Value::Null
        | serde_json::Value::Bool(_)
        | serde_json::Value::Number(_)
        | serde_json::Value::String(_) => None,
    }
}

fn status_summary(status: Option<&AdminStatus>) -> String {
    status.map_or_else(
        || "no response".to_owned(),
        |status| {
            format!(
                "{} in term {}, leader {:?}, last log {}, applied {}",
                status.part, status.term, status.leader, status.last_log, status.applied
            )
        },
    )
}

fn log_tail(log: &Path) -> String {
    let text = std::fs::read(log).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let lines: Vec<&str> = text.lines().rev().take(3).collect();
    lines.into_iter().rev().collect::<Vec<_>>().join(" | ")
}
