//! Starts PostgreSQL with fsync and SCRAM logins and without TLS, as the database behind dynamic credentials.

use std::path::{Path, PathBuf};

use conclave_toolbox::postgres::{Commands, PROGRAMS, SUPERUSER};
use tokio::process::Command;

use super::process::{ServerProcess, free_ports, run_to_success};
use super::running::wait_ready;
use crate::error::BenchError;
use crate::util::scratch::ScratchDir;

const NAME: &str = "postgresql";
/// The login that creates users.
pub(super) const LOGIN: &str = "issuer";
pub(super) const PASSWORD: &str = "benchmark";
/// The role that those users are granted.
pub(super) const ROLE: &str = "app";

pub(crate) struct Postgres {
    pub(super) daemon: ServerProcess,
    directory: PathBuf,
    port: u16,
}

impl Postgres {
    pub(crate) async fn start(scratch: &ScratchDir) -> Result<Self, BenchError> {
        let directory = scratch.subdirectory(NAME)?;
        let commands = Commands::new(conclave_toolbox::installed(PROGRAMS)?, &directory)
            .map_err(BenchError::path("change the owner of", &directory))?;
        run_to_success("initdb", Command::new("setpriv").args(commands.initialize())).await?;
        let [port] = free_ports()?;
        let setpriv = commands.serve(port);
        let mut daemon = ServerProcess::start(NAME, &directory, Path::new("setpriv"), &setpriv)?;
        let roles = format!(
            "CREATE ROLE {LOGIN} LOGIN CREATEROLE PASSWORD '{PASSWORD}' IN ROLE pg_signal_backend;
             CREATE ROLE {ROLE} ADMIN {LOGIN};"
        );
        wait_ready(std::slice::from_mut(&mut daemon), async || {
            psql(&directory, port, &roles).await.is_ok()
        })
        .await?;
        Ok(Self { daemon, directory, port })
    }

    /// The URL without its scheme.
    pub(super) fn address(&self) -> String {
        format!("127.0.0.1:{}/postgres?sslmode=disable", self.port)
    }

    /// Runs statements as the superuser, in one transaction.
    pub(crate) async fn execute(&self, statements: &str) -> Result<(), BenchError> {
        psql(&self.directory, self.port, statements).await
    }
}

async fn psql(socket: &Path, port: u16, statements: &str) -> Result<(), BenchError> {
    let mut psql = Command::new(conclave_toolbox::installed(PROGRAMS)?.join("psql"));
    psql.arg("-h").arg(socket).arg(format!("-p{port}"));
    run_to_success("psql", psql.args(["-Xq", "-U", SUPERUSER, "-dpostgres", "-c", statements]))
        .await
}
