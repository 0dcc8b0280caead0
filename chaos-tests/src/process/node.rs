//! The process of one node: start, signal, stop. It exits with the harness, because it ends when its
//! standard input is closed.

use std::ffi::OsString;
use std::fs::{File, OpenOptions};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use conclave_server::membership::seed::SeedRole;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout};

use super::command::{HarnessError, nsenter_option};

/// How long a node may take to drain and exit after SIGTERM.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// How long it may take to freeze after SIGSTOP.
const FREEZE_TIMEOUT: Duration = Duration::from_secs(5);
/// How often that is checked.
const FREEZE_POLL_INTERVAL: Duration = Duration::from_millis(1);
/// State of a thread that a signal has stopped.
const STOPPED: u8 = b'T';

/// Name, role, address and files of a node.
#[derive(Debug, Clone)]
pub struct NodeSpec {
    /// Its name, such as `n1`.
    pub name: String,
    /// Its role.
    pub role: SeedRole,
    /// The site that it joins, if it is a voter in a cluster with sites.
    pub site: Option<&'static str>,
    /// Its address for clients and peers.
    pub address: IpAddr,
    /// Its directory, with configuration, master key and data.
    pub folder: PathBuf,
    /// The network namespace it runs in, if any.
    pub namespace: Option<String>,
    /// Slows the syncs of its server.
    pub disk_delay: Option<DiskDelay>,
}

/// A delay of `fsync` and `fdatasync`, injected by strace.
#[derive(Debug, Clone, Copy)]
pub struct DiskDelay {
    /// How long.
    pub ms: u32,
    /// One of so many calls of each thread is delayed.
    pub every: u16,
}

impl DiskDelay {
    /// The same command with delays. It keeps its process id, so signals reach the node.
    fn wrap(self, command: &Command) -> Result<Command, HarnessError> {
        let Self { ms, every } = self;
        let mut traced = Command::new(conclave_toolbox::program("strace")?);
        traced
            .args(["--daemonize", "--follow-forks", "--seccomp-bpf", "-qq", "--output=/dev/null"])
            .arg("--trace=fsync,fdatasync")
            .arg(format!("--inject=fsync,fdatasync:delay_enter={ms}ms:when={every}+{every}"))
            .arg(command.as_std().get_program())
            .args(command.as_std().get_args())
            .kill_on_drop(true);
        Ok(traced)
    }
}

/// The TCP port of every node's API; nodes differ by address.
pub const API_PORT: u16 = 8443;
/// The UDP port of every node's peer endpoint.
pub const PEER_PORT: u16 = 7443;

impl NodeSpec {
    /// Its network number: the last byte of its address.
    pub fn number(&self) -> u8 {
        match self.address {
            IpAddr::V4(address) => address.octets()[3],
            IpAddr::V6(address) => address.octets()[15],
        }
    }

    /// The node's configuration file.
    pub fn config(&self) -> PathBuf {
        self.folder.join("conclave.toml")
    }

    /// The node's data directory.
    pub fn data(&self) -> PathBuf {
        self.folder.join("data")
    }

    /// The file for its standard output and error.
    pub fn log(&self) -> PathBuf {
        // Outside its directory, so that it survives a power cut.
        self.folder.with_extension("log")
    }

    /// Panic messages in its log.
    pub fn panic_lines(&self) -> Vec<String> {
        let log = std::fs::read(self.log()).unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        let panics = log.lines().filter(|line| line.contains("panicked at"));
        panics.map(|line| format!("{}: {line}", self.name)).collect()
    }

    /// A `conclave` command in the node's namespace.
    pub fn command(&self, program: &Program, args: &[&str]) -> Command {
        let mut command = match &self.namespace {
            Some(namespace) => {
                let mut command = Command::new("nsenter");
                command.arg(nsenter_option(namespace)).arg(&program.path);
                command
            }
            None => Command::new(&program.path),
        };
        command.args(program.prefix_arg).args(args).kill_on_drop(true);
        command
    }
}

/// The program that runs nodes and their commands.
#[derive(Debug, Clone)]
pub struct Program {
    path: PathBuf,
    /// The first argument that makes this program behave as `conclave`.
    prefix_arg: Option<&'static str>,
}

impl Program {
    /// This program.
    ///
    /// # Errors
    /// When its path is unknown.
    pub fn this() -> std::io::Result<Self> {
        Ok(Self { path: std::env::current_exe()?, prefix_arg: Some("conclave") })
    }

    /// A `conclave` of any version.
    pub fn conclave(path: PathBuf) -> Self {
        Self { path, prefix_arg: None }
    }

    /// Its path.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

/// The process of a node, running or not.
#[derive(Debug)]
pub struct NodeProcess {
    /// Its configuration.
    pub spec: NodeSpec,
    /// Its id in the cluster, once it has one.
    pub id: u64,
    program: Program,
    environment: Vec<(&'static str, OsString)>,
    /// A command that prepares the server's environment, and then executes its remaining arguments.
    pub(crate) wrapper: Vec<String>,
    child: Option<Child>,
}

impl NodeProcess {
    /// A node that has not been started.
    pub fn new(place: NodeSpec, program: Program) -> Self {
        Self {
            spec: place,
            id: 0,
            program,
            environment: Vec::new(),
            wrapper: Vec::new(),
            child: None,
        }
    }

    /// Sets the program for the next start.
    pub fn set_program(&mut self, program: Program) {
        self.program = program;
    }

    /// Sets environment variables for the next start.
    pub fn set_environment(&mut self, environment: Vec<(&'static str, OsString)>) {
        self.environment = environment;
    }

    /// Its process id while it runs.
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().and_then(Child::id)
    }

    /// The processor time that it has used, in steps of 10 ms.
    pub(crate) fn cpu_time(&self) -> Result<Duration, HarnessError> {
        let stat =
            std::fs::read_to_string(format!("/proc/{}/stat", self.pid().unwrap_or_default()))?;
        let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
        let ticks: u64 =
            fields.skip(11).take(2).filter_map(|field| field.parse::<u64>().ok()).sum();
        Ok(Duration::from_millis(10 * ticks))
    }

    /// Starts the server without waiting until it is ready.
    ///
    /// # Errors
    /// When the process cannot be started.
    pub fn start(&mut self) -> Result<(), HarnessError> {
        let log: File = OpenOptions::new().create(true).append(true).open(self.spec.log())?;
        let config = self.spec.config();
        let config = config.to_string_lossy();
        let args = ["server", "--config", &config, "--end-with-stdin"];
        let mut command = self.spec.command(&self.program, &args);
        if let Some(delay) = self.spec.disk_delay {
            command = delay.wrap(&command)?;
        }
        if let Some((program, arguments)) = self.wrapper.split_first() {
            let inner = std::mem::replace(&mut command, Command::new(program));
            command
                .args(arguments)
                .arg(inner.as_std().get_program())
                .args(inner.as_std().get_args());
            command.kill_on_drop(true);
        }
        let child = command
            .envs(self.environment.iter().cloned())
            .stdin(std::process::Stdio::piped())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        self.child = Some(child);
        Ok(())
    }

    /// Sends a signal to its process.
    ///
    /// # Errors
    /// When it does not run.
    pub fn signal(&self, signal: Signal) -> Result<(), HarnessError> {
        let pid = self.pid().and_then(|pid| i32::try_from(pid).ok()).and_then(Pid::from_raw);
        let pid = pid.ok_or_else(|| HarnessError(format!("{} does not run", self.spec.name)))?;
        kill_process(pid, signal).map_err(|error| HarnessError(error.to_string()))
    }

    /// Freezes the process, so that it sends nothing more and no pending system call returns to it. Do
    /// this before a power cut: otherwise an fsync may succeed after the file system was shut down.
    ///
    /// # Errors
    /// When it does not run, or has not stopped in time.
    pub(super) async fn freeze(&self) -> Result<(), HarnessError> {
        // Once one thread has stopped, all others are stopping, too.
        self.stop_until(|states| states.contains(&STOPPED)).await
    }

    /// As [`Self::freeze`], and also waits for the system calls that are in progress.
    pub(crate) async fn freeze_all_threads(&self) -> Result<(), HarnessError> {
        self.stop_until(|states| states.iter().all(|state| *state == STOPPED)).await
    }

    async fn stop_until(&self, is_stopped: fn(&[u8]) -> bool) -> Result<(), HarnessError> {
        self.signal(Signal::STOP)?;
        let pid = self.pid().unwrap_or_default();
        let deadline = Instant::now() + FREEZE_TIMEOUT;
        while !is_stopped(&thread_states(pid)?) {
            if Instant::now() > deadline {
                return Err(HarnessError(format!("{} did not freeze", self.spec.name)));
            }
            sleep(FREEZE_POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Sends SIGKILL and waits until the process has exited.
    ///
    /// # Errors
    /// When it does not run.
    pub async fn kill(&mut self) -> Result<(), HarnessError> {
        self.signal(Signal::KILL)?;
        self.reap().await.map(drop)
    }

    /// Sends SIGTERM and waits until the process has drained and exited.
    ///
    /// # Errors
    /// When it does not run or does not end in time; it is then killed.
    pub async fn stop(&mut self) -> Result<std::process::ExitStatus, HarnessError> {
        self.signal(Signal::TERM)?;
        self.reap().await
    }

    /// Waits until the process has exited, so that it can be started again.
    ///
    /// # Errors
    /// When it does not run or does not end in time; it is then killed.
    pub async fn reap(&mut self) -> Result<std::process::ExitStatus, HarnessError> {
        let name = &self.spec.name;
        let mut child =
            self.child.take().ok_or_else(|| HarnessError(format!("{name} does not run")))?;
        if let Ok(status) = timeout(STOP_TIMEOUT, child.wait()).await {
            return Ok(status?);
        }
        child.kill().await?;
        Err(HarnessError(format!("{name} did not exit within {STOP_TIMEOUT:?}")))
    }

    /// The exit status, if the process has exited on its own.
    pub fn has_ended(&mut self) -> Option<std::process::ExitStatus> {
        self.child.as_mut().and_then(|child| child.try_wait().ok().flatten())
    }
}

/// The states of a process's threads, as letters of proc(5).
fn thread_states(pid: u32) -> Result<Vec<u8>, HarnessError> {
    let mut states = Vec::new();
    for thread in std::fs::read_dir(format!("/proc/{pid}/task"))? {
        // A thread may end meanwhile.
        let Ok(stat) = std::fs::read(thread?.path().join("stat")) else { continue };
        // The name before the state is in brackets and may contain any byte.
        let name_end = stat.iter().rposition(|byte| *byte == b')').unwrap_or_default();
        states.extend(stat.get(name_end + 2));
    }
    Ok(states)
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        // The process must exit before its file system and namespace are removed.
        let Some(mut child) = self.child.take() else { return };
        child.start_kill().ok();
        // Bounded: a process that was sent SIGKILL ends within milliseconds.
        for _ in 0..5_000 {
            if !matches!(child.try_wait(), Ok(None)) {
                break;
            }
            std::thread::park_timeout(Duration::from_millis(1));
        }
    }
}
