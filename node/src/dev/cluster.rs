//! [`DevCluster`]: starts, monitors, kills and restarts the nodes of a cluster on this machine. The nodes exit when
//! their standard input closes, so they cannot outlive this process.

mod assembly;
mod edges;
mod process;

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use conclave_client::config::settings::replace_private_file;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_common::text::Text;
use conclave_operations::HashState;
use conclave_server::admin::client as admin;
use conclave_server::admin::protocol::{AdminStatus, StateHash};
use conclave_server::membership::seed::SeedRole;
use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tokio::process::Command;
use tokio::time::{Instant, sleep, timeout_at};

use self::process::Process;
use super::layout::{EdgeLayout, Layout, NodeLayout, create_private_dir};
use super::options::{ClusterOptions, Reexec, create_layout, reuse_layout};

/// Time limit from the start of a node to its first response.
const START_DEADLINE: Duration = Duration::from_secs(30);
/// Time limit for stopping nodes before they are killed.
const STOP_DEADLINE: Duration = Duration::from_secs(10);
/// Polling interval while nodes start.
const POLL: Duration = Duration::from_millis(20);
/// Time limit for the status of a running node.
const ANSWER_DEADLINE: Duration = Duration::from_secs(1);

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
    process: Process,
}

/// A running cluster. Dropping it kills the nodes; [`DevCluster::stop`] stops them cleanly.
pub struct DevCluster {
    dir: PathBuf,
    /// Lock that prevents another cluster in the same directory.
    _lock: std::fs::File,
    temporary: Option<TempDir>,
    nodes: Vec<Arc<DevNode>>,
    edges: Vec<DevEdge>,
    reexec: Reexec,
    environment: Vec<(OsString, OsString)>,
    layout: Mutex<Layout>,
    account: String,
    admin_key: String,
}

struct DevEdge {
    layout: EdgeLayout,
    process: Process,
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
                    process: Process::default(),
                })
            })
            .collect();
        let mut cluster = Self {
            dir: folder,
            _lock: lock,
            temporary,
            nodes,
            edges: Vec::new(),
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
        let DevNode { layout, command_prefix, process } = &*self.nodes[index];
        process.launch(self.program(command_prefix), &layout.config(), &layout.log())
    }

    /// Sets the program that nodes run from their next start.
    pub fn set_program(&mut self, reexec: Reexec) {
        self.reexec = reexec;
    }

    fn program(&self, prefix: &[OsString]) -> Command {
        let mut argv = prefix.to_vec();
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
        let node = &self.nodes[index];
        run_to_end(self.program(&node.command_prefix), &node.layout.name, args, rest).await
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
        self.nodes[index].process.pid()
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
        self.nodes[index].process.wait_exited(STOP_DEADLINE).await;
        Ok(())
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
        // The edges stop first, while they can still deliver their audit records.
        self.stop_edges().await;
        for node in &self.nodes {
            node.process.request_stop();
        }
        let deadline = Instant::now() + STOP_DEADLINE;
        for index in 0..self.nodes.len() {
            let left = deadline.saturating_duration_since(Instant::now());
            if !self.nodes[index].process.wait_exited(left).await {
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

/// Runs a command of the node with this name, and returns its standard output.
async fn run_to_end(
    mut program: Command,
    name: &str,
    args: &[&str],
    rest: &[PathBuf],
) -> Result<Vec<u8>, Failure> {
    program.args(args).args(rest).stdin(Stdio::null()).kill_on_drop(true);
    let output = program.output().await.context(Exit::Failed, "cannot start a node")?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    Err(Failure::new(
        Exit::Failed,
        format!(
            "`conclave {}` failed on node {name}: {}",
            args.join(" "),
            String::from_utf8_lossy(&output.stderr).trim()
        ),
    ))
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
    log_failure(&format!("node {} exited unexpectedly", node.layout.name), &node.layout.log())
}

fn log_failure(message: &str, log: &Path) -> Failure {
    let heading = format!("{message}; the last lines of {}:", log.display());
    Failure::with_text(Exit::Failed, &Text::line(heading).then(last_log_lines(log)))
}
