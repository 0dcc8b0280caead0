//! Runs servers under test as child processes. They are stopped when their guard is dropped, and killed by the kernel
//! if this process dies.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tokio::time::Instant;

use crate::error::BenchError;
use crate::metrics::usage;

const STOP_TIMEOUT: Duration = Duration::from_secs(5);
const LOG_TAIL_BYTES: usize = 1500;

/// A running server.
pub(crate) struct ServerProcess {
    name: String,
    child: Child,
    log: PathBuf,
}

impl ServerProcess {
    /// Starts a program with its output in `folder/name.log`.
    ///
    /// Call this from a thread that lives until the end: the kernel ends the child when that thread ends.
    pub(crate) fn start(
        name: &str,
        folder: &Path,
        program: &Path,
        arguments: &[String],
    ) -> Result<Self, BenchError> {
        let log = folder.join(format!("{name}.log"));
        let output = File::create(&log).map_err(BenchError::path("create", &log))?;
        let errors = output.try_clone().map_err(BenchError::path("open", &log))?;
        // setpriv (util-linux) execs the program, so the child's pid is the server's pid.
        let child = Command::new("setpriv")
            .args(["--pdeathsig", "TERM", "--"])
            .arg(program)
            .args(arguments)
            .current_dir(folder)
            .stdin(Stdio::null())
            .stdout(output)
            .stderr(errors)
            .spawn()
            .map_err(BenchError::io(format!("cannot start {}", program.display())))?;
        Ok(Self { name: name.to_owned(), child, log })
    }

    /// The process id.
    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Fails, with the end of its log, if the server has ended.
    pub(crate) fn check(&mut self) -> Result<(), BenchError> {
        match self.child.try_wait() {
            Ok(None) => Ok(()),
            Ok(Some(status)) => Err(self.error(&format!("ended ({status})"))),
            Err(source) => Err(BenchError::io(format!("cannot watch {}", self.name))(source)),
        }
    }

    /// An error about this server, with the end of its log.
    pub(crate) fn error(&self, what: &str) -> BenchError {
        let log = fs::read(&self.log).unwrap_or_default();
        let tail = &log[log.len().saturating_sub(LOG_TAIL_BYTES)..];
        BenchError::Server {
            name: self.name.clone(),
            what: what.to_owned(),
            log: String::from_utf8_lossy(tail).into_owned(),
        }
    }

    fn wait_exit(&mut self, limit: Duration) -> bool {
        let deadline = Instant::now() + limit;
        loop {
            if !matches!(self.child.try_wait(), Ok(None)) {
                return true;
            }
            if Instant::now() >= deadline {
                return false;
            }
            sleep_blocking(Duration::from_millis(10));
        }
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "a guard's drop cannot await, and a child's end has no other signal"
)]
fn sleep_blocking(length: Duration) {
    std::thread::sleep(length);
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        let family = usage::process_tree(&[self.pid()]);
        signal(self.pid(), Signal::TERM);
        if !self.wait_exit(STOP_TIMEOUT) {
            signal(self.pid(), Signal::KILL);
            drop(self.child.wait());
            // Worker processes of a killed server are orphaned, so signal them by pid.
            for pid in family.into_iter().skip(1) {
                signal(pid, Signal::KILL);
            }
        }
    }
}

fn signal(pid: u32, signal: Signal) {
    if let Some(pid) = i32::try_from(pid).ok().and_then(Pid::from_raw) {
        // It may have ended by itself meanwhile.
        let _ = kill_process(pid, signal);
    }
}

/// Reserves different loopback ports.
pub(crate) fn free_ports<const COUNT: usize>() -> Result<[u16; COUNT], BenchError> {
    let mut ports = [0; COUNT];
    for port in &mut ports {
        *port = conclave::dev::reserve_port(Ipv4Addr::LOCALHOST.into())
            .map_err(BenchError::io("no free loopback port"))?;
    }
    Ok(ports)
}

/// Runs a helper program to its end and returns what it printed.
pub(crate) fn command_output(program: &str, arguments: &[&str]) -> Option<String> {
    let output =
        Command::new(program).args(arguments).stdin(Stdio::null()).stderr(Stdio::null()).output();
    let output = output.ok().filter(|output| output.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Runs a program to its end, and fails with its error output unless it succeeds.
pub(crate) async fn run_to_success(
    name: &str,
    command: &mut tokio::process::Command,
) -> Result<(), BenchError> {
    let output = command.stdin(Stdio::null()).kill_on_drop(true).output().await;
    let output = output.map_err(BenchError::io(format!("cannot start {name}")))?;
    if output.status.success() {
        return Ok(());
    }
    Err(BenchError::Server {
        name: name.to_owned(),
        what: format!("failed ({})", output.status),
        log: String::from_utf8_lossy(&output.stderr).into_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropping_a_server_stops_it_and_an_early_exit_shows_its_log() {
        let folder = tempfile::tempdir().unwrap();
        let shell = Path::new("/bin/sh");
        let sleeper = ["-c".to_owned(), "sleep 600".to_owned()];
        let daemon = ServerProcess::start("sleeper", folder.path(), shell, &sleeper).unwrap();
        let pid = daemon.pid();
        assert!(Path::new(&format!("/proc/{pid}")).exists());
        drop(daemon);
        assert!(!Path::new(&format!("/proc/{pid}")).exists());

        let script = ["-c".to_owned(), "echo no such disk; exit 3".to_owned()];
        let mut daemon = ServerProcess::start("failer", folder.path(), shell, &script).unwrap();
        assert!(daemon.wait_exit(STOP_TIMEOUT));
        let text = daemon.check().unwrap_err().to_string();
        assert!(text.contains("no such disk") && text.contains("failer"), "{text}");
    }
}
