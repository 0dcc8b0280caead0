//! [`DevCluster`]: starts, monitors, kills and restarts the nodes of a cluster on this machine. The nodes exit when
//! their standard input closes, so they cannot outlive this process.

use std::ffi::OsString;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use conclave_client::config::settings::replace_private_file;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::model::feature_level;
use conclave_operations::{HashState, IssueSeed, NameSite, RemoveMember};
use conclave_server::admin::client as admin;
use conclave_server::admin::protocol::{AdminStatus, StateHash};
use conclave_server::membership::seed::SeedRole;
use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout_at};

use super::layout::{Layout, NodeLayout, RaftTiming, create_private_dir, free_addresses};

/// Time limit from the start of a node to its first response.
const START_DEADLINE: Duration = Duration::from_secs(30);
/// Time limit until all members have their role.
const ASSEMBLE_DEADLINE: Duration = Duration::from_mins(1);
/// Time limit for stopping nodes before they are killed.
const STOP_DEADLINE: Duration = Duration::from_secs(10);
/// Polling interval while nodes start.
const POLL: Duration = Duration::from_millis(20);
/// Time limit for the status of a running node.
const ANSWER_DEADLINE: Duration = Duration::from_secs(1);
/// Lifetime of seeds, which are used immediately.
const SEED_LIFE_S: u32 = 600;

/// How to start this program again as a child process.
#[derive(Debug, Clone)]
pub struct Reexec {
    /// The program.
    pub program: PathBuf,
    /// Arguments that make it behave as `conclave`.
    pub prefix_args: Vec<OsString>,
}

impl Reexec {
    /// The running program, with `prefix_args` before its arguments. The path goes through `/proc`, so that nodes
    /// keep running this version even if a rebuild replaces the file.
    pub fn current(prefix_args: Vec<OsString>) -> Self {
        let pid = std::process::id();
        Self { program: PathBuf::from(format!("/proc/{pid}/exe")), prefix_args }
    }
}

/// The options for a new node.
#[derive(Debug, Clone)]
pub struct NodeOptions {
    /// Its name, unique in the cluster.
    pub name: String,
    /// Its role. The first node must be a voter.
    pub role: SeedRole,
    /// Its site, if the cluster has sites. The site of the first node starts as the active one.
    pub site: Option<String>,
    /// Address to bind; the ports are fixed unless it is loopback.
    pub bind: IpAddr,
    /// A command that runs the node, such as `ip netns exec n1`.
    pub command_prefix: Vec<OsString>,
    /// Its directory; by default a directory with its name in that of the cluster.
    pub home: Option<PathBuf>,
}

impl NodeOptions {
    /// A node on loopback.
    pub fn loopback(name: impl Into<String>, role: SeedRole) -> Self {
        Self {
            name: name.into(),
            role,
            site: None,
            bind: IpAddr::V4(Ipv4Addr::LOCALHOST),
            command_prefix: Vec::new(),
            home: None,
        }
    }

    fn layout(&self, folder: &Path, (peer, api): (SocketAddr, SocketAddr)) -> NodeLayout {
        NodeLayout {
            name: self.name.clone(),
            role: self.role,
            site: self.site.clone(),
            peer,
            api,
            home: self.home.clone().unwrap_or_else(|| folder.join(&self.name)),
        }
    }
}

/// The options for a new cluster.
#[derive(Debug, Clone)]
pub struct ClusterOptions {
    /// Directory for all data; by default a temporary one, which is removed with the cluster.
    pub dir: Option<PathBuf>,
    /// The nodes; the first one creates the cluster.
    pub nodes: Vec<NodeOptions>,
    /// The account to create.
    pub account: String,
    /// How to start nodes.
    pub reexec: Reexec,
    /// The setting `console.files` of the nodes.
    pub console_files: Option<PathBuf>,
    /// Raft timing.
    pub timing: RaftTiming,
    /// Additional environment variables for the nodes.
    pub environment: Vec<(OsString, OsString)>,
}

impl ClusterOptions {
    /// `voters` and `followers` on loopback: `n1`…, `f1`….
    pub fn loopback(voters: u8, followers: u8, reexec: Reexec) -> Self {
        let nodes = (1..=voters)
            .map(|number| NodeOptions::loopback(format!("n{number}"), SeedRole::Voter))
            .chain(
                (1..=followers)
                    .map(|number| NodeOptions::loopback(format!("f{number}"), SeedRole::Follower)),
            )
            .collect();
        Self {
            dir: None,
            nodes,
            account: "dev".to_owned(),
            reexec,
            console_files: None,
            timing: RaftTiming::default(),
            environment: Vec::new(),
        }
    }

    /// As [`Self::loopback`], with `voters` in each of two sites: `a1`…, `b1`….
    pub fn two_sites(voters: u8, followers: u8, reexec: Reexec) -> Self {
        let voters = ["a", "b"].into_iter().flat_map(|site| {
            (1..=voters).map(move |number| NodeOptions {
                site: Some(site.to_owned()),
                ..NodeOptions::loopback(format!("{site}{number}"), SeedRole::Voter)
            })
        });
        let options = Self::loopback(0, followers, reexec);
        Self { nodes: voters.chain(options.nodes).collect(), ..options }
    }
}

/// A node in `nodes.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeSnapshot {
    /// Its name.
    pub name: String,
    /// `voter` or `follower`.
    pub role: SeedRole,
    /// Its site, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    /// `leader`, `standby`, `follower`…, or `down`.
    pub part: String,
    /// Its process id; `None` while it is down.
    pub pid: Option<u32>,
    /// URL of its API.
    pub url: String,
    /// Its data directory.
    pub data_folder: PathBuf,
    /// Its log file.
    pub log: PathBuf,
}

struct DevNode {
    layout: NodeLayout,
    command_prefix: Vec<OsString>,
    child: Mutex<Option<Child>>,
}

/// A running cluster. Dropping it kills the nodes; [`DevCluster::stop`] stops them cleanly.
pub struct DevCluster {
    dir: PathBuf,
    /// Lock that prevents another cluster in the same directory.
    _lock: std::fs::File,
    temporary: Option<TempDir>,
    nodes: Vec<Arc<DevNode>>,
    reexec: Reexec,
    environment: Vec<(OsString, OsString)>,
    layout: Mutex<Layout>,
    account: String,
    admin_key: String,
}

impl DevCluster {
    /// Starts a new cluster, or the existing one in `options.dir`. Returns when all nodes serve requests in their
    /// role and agree on the leader.
    ///
    /// # Errors
    /// When a node does not start; the message contains the end of its log.
    pub async fn start(options: ClusterOptions) -> Result<Self, Failure> {
        let (folder, temporary) = if let Some(folder) = &options.dir {
            create_private_dir(folder)?;
            let folder =
                std::fs::canonicalize(folder).context(Exit::Configuration, folder.display())?;
            (folder, None)
        } else {
            let temporary = tempfile::Builder::new()
                .prefix("conclave-dev-")
                .tempdir()
                .context(Exit::Failed, "cannot create a temporary directory")?;
            (temporary.path().to_owned(), Some(temporary))
        };
        let lock = lock_directory(&folder)?;
        let layout = match Layout::read(&folder)? {
            Some(layout) => reuse_layout(layout, &options)?,
            None => create_layout(&folder, &options)?,
        };
        let nodes = layout
            .nodes
            .iter()
            .zip(&options.nodes)
            .map(|(stored, node)| {
                Arc::new(DevNode {
                    layout: stored.clone(),
                    command_prefix: node.command_prefix.clone(),
                    child: Mutex::new(None),
                })
            })
            .collect();
        let mut cluster = Self {
            dir: folder,
            _lock: lock,
            temporary,
            nodes,
            reexec: options.reexec,
            environment: options.environment,
            account: layout.account.clone(),
            admin_key: layout.admin_key.clone().unwrap_or_default(),
            layout: Mutex::new(layout),
        };
        cluster.assemble().await?;
        cluster.write_nodes_file().await?;
        Ok(cluster)
    }

    async fn assemble(&mut self) -> Result<(), Failure> {
        let joined = self.layout().joined;
        if joined == 0 {
            self.init_cluster().await?;
        }
        let joined = self.layout().joined;
        for index in 0..joined {
            self.launch(index)?;
        }
        for index in 0..joined {
            self.wait_started(index).await?;
        }
        if let (1, Some(site)) = (joined, &self.nodes[0].layout.site) {
            self.name_first_site(site).await?;
        }
        for index in joined..self.nodes.len() {
            self.join(index).await?;
        }
        self.wait_assembled().await
    }

    /// Creates the cluster with the first node, and the account.
    async fn init_cluster(&mut self) -> Result<(), Failure> {
        let account = self.account.clone();
        let args = ["cluster", "init", "--output", "json", "--account", &account, "--config"];
        let out = self.run_command(0, &args, &[self.nodes[0].layout.config()]).await?;
        let founded: conclave_server::setup::bootstrap::InitResult =
            serde_json::from_slice(&out)
                .context(Exit::Failed, "cannot parse the output of `cluster init`")?;
        let key = founded.account.map(|account| account.api_key).ok_or_else(|| {
            Failure::new(Exit::Failed, "`cluster init` did not create an account")
        })?;
        let root = conclave_server::data_dir::NodeDir::new(&self.nodes[0].layout.data())
            .root_certificate();
        std::fs::copy(root, self.cert_file())
            .context(Exit::Failed, "cannot copy the root certificate")?;
        self.admin_key.clone_from(&key);
        let mut layout = self.layout();
        layout.admin_key = Some(key);
        layout.joined = 1;
        layout.write(&self.dir)
    }

    async fn name_first_site(&self, site: &str) -> Result<(), Failure> {
        let deadline = Instant::now() + ASSEMBLE_DEADLINE;
        while self.status(0).await?.level < feature_level::SITES && Instant::now() < deadline {
            sleep(POLL).await;
        }
        admin::send(&self.data_dir(0), &NameSite { name: site.to_owned() }).await.map(drop)
    }

    /// Lets node `index` join and starts it.
    async fn join(&self, index: usize) -> Result<(), Failure> {
        let node = &self.nodes[index].layout;
        let seed = node.home.join("join.seed");
        // The certificate of a follower must include the names of loopback.
        let names = match node.role {
            SeedRole::Voter => Vec::new(),
            SeedRole::Follower => ["localhost", "127.0.0.1"].map(str::to_owned).to_vec(),
        };
        let founder = self.nodes[0].layout.data();
        let request = IssueSeed {
            name: node.name.clone(),
            role: node.role,
            life_s: SEED_LIFE_S,
            group: None,
            names,
            cidr: Vec::new(),
            site: node.site.clone(),
        };
        let issued = admin::send(&founder, &request).await?;
        conclave_server::membership::seed::write(&issued, &seed)?;
        let args = ["cluster", "join", "--output", "json"];
        let config = OsString::from("--config");
        let rest = [config.into(), node.config(), "--seed".into(), seed.clone()];
        let joined = self.run_command(index, &args, &rest).await;
        std::fs::remove_file(&seed).context(Exit::Failed, "seed")?;
        joined?;
        self.launch(index)?;
        self.wait_started(index).await?;
        let mut layout = self.layout();
        layout.joined = index + 1;
        layout.write(&self.dir)
    }

    /// Joins a follower with the default timing, and returns its index. It may not serve clients yet.
    pub async fn add_follower(&mut self, name: &str) -> Result<usize, Failure> {
        let options = NodeOptions::loopback(name, SeedRole::Follower);
        let layout = options.layout(&self.dir, free_addresses(&[options.bind])?[0]);
        layout.write_config(
            &certificate_names(&self.layout().nodes),
            RaftTiming::default(),
            None,
        )?;
        self.layout().nodes.push(layout.clone());
        let node = DevNode { layout, command_prefix: Vec::new(), child: Mutex::new(None) };
        let index = self.nodes.len();
        self.nodes.push(Arc::new(node));
        self.join(index).await.map(|()| index)
    }

    /// Kills the last node, removes it from the cluster, and deletes its files.
    pub async fn remove_last(&mut self) -> Result<(), Failure> {
        let index = self.nodes.len() - 1;
        self.kill(index).await?;
        let NodeLayout { name: member, home, .. } = self.nodes[index].layout.clone();
        admin::send(&self.data_dir(0), &RemoveMember { member, lose_audit_records: false }).await?;
        self.nodes.pop();
        let mut layout = self.layout();
        layout.nodes.pop();
        layout.joined = index;
        layout.write(&self.dir)?;
        std::fs::remove_dir_all(&home).context(Exit::Failed, home.display())
    }

    /// Waits until all nodes are members, all voters of the active site vote, and all nodes know the leader.
    async fn wait_assembled(&self) -> Result<(), Failure> {
        let deadline = Instant::now() + ASSEMBLE_DEADLINE;
        let mut last = String::new();
        while Instant::now() < deadline {
            match self.missing_for_assembly().await {
                Ok(None) => return Ok(()),
                Ok(Some(missing)) => last = missing,
                Err(failure) => last = failure.message,
            }
            self.check_running()?;
            sleep(POLL).await;
        }
        Err(Failure::new(
            Exit::Unavailable,
            format!("the cluster was not ready within {ASSEMBLE_DEADLINE:?}: {last}"),
        ))
    }

    /// Why the cluster is not ready yet; `None` if it is.
    async fn missing_for_assembly(&self) -> Result<Option<String>, Failure> {
        let mut leaders = Vec::new();
        for index in 0..self.nodes.len() {
            let status = self.status(index).await?;
            if status.members.len() != self.nodes.len() {
                return Ok(Some(format!(
                    "{} reports {} of {} members",
                    status.name,
                    status.members.len(),
                    self.nodes.len()
                )));
            }
            for member in &status.members {
                let should_vote =
                    member.role == SeedRole::Voter && member.site == status.active_site;
                if member.votes != should_vote {
                    return Ok(Some(format!("{} is not a voter yet", member.name)));
                }
            }
            if status.sealed {
                return Ok(Some(format!("{} has no keyring yet", status.name)));
            }
            leaders.push(status.leader);
        }
        let first = leaders.first().copied().flatten();
        if first.is_none() || leaders.iter().any(|leader| *leader != first) {
            return Ok(Some("the nodes do not agree on a leader".to_owned()));
        }
        Ok(None)
    }

    fn check_running(&self) -> Result<(), Failure> {
        for (index, node) in self.nodes.iter().enumerate() {
            if self.pid(index).is_none() {
                return Err(exit_failure(node));
            }
        }
        Ok(())
    }

    /// Starts the process of node `index`, if it is not running.
    ///
    /// # Errors
    /// When the program cannot be started.
    pub fn launch(&self, index: usize) -> Result<(), Failure> {
        if self.pid(index).is_some() {
            return Ok(());
        }
        let node = &self.nodes[index];
        let log = std::fs::OpenOptions::new()
            .create(true)
            .append(true)
            .open(node.layout.log())
            .context(Exit::Failed, node.layout.log().display())?;
        let mut command = self.command(index);
        command
            .args(["server", "--end-with-stdin", "--config"])
            .arg(node.layout.config())
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(log)
            // Its own process group, so that Ctrl-C reaches only this process, which then stops the nodes cleanly.
            .process_group(0)
            .kill_on_drop(true);
        let child = command.spawn().context(Exit::Failed, "cannot start a node")?;
        *node.child.lock().unwrap_or_else(PoisonError::into_inner) = Some(child);
        Ok(())
    }

    /// Sets the program that nodes run from their next start.
    pub fn set_program(&mut self, reexec: Reexec) {
        self.reexec = reexec;
    }

    fn command(&self, index: usize) -> Command {
        let mut argv: Vec<OsString> = self.nodes[index].command_prefix.clone();
        argv.push(self.reexec.program.clone().into_os_string());
        argv.extend(self.reexec.prefix_args.iter().cloned());
        let mut command = Command::new(&argv[0]);
        command.args(&argv[1..]).envs(self.environment.iter().cloned());
        command
    }

    /// Runs a command of node `index` to its end, and returns its standard output.
    async fn run_command(
        &self,
        index: usize,
        args: &[&str],
        rest: &[PathBuf],
    ) -> Result<Vec<u8>, Failure> {
        let mut command = self.command(index);
        command.args(args).args(rest).stdin(Stdio::null()).kill_on_drop(true);
        let output = command.output().await.context(Exit::Failed, "cannot start a node")?;
        if output.status.success() {
            return Ok(output.stdout);
        }
        Err(Failure::new(
            Exit::Failed,
            format!(
                "`conclave {}` failed on node {}: {}",
                args.join(" "),
                self.nodes[index].layout.name,
                String::from_utf8_lossy(&output.stderr).trim()
            ),
        ))
    }

    async fn wait_started(&self, index: usize) -> Result<(), Failure> {
        let deadline = Instant::now() + START_DEADLINE;
        loop {
            if let Ok(Ok(_)) = timeout_at(deadline, self.status(index)).await {
                return Ok(());
            }
            if self.pid(index).is_none() || Instant::now() >= deadline {
                return Err(exit_failure(&self.nodes[index]));
            }
            sleep(POLL).await;
        }
    }

    /// The status of node `index`.
    ///
    /// # Errors
    /// When it does not answer.
    pub async fn status(&self, index: usize) -> Result<AdminStatus, Failure> {
        admin::status(&self.nodes[index].layout.data()).await
    }

    /// Hash of the state that node `index` has applied.
    ///
    /// # Errors
    /// When it does not answer.
    pub async fn state_hash(&self, index: usize) -> Result<StateHash, Failure> {
        admin::send(&self.nodes[index].layout.data(), &HashState {}).await
    }

    /// The current leader. All nodes are asked; the answer with the highest term wins.
    pub async fn leader(&self) -> Option<usize> {
        let mut found: Option<(u64, String)> = None;
        for index in 0..self.nodes.len() {
            if self.pid(index).is_none() {
                continue;
            }
            let Ok(Ok(status)) =
                tokio::time::timeout(Duration::from_millis(500), self.status(index)).await
            else {
                continue;
            };
            if status.part == "leader" && found.as_ref().is_none_or(|(term, _)| *term < status.term)
            {
                found = Some((status.term, status.name));
            }
        }
        let (_, name) = found?;
        self.nodes.iter().position(|node| node.layout.name == name)
    }

    /// The process id of node `index`, while it runs.
    pub fn pid(&self, index: usize) -> Option<u32> {
        let mut child = self.nodes[index].child.lock().unwrap_or_else(PoisonError::into_inner);
        let running = child.as_mut()?;
        if let Ok(None) = running.try_wait() {
            return running.id();
        }
        *child = None;
        None
    }

    /// Sends a signal to node `index`.
    ///
    /// # Errors
    /// When it is not running.
    pub fn signal(&self, index: usize, signal: Signal) -> Result<(), Failure> {
        let pid = self
            .pid(index)
            .and_then(|pid| i32::try_from(pid).ok())
            .and_then(Pid::from_raw)
            .ok_or_else(|| {
            Failure::new(Exit::NotFound, format!("{} is not running", self.name(index)))
        })?;
        kill_process(pid, signal).context(Exit::Failed, "signal")
    }

    /// Kills node `index` with SIGKILL, and waits until it has exited.
    ///
    /// # Errors
    /// When it was not running.
    pub async fn kill(&self, index: usize) -> Result<(), Failure> {
        self.signal(index, Signal::KILL)?;
        self.wait_exited(index, STOP_DEADLINE).await;
        Ok(())
    }

    async fn wait_exited(&self, index: usize, within: Duration) -> bool {
        let deadline = Instant::now() + within;
        while self.pid(index).is_some() {
            if Instant::now() >= deadline {
                return false;
            }
            sleep(Duration::from_millis(5)).await;
        }
        true
    }

    /// The nodes with their current state and process id.
    pub async fn nodes(&self) -> Vec<NodeSnapshot> {
        let mut nodes = Vec::with_capacity(self.nodes.len());
        for (index, node) in self.nodes.iter().enumerate() {
            let pid = self.pid(index);
            let status = self.status(index);
            let part = if pid.is_none() {
                "down".to_owned()
            } else if let Ok(Ok(status)) = tokio::time::timeout(ANSWER_DEADLINE, status).await {
                status.part
            } else {
                "starting".to_owned()
            };
            nodes.push(NodeSnapshot {
                name: node.layout.name.clone(),
                role: node.layout.role,
                site: node.layout.site.clone(),
                part,
                pid,
                url: node.layout.url(),
                data_folder: node.layout.data(),
                log: node.layout.log(),
            });
        }
        nodes
    }

    /// Updates `nodes.json` atomically.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub async fn write_nodes_file(&self) -> Result<Vec<NodeSnapshot>, Failure> {
        let nodes = self.nodes().await;
        let text = serde_json::to_vec_pretty(&nodes).context(Exit::Failed, "nodes.json")?;
        replace_private_file(&self.dir.join("nodes.json"), &text)?;
        Ok(nodes)
    }

    /// Stops all nodes at the same time and waits for them. Nodes that do not stop are killed.
    pub async fn stop(mut self) {
        for node in &self.nodes {
            // Closing standard input stops a node without a transfer of leadership.
            let mut child = node.child.lock().unwrap_or_else(PoisonError::into_inner);
            if let Some(child) = child.as_mut() {
                drop(child.stdin.take());
            }
        }
        let deadline = Instant::now() + STOP_DEADLINE;
        for index in 0..self.nodes.len() {
            let left = deadline.saturating_duration_since(Instant::now());
            if !self.wait_exited(index, left).await {
                tracing::warn!(node = self.name(index), "node did not stop in time; killing it");
                if let Err(failure) = self.kill(index).await {
                    tracing::debug!(%failure, "node has already stopped");
                }
            }
        }
        if let Some(temporary) = self.temporary.take()
            && let Err(error) = temporary.close()
        {
            tracing::warn!(%error, "cannot remove the temporary directory");
        }
    }

    /// How many nodes there are.
    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Always false.
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// The directory with all data of the cluster.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// PEM file with the root certificate.
    pub fn cert_file(&self) -> PathBuf {
        self.dir.join("root.pem")
    }

    /// The account.
    pub fn account(&self) -> &str {
        &self.account
    }

    /// API key of the account's `admin`.
    pub fn admin_key(&self) -> &str {
        &self.admin_key
    }

    /// Name of node `index`.
    pub fn name(&self, index: usize) -> &str {
        &self.nodes[index].layout.name
    }

    /// URL of node `index`'s API.
    pub fn url(&self, index: usize) -> String {
        self.nodes[index].layout.url()
    }

    /// Data directory of node `index`.
    pub fn data_dir(&self, index: usize) -> PathBuf {
        self.nodes[index].layout.data()
    }

    pub(super) fn config_file(&self, index: usize) -> PathBuf {
        self.nodes[index].layout.config()
    }

    /// `conclave dev` keeps the site of node `index` down while this file exists.
    pub(super) fn outage_file(&self, index: usize) -> Option<PathBuf> {
        self.nodes[index].layout.site.as_ref().map(|site| self.dir.join(format!("{site}.down")))
    }

    pub(super) fn policy_loaded(&self) -> bool {
        self.layout().policy_loaded
    }

    pub(super) fn set_policy_loaded(&self) -> Result<(), Failure> {
        let mut layout = self.layout();
        layout.policy_loaded = true;
        layout.write(&self.dir)
    }

    fn layout(&self) -> std::sync::MutexGuard<'_, Layout> {
        self.layout.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Locks the directory for this process.
fn lock_directory(folder: &Path) -> Result<std::fs::File, Failure> {
    let path = folder.join("dev.lock");
    let file = std::fs::OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(false)
        .open(&path)
        .context(Exit::Configuration, path.display())?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(std::fs::TryLockError::WouldBlock) => Err(Failure::new(
            Exit::Configuration,
            format!(
                "{} is in use by another `conclave dev` process; stop it, or specify a different --data directory",
                folder.display()
            ),
        )),
        Err(std::fs::TryLockError::Error(error)) => Err(error).context(Exit::Fault, path.display()),
    }
}

/// Reuses the layout of an earlier run if it has the same nodes. Rewrites their configuration files, so that new
/// timing options or a moved directory take effect.
fn reuse_layout(mut layout: Layout, options: &ClusterOptions) -> Result<Layout, Failure> {
    let before: Vec<_> = layout.nodes.iter().map(|node| (&node.name, node.role)).collect();
    let now: Vec<_> = options.nodes.iter().map(|node| (&node.name, node.role)).collect();
    if before != now {
        let had_sites = layout.nodes.iter().any(|node| node.site.is_some());
        let wants_sites = options.nodes.iter().any(|node| node.site.is_some());
        let (sites, flag) = match (had_sites, wants_sites) {
            (true, _) => (" in two sites", "--sites, "),
            (false, true) => (" in one site", "--sites, "),
            (false, false) => ("", ""),
        };
        let count = |role| before.iter().filter(|(_, of)| *of == role).count();
        return Err(Failure::new(
            Exit::Usage,
            format!(
                "the directory contains a cluster of {} voters{sites} and {} followers; \
                 set {flag}--voters and --followers to match, or use a different directory",
                count(SeedRole::Voter),
                count(SeedRole::Follower)
            ),
        ));
    }
    if let Some(folder) = &options.dir {
        let folder =
            std::fs::canonicalize(folder).context(Exit::Configuration, folder.display())?;
        for (stored, node) in layout.nodes.iter_mut().zip(&options.nodes) {
            stored.home = node.home.clone().unwrap_or_else(|| folder.join(&stored.name));
        }
    }
    let names = certificate_names(&layout.nodes);
    for node in &layout.nodes {
        node.write_config(&names, options.timing, options.console_files.as_deref())?;
    }
    Ok(layout)
}

fn create_layout(folder: &Path, options: &ClusterOptions) -> Result<Layout, Failure> {
    if options.nodes.first().is_none_or(|node| node.role != SeedRole::Voter) {
        return Err(Failure::new(Exit::Usage, "the first node must be a voter"));
    }
    let binds: Vec<IpAddr> = options.nodes.iter().map(|node| node.bind).collect();
    let nodes: Vec<NodeLayout> = options
        .nodes
        .iter()
        .zip(free_addresses(&binds)?)
        .map(|(node, addresses)| node.layout(folder, addresses))
        .collect();
    let names = certificate_names(&nodes);
    for node in &nodes {
        node.write_config(&names, options.timing, options.console_files.as_deref())?;
    }
    let layout = Layout {
        account: options.account.clone(),
        admin_key: None,
        nodes,
        joined: 0,
        policy_loaded: false,
    };
    layout.write(folder)?;
    Ok(layout)
}

/// The names in the cluster certificate: loopback, and every address in use.
fn certificate_names(nodes: &[NodeLayout]) -> Vec<String> {
    let mut names = vec!["localhost".to_owned(), "127.0.0.1".to_owned(), "::1".to_owned()];
    for node in nodes {
        let address = node.api.ip().to_string();
        if !names.contains(&address) {
            names.push(address);
        }
    }
    names
}

/// The last lines of a log.
fn last_log_lines(path: &Path) -> Text {
    const LINES: usize = 15;
    let text = std::fs::read(path).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    let text = text.unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    Text::lines(&lines[lines.len().saturating_sub(LINES)..])
}

/// The failure for a node that exited unexpectedly.
fn exit_failure(node: &DevNode) -> Failure {
    let (name, log) = (&node.layout.name, node.layout.log());
    let heading = format!("node {name} exited unexpectedly; the last lines of {}:", log.display());
    Failure::with_text(Exit::Failed, &Text::line(heading).then(last_log_lines(&log)))
}
