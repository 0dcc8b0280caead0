//! Runs HAProxy in front of the voters, with the configuration for operators,
//! `node/deploy/haproxy/voters.cfg`, or with a generated one.

use std::ffi::OsString;
use std::fs::File;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::process::Child;

use super::command::{HarnessError, child_command};
use super::poll::poll_until;

/// The configuration for operators.
const HAPROXY_CONFIG: &str = include_str!("../../../node/deploy/haproxy/voters.cfg");
/// Number of voters in that configuration.
const VOTERS_IN_CONFIG: usize = 3;

/// Where a load balancer runs.
#[derive(Debug)]
pub struct BalancerHost {
    /// Directory for its files.
    pub folder: PathBuf,
    /// Its listen address.
    pub listen: SocketAddr,
    /// The network namespace that it runs in, if any.
    pub namespace: Option<String>,
}

/// Configuration of a load balancer.
#[derive(Debug)]
pub struct BalancerConfig<'a> {
    /// Where it runs.
    pub host: BalancerHost,
    /// File with the trusted roots.
    pub root_certificate: PathBuf,
    /// The name in the voters' certificates.
    pub name: &'a str,
    /// The voters' API addresses.
    pub voters: &'a [SocketAddr],
}

/// A running HAProxy, which stops on drop.
#[derive(Debug)]
pub struct Balancer {
    _process: Child,
    socket: PathBuf,
    log: PathBuf,
    listen: SocketAddr,
}

impl Balancer {
    /// Starts HAProxy without waiting until it listens.
    ///
    /// # Errors
    /// When HAProxy is missing or cannot be started.
    pub fn start(setup: &BalancerConfig<'_>) -> Result<Self, HarnessError> {
        let server = |number: usize| format!("    server n{number} \"${{N{number}}}\"\n");
        let last_servers: String = (VOTERS_IN_CONFIG..=setup.voters.len()).map(server).collect();
        let text = HAPROXY_CONFIG.replace(&server(VOTERS_IN_CONFIG), &last_servers);
        // Drills also run earlier versions, which do not support the PROXY protocol.
        let text = text.replace(" send-proxy-v2", "");
        let mut variables = vec![
            ("BIND".to_owned(), setup.host.listen.to_string().into()),
            ("CLUSTER_CA".to_owned(), setup.root_certificate.clone().into()),
            ("CLUSTER_NAME".to_owned(), setup.name.into()),
        ];
        for (number, voter) in (1_usize..).zip(setup.voters) {
            variables.push((format!("N{number}"), voter.to_string().into()));
        }
        Self::start_with(&setup.host, &text, variables)
    }

    /// The same with any configuration, and the environment variables that it needs.
    pub(crate) fn start_with(
        host: &BalancerHost,
        text: &str,
        variables: Vec<(String, OsString)>,
    ) -> Result<Self, HarnessError> {
        let program = conclave_toolbox::program("haproxy")?;
        let [file, socket, log] =
            ["haproxy.cfg", "haproxy.sock", "haproxy.log"].map(|name| host.folder.join(name));
        std::fs::write(&file, text)?;
        let output = File::create(&log)?;
        let process = child_command(&program, host.namespace.as_deref())
            .args(["-db", "-f"])
            .arg(&file)
            .env("RUN_AS", "")
            .env("ADMIN_SOCKET", &socket)
            .envs(variables)
            .stdout(output.try_clone()?)
            .stderr(output)
            .spawn()?;
        Ok(Self { _process: process, socket, log, listen: host.listen })
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.listen
    }

    /// Waits until that many servers are up.
    ///
    /// # Errors
    /// On timeout; with the server states and the end of the log.
    pub async fn wait_up(&self, servers: usize, max_wait: Duration) -> Result<(), HarnessError> {
        poll_until(max_wait, async || {
            let states = self.server_states().await.unwrap_or_default();
            let up = states.iter().filter(|(_, state)| state.starts_with("UP")).count();
            if up >= servers {
                return Ok(());
            }
            let log = std::fs::read(&self.log).unwrap_or_default();
            let log = String::from_utf8_lossy(&log);
            let end: Vec<&str> = log.lines().rev().take(5).collect();
            Err(HarnessError(format!(
                "only {up} of {servers} HAProxy servers are up: {states:?}; its log ends, last line \
                 first: {end:?}"
            )))
        })
        .await
    }

    /// Waits until that server is no longer up.
    ///
    /// # Errors
    /// On timeout.
    pub async fn wait_down(&self, server: &str, max_wait: Duration) -> Result<(), HarnessError> {
        poll_until(max_wait, async || {
            let states = self.server_states().await?;
            if states.iter().any(|(name, state)| name == server && state.starts_with("UP")) {
                return Err(HarnessError(format!("{server} is still up in HAProxy")));
            }
            Ok(())
        })
        .await
    }

    /// Waits until every server has passed a check. Before that, a single slow check closes a server's connections.
    pub(crate) async fn wait_checked(&self, max_wait: Duration) -> Result<(), HarnessError> {
        poll_until(max_wait, async || {
            let checks = self.statistics("-1 4", "check_status").await?;
            let have_passed = checks.iter().all(|(_, check)| check.contains("L7OK"));
            have_passed
                .then_some(())
                .ok_or_else(|| HarnessError(format!("HAProxy's checks: {checks:?}")))
        })
        .await
    }

    /// The number of client connections since the start.
    pub(crate) async fn accepted_connections(&self) -> Result<u64, HarnessError> {
        let rows = self.statistics("conclave 1", "stot").await?;
        let total = rows.first().and_then(|(_, total)| total.parse().ok());
        total.ok_or_else(|| HarnessError::new("HAProxy has no statistics for its frontend"))
    }

    /// The name and state of each server.
    async fn server_states(&self) -> std::io::Result<Vec<(String, String)>> {
        self.statistics("voters 4", "status").await
    }

    /// The name and one field of each row. `rows` is a proxy and a type, as in `show stat`.
    async fn statistics(&self, rows: &str, field: &str) -> std::io::Result<Vec<(String, String)>> {
        let mut stream = UnixStream::connect(&self.socket).await?;
        stream.write_all(format!("show stat {rows} -1\n").as_bytes()).await?;
        let mut text = String::new();
        stream.read_to_string(&mut text).await?;
        let mut lines = text.lines();
        let head = lines.next().unwrap_or_default().trim_start_matches("# ");
        let column = |name: &str| head.split(',').position(|column| column == name);
        let (Some(name), Some(value)) = (column("svname"), column(field)) else {
            return Ok(Vec::new());
        };
        let row = |line: &str| {
            let fields: Vec<&str> = line.split(',').collect();
            Some(((*fields.get(name)?).to_owned(), (*fields.get(value)?).to_owned()))
        };
        Ok(lines.filter_map(row).collect())
    }
}
