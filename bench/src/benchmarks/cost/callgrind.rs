//! Runs a process under Valgrind's Callgrind, and reads its instruction counts while it runs.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

use tokio::process::Command;
use tokio::time::Instant;

use super::profile::total_instructions;
use crate::error::BenchError;
use crate::servers::process::run_to_success;

const PROFILE: &str = "callgrind.out";
/// A file whose presence makes the command prefix use Valgrind.
const ENABLED: &str = "enabled";

/// Controls one process.
pub(super) struct Callgrind {
    valgrind: PathBuf,
    vgdb: PathBuf,
    directory: PathBuf,
    dumps: u32,
}

/// The instructions of all threads between two dumps.
pub(super) struct Dump {
    pub(super) instructions: u64,
    pub(super) profile: PathBuf,
    /// When the dump was requested. `vgdb` exits up to a second after the dump.
    pub(super) at: Instant,
}

impl Callgrind {
    /// `directory` must be empty.
    pub(super) fn new(directory: PathBuf) -> Result<Self, BenchError> {
        let valgrind = conclave_toolbox::program("valgrind")?;
        Ok(Self { valgrind, vgdb: conclave_toolbox::program("vgdb")?, directory, dumps: 0 })
    }

    /// A prefix that runs a command directly until [`Self::enable`] is called, and under Callgrind afterward.
    pub(super) fn command_prefix(&self) -> Vec<OsString> {
        let valgrind = [
            self.valgrind.clone().into(),
            "--tool=callgrind".into(),
            "--instr-atstart=no".into(),
            "--dump-line=no".into(),
            // Valgrind runs one thread at a time. By default, the kernel's scheduler decides which.
            "--fair-sched=yes".into(),
            path_option("--callgrind-out-file=", &self.directory.join(PROFILE)),
            self.pipes_option(),
        ];
        let script = format!(r#"test -e "$0" || shift {}; exec "$@""#, valgrind.len());
        let shell = ["sh".into(), "-c".into(), script.into(), self.directory.join(ENABLED).into()];
        shell.into_iter().chain(valgrind).collect()
    }

    /// Applies to the next process that starts. Nothing is counted until [`Self::start_counting`].
    pub(super) fn enable(&self) -> Result<(), BenchError> {
        let path = self.directory.join(ENABLED);
        fs::write(&path, "").map_err(BenchError::path("create", &path))
    }

    pub(super) async fn start_counting(&self) -> Result<(), BenchError> {
        self.send(&["instrumentation", "on"]).await
    }

    /// Returns the count since the previous dump.
    pub(super) async fn dump(&mut self) -> Result<Dump, BenchError> {
        let at = Instant::now();
        self.send(&["dump"]).await?;
        self.dumps += 1;
        let profile = self.directory.join(format!("{PROFILE}.{}", self.dumps));
        let bytes = fs::read(&profile).map_err(BenchError::path("read", &profile))?;
        let instructions =
            total_instructions(&String::from_utf8_lossy(&bytes)).ok_or_else(|| {
                BenchError::Usage(format!(
                    "{} has no total for the event Ir: check that the disk is not full, and remove \
                 Callgrind options from VALGRIND_OPTS and .valgrindrc",
                    profile.display()
                ))
            })?;
        Ok(Dump { instructions, profile, at })
    }

    async fn send(&self, words: &[&str]) -> Result<(), BenchError> {
        let mut command = Command::new(&self.vgdb);
        // The server's timers make Valgrind look for commands, so vgdb does not need to wake it with ptrace.
        command.arg(self.pipes_option()).args(["--max-invoke-ms=0", "--cmd-time-out=120"]);
        run_to_success("vgdb", command.args(words)).await
    }

    fn pipes_option(&self) -> OsString {
        path_option("--vgdb-prefix=", &self.directory.join("vgdb"))
    }
}

fn path_option(name: &str, path: &Path) -> OsString {
    let mut option = OsString::from(name);
    option.push(path);
    option
}
