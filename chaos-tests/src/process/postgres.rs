//! A PostgreSQL server that drills crash and restart.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::process::Stdio;
use std::time::Duration;

use conclave_toolbox::postgres::{Commands, PROGRAMS, SUPERUSER};
use rustix::process::{Pid, Signal, kill_process};
use tokio::net::TcpSocket;
use tokio::process::{Child, Command};
use tokio_postgres::{Client, Config, NoTls};

use crate::process::command::{HarnessError, run_command};
use crate::process::poll::poll_until;

const START_TIMEOUT: Duration = Duration::from_mins(1);

pub(crate) struct Postgres {
    pub(crate) port: u16,
    process: Option<Child>,
    commands: Commands,
    directory: tempfile::TempDir,
    /// Bound but not listening, so that no other process gets the port while the server is down.
    _reservation: TcpSocket,
}

impl From<tokio_postgres::Error> for HarnessError {
    fn from(error: tokio_postgres::Error) -> Self {
        Self(format!("PostgreSQL: {error:?}"))
    }
}

impl Postgres {
    pub(crate) async fn create() -> Result<Self, HarnessError> {
        let directory = tempfile::tempdir()?;
        let commands = Commands::new(conclave_toolbox::installed(PROGRAMS)?, directory.path())?;
        run_command(&[vec!["setpriv".to_owned()], commands.initialize()].concat())?;
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
        let port = socket.local_addr()?.port();
        let mut server = Self { port, process: None, commands, directory, _reservation: socket };
        server.start().await?;
        Ok(server)
    }

    pub(crate) async fn start(&mut self) -> Result<(), HarnessError> {
        let mut command = Command::new("setpriv");
        command.args(self.commands.serve(self.port)).current_dir(&self.directory);
        self.process =
            Some(command.stdin(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true).spawn()?);
        poll_until(START_TIMEOUT, async || self.superuser().await.map(drop)).await
    }

    /// Aborts all of the server's processes, so the next start performs crash recovery.
    pub(crate) async fn crash(&mut self) -> Result<(), HarnessError> {
        let Some(mut process) = self.process.take() else { return Ok(()) };
        if let Some(pid) = process.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            kill_process(pid, Signal::QUIT).map_err(std::io::Error::from)?;
        }
        process.wait().await?;
        Ok(())
    }

    pub(crate) async fn superuser(&self) -> Result<Client, HarnessError> {
        Ok(connect(Config::new().host_path(&self.directory).port(self.port).user(SUPERUSER))
            .await?)
    }

    /// The users whose names begin with `prefix`.
    pub(crate) async fn users(&self, prefix: &str) -> Result<BTreeSet<String>, HarnessError> {
        let query = "SELECT rolname FROM pg_roles WHERE starts_with(rolname, $1)";
        let rows = self.superuser().await?.query(query, &[&prefix]).await?;
        Ok(rows.iter().map(|row| row.get(0)).collect())
    }
}

pub(crate) async fn log_in(
    port: u16,
    user: &str,
    password: &str,
) -> Result<Client, tokio_postgres::Error> {
    connect(Config::new().host("127.0.0.1").port(port).user(user).password(password)).await
}

async fn connect(config: &mut Config) -> Result<Client, tokio_postgres::Error> {
    let (client, connection) = config.dbname("postgres").connect(NoTls).await?;
    drop(tokio::spawn(connection));
    Ok(client)
}
