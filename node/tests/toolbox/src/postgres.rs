//! The commands that run a PostgreSQL server on the loopback interface, with fsync and SCRAM logins and without TLS.

use std::io;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::{Path, PathBuf};

/// The location of the programs in the tools directory.
pub const PROGRAMS: &str = "servers/usr/lib/postgresql/15/bin";
/// The superuser, which logs in through the socket in the server's directory without a password.
pub const SUPERUSER: &str = "owner";
const NOBODY: u32 = 65_534;

/// Builds arguments for `setpriv`, which drops root privileges and stops the server when its parent exits.
pub struct Commands {
    programs: PathBuf,
    directory: String,
    options: Vec<String>,
}

impl Commands {
    /// Prepares a directory that this process has just created.
    pub fn new(programs: PathBuf, directory: &Path) -> io::Result<Self> {
        let mut options = vec!["--pdeathsig=INT".to_owned()];
        // PostgreSQL refuses to run as root.
        if directory.metadata()?.uid() == 0 {
            chown(directory, Some(NOBODY), None)?;
            options.extend([
                format!("--reuid={NOBODY}"),
                format!("--regid={NOBODY}"),
                "--clear-groups".to_owned(),
            ]);
        }
        Ok(Self { programs, directory: directory.display().to_string(), options })
    }

    /// Creates the data directory.
    pub fn initialize(&self) -> Vec<String> {
        self.arguments(
            "initdb",
            &[
                "-U",
                SUPERUSER,
                "--no-sync",
                "--no-locale",
                "--auth-local=trust",
                "--auth-host=scram-sha-256",
            ],
        )
    }

    /// Runs the server.
    pub fn serve(&self, port: u16) -> Vec<String> {
        self.arguments(
            "postgres",
            &["-h", "127.0.0.1", "-p", &port.to_string(), "-k", &self.directory],
        )
    }

    fn arguments(&self, program: &str, rest: &[&str]) -> Vec<String> {
        let mut arguments = self.options.clone();
        arguments.extend([
            self.programs.join(program).display().to_string(),
            format!("-D{}/data", self.directory),
        ]);
        arguments.extend(rest.iter().map(|&argument| argument.to_owned()));
        arguments
    }
}
