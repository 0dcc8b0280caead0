//! Runs system commands, and others that clean up after them.

use std::ffi::OsStr;
use std::path::Path;
use std::process::{Command, Stdio};

/// An error of the test harness, not of the system under test. A drill that fails with it has the
/// verdict *unknown*.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct HarnessError(pub String);

impl HarnessError {
    /// An error with a message.
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }
}

impl From<std::io::Error> for HarnessError {
    fn from(error: std::io::Error) -> Self {
        Self(error.to_string())
    }
}

impl From<conclave_toolbox::MissingTool> for HarnessError {
    fn from(missing: conclave_toolbox::MissingTool) -> Self {
        Self(missing.to_string())
    }
}

impl From<conclave_common::exit::Failure> for HarnessError {
    fn from(failure: conclave_common::exit::Failure) -> Self {
        Self(failure.to_string())
    }
}

/// Runs a command and returns its standard output.
///
/// # Errors
/// When it cannot be started or fails; with its standard error.
pub fn run_command<S: AsRef<OsStr>>(command: &[S]) -> Result<String, HarnessError> {
    let text = || {
        let words = command.iter().map(|word| word.as_ref().to_string_lossy());
        words.collect::<Vec<_>>().join(" ")
    };
    let Some((program, args)) = command.split_first() else {
        return Err(HarnessError::new("an empty command"));
    };
    let output = Command::new(conclave_toolbox::program(&program.as_ref().to_string_lossy())?)
        .args(args)
        .stdin(Stdio::null())
        .output()
        .map_err(|error| HarnessError(format!("{}: {error}", text())))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    Err(HarnessError(format!("{}: {}: {}", text(), output.status, stderr.trim())))
}

/// Makes `nsenter` enter a network namespace. `ip netns exec` would also copy all mounts, and so keep the disks of
/// other nodes mounted during their power cuts.
pub(super) fn nsenter_option(namespace: &str) -> String {
    format!("--net=/run/netns/{namespace}")
}

/// A command in a network namespace, if one is given. The kernel kills it if the drill is killed.
pub fn child_command(program: &Path, namespace: Option<&str>) -> tokio::process::Command {
    let option = namespace.map(nsenter_option);
    let mut prefix = option.as_deref().map_or_else(Vec::new, |option| vec!["nsenter", option]);
    prefix.extend(["setpriv", "--pdeathsig", "KILL"]);
    let mut command = tokio::process::Command::new(prefix[0]);
    command.args(&prefix[1..]).arg(program).stdin(Stdio::null()).kill_on_drop(true);
    command
}

/// Cleanup commands, run in reverse order on drop.
#[derive(Debug, Default)]
pub struct CleanupCommands(Vec<Vec<String>>);

impl CleanupCommands {
    /// Runs a command and, on success, registers the one that undoes it.
    ///
    /// # Errors
    /// As [`run_command`].
    pub fn run(&mut self, command: &[&str], undo: &[&str]) -> Result<(), HarnessError> {
        run_command(command)?;
        self.0.push(undo.iter().map(|word| (*word).to_owned()).collect());
        Ok(())
    }
}

impl Drop for CleanupCommands {
    fn drop(&mut self) {
        while let Some(command) = self.0.pop() {
            if let Err(error) = run_command(&command) {
                eprintln!("conclave-chaos: cleanup failed: {error}");
            }
        }
    }
}
