//! Adds edges to a cluster, and runs one as a process behind a [`Link`].

use std::fs::{self, OpenOptions};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, absolute};
use std::time::Duration;

use conclave::dev::DevCluster;
use conclave_operations::AddEdge;
use conclave_operations::edge::EdgeSeed;
use conclave_server::admin::client as admin;
use serde_json::Value;
use tokio::process::Command;

use super::conclave::{ApiClient, AuthHeader, program, server_error};
use super::link::Link;
use super::process::{ServerProcess, free_ports, run_to_success};
use super::running::{generate_value, set_up_each, wait_ready};
use crate::error::BenchError;
use crate::util::scratch::ScratchDir;
use crate::util::tls::SERVER_NAME;

/// The size of each secret.
pub(crate) const VALUE_BYTES: usize = 256;

/// The ID of a secret in the part of an edge.
pub(crate) fn secret_id(edge: &str, number: usize) -> String {
    format!("{edge}/apps/a{}/v{}", number / 10, number % 10)
}

/// A different value for each number.
pub(crate) fn secret_value(number: usize) -> String {
    String::from_utf8_lossy(&generate_value(VALUE_BYTES, number as u64)).into_owned()
}

/// Adds an edge whose part is the folder with its name, and fills that with secrets.
pub(crate) async fn add(
    cluster: &DevCluster,
    leader: &ApiClient,
    token: &AuthHeader,
    name: &str,
    secrets: usize,
) -> Result<EdgeSeed, BenchError> {
    let mut policy = format!("- !host {name}\n");
    policy.extend((0..secrets).map(|number| format!("- !variable {}\n", secret_id(name, number))));
    let permit = format!("{{role: !host {name}, privilege: execute, resource: !folder {name}}}");
    leader.load_policy(token, &format!("{policy}- !permit {permit}\n")).await?;
    set_up_each(secrets, async |number| {
        leader.set_secret(token, &secret_id(name, number), &secret_value(number)).await
    })
    .await?;
    let request = AddEdge {
        host: name.to_owned(),
        account: Some(cluster.account().to_owned()),
        names: vec![SERVER_NAME.to_owned(), Ipv4Addr::LOCALHOST.to_string()],
        urls: Vec::new(),
        minutes: None,
        replace: false,
    };
    admin::send(&cluster.data_dir(0), &request).await.map_err(|failure| server_error(&failure))
}

/// A running edge.
pub(crate) struct Edge {
    pub(crate) name: &'static str,
    pub(crate) client: ApiClient,
    pub(crate) link: Link,
    process: ServerProcess,
}

impl Edge {
    /// Joins, starts the server and waits until it is ready. It uses only `member`, with `delay` in each direction.
    pub(crate) async fn start(
        name: &'static str,
        seed: &EdgeSeed,
        member: &ApiClient,
        delay: Duration,
        server: Option<&Path>,
        scratch: &ScratchDir,
    ) -> Result<Self, BenchError> {
        let link = Link::start(member.endpoint().address, delay).await?;
        let [port] = free_ports()?;
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let folder = absolute(scratch.subdirectory(name)?);
        let folder = folder.map_err(BenchError::path("find", scratch.path()))?;
        let (config, seed_file) = (folder.join("conclave.toml"), folder.join("seed"));
        let text = format!(
            "[node]\nname = \"{name}\"\ndata = \"data\"\nmaster_key_file = \"master.key\"\n\n\
             [api]\nlisten = \"{address}\"\nurl = \"https://{address}\"\n\n\
             [edge]\ncluster_urls = [\"https://{}\"]\ndiscover_members = false\n",
            link.address
        );
        fs::write(&config, text).map_err(BenchError::path("write", &config))?;
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&seed_file);
        file.and_then(|file| Ok(serde_json::to_writer(file, seed)?))
            .map_err(BenchError::path("write", &seed_file))?;

        let conclave = program(server);
        let path = absolute(&conclave.program);
        let path = path.map_err(BenchError::path("find", &conclave.program))?;
        let arguments = |words: &[&str]| -> Vec<String> {
            let prefix = conclave.prefix_args.iter().map(|word| word.display().to_string());
            let words = words.iter().chain(&["--config"]).map(ToString::to_string);
            prefix.chain(words).chain([config.display().to_string()]).collect()
        };
        let mut join = Command::new(&path);
        join.args(arguments(&["edge", "join"])).arg("--seed").arg(&seed_file);
        run_to_success("conclave edge join", &mut join).await?;
        let mut process = ServerProcess::start(name, &folder, &path, &arguments(&["server"]))?;
        let client = member.at(address);
        wait_ready(std::slice::from_mut(&mut process), async || {
            let response = client.endpoint().request("GET", "/health", &[], b"").await;
            let health = response.ok().and_then(|one| serde_json::from_slice(&one.body).ok());
            health.is_some_and(|health: Value| health["ready"] == true)
        })
        .await?;
        Ok(Self { name, client, link, process })
    }

    /// Waits on another thread, so that the link can still deliver the last audit records.
    pub(crate) async fn stop(self) {
        let process = self.process;
        tokio::task::spawn_blocking(move || drop(process)).await.ok();
    }
}
