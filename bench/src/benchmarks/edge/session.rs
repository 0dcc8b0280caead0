//! The cluster under test, and the hosts that its edges serve.

use std::path::Path;
use std::time::Duration;

use conclave::dev::DevCluster;
use conclave_domain::model::feature_level;

use super::sizes::Sizes;
use crate::error::BenchError;
use crate::load::{self, Client};
use crate::servers::conclave::{ApiClient, AuthHeader, Roles, server_error};
use crate::servers::edge::{self, Edge};
use crate::servers::wait;
use crate::util::scratch::ScratchDir;

const WARM_UP: Duration = Duration::from_millis(500);
/// Long enough for the flushes of the databases to fall into every turn alike.
const MEASURED: Duration = Duration::from_secs(4);

pub(super) struct Session<'a> {
    pub(super) cluster: &'a DevCluster,
    pub(super) leader: ApiClient,
    pub(super) sizes: Sizes,
    /// The login and API key of each host in the group `readers`.
    pub(super) hosts: Vec<(String, String)>,
}

impl<'a> Session<'a> {
    pub(super) async fn start(
        cluster: &'a DevCluster,
        leader: ApiClient,
        sizes: Sizes,
    ) -> Result<Self, BenchError> {
        wait::until("enable edges", async || {
            let status = cluster.status(0).await.map_err(|failure| server_error(&failure))?;
            Ok(status.level >= feature_level::EDGES)
        })
        .await?;
        let mut policy = String::from("- !group readers\n- !policy\n  id: served\n  body:\n");
        policy.extend((0..sizes.clients).map(|at| format!("  - !host h{at}\n")));
        policy.push_str("- !grant\n  role: !group readers\n  members:\n");
        policy.extend((0..sizes.clients).map(|at| format!("  - !host served/h{at}\n")));
        let admin = leader.log_in("admin", cluster.admin_key()).await?;
        let hosts = leader.load_policy(&admin, &policy).await?;
        Ok(Self { cluster, leader, sizes, hosts })
    }

    /// A new token, because a long run outlasts one.
    pub(super) async fn admin(&self) -> Result<AuthHeader, BenchError> {
        self.leader.log_in("admin", self.cluster.admin_key()).await
    }

    /// The index of the member that an edge uses.
    pub(super) async fn standby(&self) -> Result<usize, BenchError> {
        Ok(Roles::of(self.cluster).await?.standbys[0])
    }

    /// Starts an edge that serves the readers. It follows a standby, so changes must first be replicated.
    pub(super) async fn start_edge(
        &self,
        name: &'static str,
        secrets: u32,
        delay: Duration,
        server: Option<&Path>,
        scratch: &ScratchDir,
    ) -> Result<Edge, BenchError> {
        let admin = self.admin().await?;
        let seed = edge::add(self.cluster, &self.leader, &admin, name, secrets as usize).await?;
        let policy = format!(
            "- !variable {}
- !permit {}
- !permit {{role: !group readers, privilege: execute, resource: !folder {name}/apps}}
- !permit {{role: !host {name}, privilege: serve, resource: !policy served}}
",
            probe(name),
            probe_permit(name)
        );
        self.leader.load_policy(&admin, &policy).await?;
        let standby = ApiClient::of_node(self.cluster, self.standby().await?)?;
        Edge::start(name, &seed, &standby, delay, server, scratch).await
    }
}

/// The variable of an edge that changes.
pub(super) fn probe(edge: &str) -> String {
    format!("{edge}/probe/value")
}

/// The body of the only permit that lets the readers fetch the probe.
pub(super) fn probe_permit(edge: &str) -> String {
    format!("{{role: !group readers, privilege: execute, resource: !variable {}}}", probe(edge))
}

pub(super) async fn peak_rate(clients: &[Client]) -> Result<f64, BenchError> {
    load::peak_rate(clients, WARM_UP, MEASURED).await
}
