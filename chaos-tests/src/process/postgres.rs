//! A PostgreSQL server that drills crash, restart and promote.

use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv4Addr;
use std::path::PathBuf;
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
    /// Two stopped servers with the same data. Whichever is started as a standby replicates the other.
    pub(super) fn create_replicas() -> Result<[Self; 2], HarnessError> {
        let (first, second) = (Self::without_data()?, Self::without_data()?);
        run_command(&[vec!["setpriv".to_owned()], first.commands.initialize()].concat())?;
        run_command(&[PathBuf::from("cp"), PathBuf::from("-a"), first.data(), second.data()])?;
        for (server, other) in [(&first, &second), (&second, &first)] {
            let (host, port) = (other.directory.path().display(), other.port);
            let settings = format!(
                "primary_conninfo = 'host={host} port={port} user={SUPERUSER}'\n\
                 wal_keep_size = 64MB\nwal_retrieve_retry_interval = 100ms\n"
            );
            fs::write(server.data().join("postgresql.auto.conf"), settings)?;
        }
        Ok([first, second])
    }

    fn without_data() -> Result<Self, HarnessError> {
        let directory = tempfile::tempdir()?;
        let commands = Commands::new(conclave_toolbox::installed(PROGRAMS)?, directory.path())?;
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
        let port = socket.local_addr()?.port();
        Ok(Self { port, process: None, commands, directory, _reservation: socket })
    }

    fn data(&self) -> PathBuf {
        self.directory.path().join("data")
    }

    pub(super) async fn start_as_standby(&mut self) -> Result<(), HarnessError> {
        fs::write(self.data().join("standby.signal"), "")?;
        self.start().await
    }

    /// Waits until a standby streams this server's log.
    pub(super) async fn wait_for_standby(&self) -> Result<(), HarnessError> {
        let query = "SELECT EXISTS (SELECT FROM pg_stat_replication WHERE state = 'streaming')";
        poll_until(START_TIMEOUT, async || self.ensure(query).await).await
    }

    /// Makes this standby a primary, once it has replayed all that it has received.
    pub(super) async fn promote(&self) -> Result<(), HarnessError> {
        self.ensure("SELECT pg_promote()").await
    }

    /// Fails unless the query returns true.
    async fn ensure(&self, query: &str) -> Result<(), HarnessError> {
        let is_true: bool = self.superuser().await?.query_one(query, &[]).await?.try_get(0)?;
        is_true.then_some(()).ok_or_else(|| HarnessError(format!("{query} returned false")))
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
        self.stop(Signal::QUIT).await
    }

    /// Ends all sessions, and exits cleanly.
    pub(super) async fn shut_down(&mut self) -> Result<(), HarnessError> {
        self.stop(Signal::INT).await
    }

    async fn stop(&mut self, signal: Signal) -> Result<(), HarnessError> {
        let Some(mut process) = self.process.take() else { return Ok(()) };
        if let Some(pid) = process.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            kill_process(pid, signal).map_err(std::io::Error::from)?;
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
