//! Runs HAProxy in front of the voters, with the configuration for operators,
//! `node/deploy/haproxy/voters.cfg`. Installs the Debian package if it is missing.

use std::fmt::Write as _;
use std::fs::File;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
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

/// Configuration of a load balancer.
#[derive(Debug)]
pub struct BalancerConfig<'a> {
    /// Directory for its files.
    pub folder: &'a Path,
    /// Its listen address.
    pub listen: SocketAddr,
    /// The network namespace that it runs in, if any.
    pub namespace: Option<String>,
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
        let program = conclave_toolbox::program("haproxy")?;
        let (file, more) = (setup.folder.join("voters.cfg"), setup.folder.join("admin.cfg"));
        let socket = setup.folder.join("haproxy.sock");
        let log = setup.folder.join("haproxy.log");
        // Drills also run earlier versions, which do not support the PROXY protocol.
        let mut text = HAPROXY_CONFIG.replace(" send-proxy-v2", "");
        for number in VOTERS_IN_CONFIG + 1..=setup.voters.len() {
            // Writing to a String does not fail.
            let _infallible = writeln!(text, "    server n{number} \"${{N{number}}}\"");
        }
        std::fs::write(&file, text)?;
        let stats = format!("global\n    stats socket {} mode 600 level user\n", socket.display());
        std::fs::write(&more, stats)?;
        let output = File::create(&log)?;
        let mut command = child_command(&program, setup.namespace.as_deref());
        command
            .args(["-db", "-f"])
            .arg(&file)
            .arg("-f")
            .arg(&more)
            .env("RUN_AS", "")
            .env("BIND", setup.listen.to_string())
            .env("CLUSTER_CA", &setup.root_certificate)
            .env("CLUSTER_NAME", setup.name)
            .stdout(output.try_clone()?)
            .stderr(output);
        for (number, voter) in (1_usize..).zip(setup.voters) {
            command.env(format!("N{number}"), voter.to_string());
        }
        let process = command.spawn()?;
        Ok(Self { _process: process, socket, log, listen: setup.listen })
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

    /// The name and state of each server.
    async fn server_states(&self) -> std::io::Result<Vec<(String, String)>> {
        let mut stream = UnixStream::connect(&self.socket).await?;
        stream.write_all(b"show stat voters 4 -1\n").await?;
        let mut text = String::new();
        stream.read_to_string(&mut text).await?;
        let mut lines = text.lines();
        let head = lines.next().unwrap_or_default().trim_start_matches("# ");
        let column = |name: &str| head.split(',').position(|column| column == name);
        let (Some(name), Some(state)) = (column("svname"), column("status")) else {
            return Ok(Vec::new());
        };
        let row = |line: &str| {
            let fields: Vec<&str> = line.split(',').collect();
            Some(((*fields.get(name)?).to_owned(), (*fields.get(state)?).to_owned()))
        };
        Ok(lines.filter_map(row).collect())
    }
}
