//! An edge of a cluster, created with the public commands `edge add` and `edge join`.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use conclave_server::data_dir::NodeDir;
use conclave_server::membership::seed::SeedRole;
use http::Method;
use rustls_pki_types::ServerName;

use super::client_tls::client_config;
use super::cluster::{ACCOUNT, Cluster, HEALTH_TIMEOUT, run_conclave};
use super::command::HarnessError;
use super::node::{API_PORT, NodeProcess, NodeSpec, Program};
use super::poll::poll_until;
use crate::node_client::{Asked, CONNECT_TIMEOUT, NodeClient};

/// The edge's network number.
const NUMBER: u8 = 202;

/// How an edge reaches the cluster. It uses no other addresses.
#[derive(Debug, Clone)]
pub struct EdgeLink {
    /// The URLs, in the order in which the edge tries them.
    pub urls: Vec<String>,
    /// The CA certificate of those URLs, if it is not the cluster's root.
    pub ca_file: Option<PathBuf>,
}

impl EdgeLink {
    /// A link to all members.
    pub fn direct(cluster: &Cluster) -> Self {
        Self { urls: cluster.nodes.iter().map(|node| url(&node.spec)).collect(), ca_file: None }
    }
}

/// The only edge of a cluster on loopback addresses. Its files are in the cluster's directory.
pub struct Edge {
    /// Its process, which can be killed and started again.
    pub process: NodeProcess,
    /// Its client. Tokens of members are not valid here.
    pub client: Arc<NodeClient>,
}

impl Edge {
    /// Adds the host `name` as an edge, and joins a machine. The first member must be running.
    ///
    /// # Errors
    /// When a command fails; with its output.
    pub async fn join(
        cluster: &Cluster,
        program: &Program,
        name: &str,
        link: &EdgeLink,
    ) -> Result<Self, HarnessError> {
        let member = &cluster.nodes[0].spec;
        let spec = NodeSpec {
            name: name.to_owned(),
            folder: member.folder.with_file_name(name),
            // Like a follower, it serves reads from its own state.
            ..cluster.node_spec(NUMBER, SeedRole::Follower)
        };
        std::fs::create_dir_all(&spec.folder)?;
        std::fs::write(spec.config(), configuration(&spec, link))?;
        let [there, here, seed] = [member.config(), spec.config(), spec.folder.join("seed")]
            .map(|path| path.to_string_lossy().into_owned());
        let (address, member_url) = (spec.address.to_string(), url(member));
        let add = ["edge", "add", name, "--config", &there, "--account", ACCOUNT];
        let options = ["--names", &address, "--url", &member_url, "--out", &seed];
        run_conclave(member, program, &[&add[..], &options].concat()).await?;
        run_conclave(&spec, program, &["edge", "join", "--config", &here, "--seed", &seed]).await?;
        let client = NodeClient::new(
            0,
            SocketAddr::new(spec.address, API_PORT),
            ServerName::IpAddress(spec.address.into()),
            client_config(&NodeDir::new(&member.data()).root_pem()?)?,
        );
        let client = Arc::new(client.with_connect_timeout(cluster.timeout(CONNECT_TIMEOUT)));
        Ok(Self { process: NodeProcess::new(spec, program.clone()), client })
    }

    /// Starts the server, and waits until it is ready.
    ///
    /// # Errors
    /// When it is not ready in time; with its last response.
    pub async fn start(&mut self) -> Result<(), HarnessError> {
        self.client.close_idle();
        self.process.start()?;
        self.wait_health(|health| health["ready"] == true).await
    }

    /// Waits until the response of `/health` meets a condition.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub async fn wait_health(
        &self,
        condition: impl Fn(&serde_json::Value) -> bool,
    ) -> Result<(), HarnessError> {
        poll_until(HEALTH_TIMEOUT, async || {
            let response = self.client.request(Asked::new(Method::GET, "/health", "")).await;
            let response = response.map_err(|error| HarnessError(format!("the edge: {error}")))?;
            condition(&serde_json::from_slice(&response.body).unwrap_or_default())
                .then_some(())
                .ok_or_else(|| HarnessError(format!("the edge's health: {}", response.summary())))
        })
        .await
    }

    /// The URL for its clients, which trust the cluster's root.
    pub fn url(&self) -> String {
        url(&self.process.spec)
    }
}

fn url(spec: &NodeSpec) -> String {
    format!("https://{}", SocketAddr::new(spec.address, API_PORT))
}

fn configuration(spec: &NodeSpec, EdgeLink { urls, ca_file }: &EdgeLink) -> String {
    let (name, folder, address) = (&spec.name, spec.folder.display(), spec.address);
    let ca_file = ca_file.as_ref().map(|file| format!("ca_file = \"{}\"\n", file.display()));
    format!(
        "[node]\nname = \"{name}\"\ndata = \"{folder}/data\"\nmaster_key_file = \"{folder}/master.key\"\n\n\
         [api]\nlisten = \"{address}:{API_PORT}\"\nurl = \"{}\"\n\n\
         [edge]\ncluster_urls = {urls:?}\ndiscover_members = false\n{}",
        url(spec),
        ca_file.unwrap_or_default()
    )
}
