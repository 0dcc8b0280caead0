//! A cluster whose nodes are in distant locations.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use conclave_server::membership::seed::SeedRole;
use futures::future::{select_all, try_join_all};
use rustix::process::Signal;
use serde::Deserialize;
use tokio::time::{sleep, timeout};

use super::operator::Operator;
use super::traffic::{MARKER, VARIABLES, variable};
use crate::checker::Violation;
use crate::drill::report::DrillReport;
use crate::drill::steps::{DrillOptions, finish};
use crate::node_client::NodeClient;
use crate::process::balancer::Balancer;
use crate::process::cluster::{Cluster, ClusterConfig, Environment, HEALTH_TIMEOUT, join_cluster};
use crate::process::command::HarnessError;
use crate::process::node::{NodeProcess, Program};
use crate::process::wan::{Location, Wan};

pub(super) const PASSIVE_VOTERS: [&str; 3] = ["b1", "b2", "b3"];
/// One token lasts for the whole drill, and clients connect both directly and through HAProxy.
const API_SETTINGS: &str = "user_token_ttl_s = 18000\n\
                            proxy_protocol_from = [\"10.99.0.0/16\"]\n\
                            proxy_protocol_optional = true\n";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Some steps of a switch or promotion take only milliseconds.
const STEP_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Frequent status requests to this many nodes would distort the measurements.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A node consults other members for its status, and they may be distant or down.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Testbed {
    // The processes are dropped before the cluster, which owns their namespaces.
    pub(super) balancer: Option<Balancer>,
    pub(super) wan: Wan,
    pub(super) cluster: Cluster,
    cluster_id: String,
    /// By position in the cluster.
    pub(super) locations: Vec<Location>,
}

impl Testbed {
    /// Creates a cluster without sites in location A.
    pub(super) async fn create(voters: u8, options: &DrillOptions) -> Result<Self, HarnessError> {
        let config = ClusterConfig {
            voters,
            followers: 0,
            snapshot_every: 5_000,
            environment: Environment::Namespaces,
            api_settings: API_SETTINGS,
            ..ClusterConfig::default()
        };
        let mut cluster = Cluster::create(options.adapt(config)).await?;
        cluster.poll_interval = POLL_INTERVAL;
        cluster.status_timeout = STATUS_TIMEOUT;
        let wan = Wan::create(cluster.network()?).await?;
        for number in cluster.numbers() {
            wan.place(cluster.network()?, number, Location::A)?;
        }
        let names = (0..VARIABLES).map(variable).chain([MARKER.to_owned()]);
        cluster.declare_secrets(&names.map(Arc::from).collect::<Vec<_>>()).await?;
        let cluster_id = cluster.wait_healthy().await?.swap_remove(0).cluster_id;
        Ok(Self {
            balancer: None,
            wan,
            cluster,
            cluster_id,
            locations: vec![Location::A; voters.into()],
        })
    }

    pub(super) async fn add_passive_site(&mut self) -> Result<(), HarnessError> {
        self.operator(0).change(&["site", "name", Location::A.name()]).await?;
        let mut voters = Vec::new();
        for name in PASSIVE_VOTERS {
            let voter = self.add_node(name, SeedRole::Voter, Location::B)?;
            self.cluster.nodes[voter].spec.site = Some(Location::B.name());
            voters.push(voter);
        }
        self.join(&voters).await
    }

    pub(super) async fn add_follower(&mut self) -> Result<(), HarnessError> {
        let follower = self.add_node("f1", SeedRole::Follower, Location::Elsewhere)?;
        self.join(&[follower]).await
    }

    /// Returns the position of the node, which has yet to join.
    pub(super) fn add_node(
        &mut self,
        name: &str,
        role: SeedRole,
        location: Location,
    ) -> Result<usize, HarnessError> {
        let number = self.cluster.numbers().last().map_or(1, |last| last + 1);
        let position = self.cluster.add_node(number, name, role)?;
        self.wan.place(self.cluster.network()?, number, location)?;
        self.locations.push(location);
        Ok(position)
    }

    pub(super) async fn join(&mut self, positions: &[usize]) -> Result<(), HarnessError> {
        self.join_through(positions, 0).await
    }

    /// Empties stopped voters that were removed, and adds them to the site of their location again.
    pub(super) async fn join_again(
        &mut self,
        positions: &[usize],
        member: usize,
    ) -> Result<(), HarnessError> {
        for at in positions {
            let spec = &mut self.cluster.nodes[*at].spec;
            spec.site = Some(self.locations[*at].name());
            std::fs::remove_dir_all(spec.data())?;
            // The first voter of the cluster had no seed.
            std::fs::remove_file(spec.folder.join("seed")).ok();
        }
        self.join_through(positions, member).await
    }

    async fn join_through(
        &mut self,
        positions: &[usize],
        member: usize,
    ) -> Result<(), HarnessError> {
        let (program, nodes) = (Program::this()?, &self.cluster.nodes);
        let member = nodes[member].spec.data();
        try_join_all(positions.iter().map(|at| join_cluster(&nodes[*at].spec, &program, &member)))
            .await?;
        self.start(positions)?;
        self.cluster.wait_healthy().await.map(drop)
    }

    /// Starts HAProxy with the output of `conclave cluster haproxy`.
    pub(super) async fn start_balancer(&mut self) -> Result<(), HarnessError> {
        #[derive(Deserialize)]
        struct Generated {
            configuration: String,
        }
        let host = self.cluster.add_balancer_host()?;
        let args = ["cluster", "haproxy", "--bind", &host.listen.to_string()];
        let Generated { configuration } = self.operator(0).query(&args).await?;
        let balancer = Balancer::start_with(&host, &configuration, Vec::new())?;
        self.balancer.insert(balancer).wait_checked(HEALTH_TIMEOUT).await
    }

    pub(super) fn balancer(&self) -> Result<&Balancer, HarnessError> {
        self.balancer.as_ref().ok_or_else(|| HarnessError::new("HAProxy is not running"))
    }

    pub(super) fn nodes_in(&self, location: Location) -> Vec<usize> {
        (0..self.locations.len()).filter(|at| self.locations[*at] == location).collect()
    }

    pub(super) fn operator(&self, position: usize) -> Operator {
        Operator {
            node: self.cluster.nodes[position].spec.clone(),
            cluster_id: self.cluster_id.clone(),
        }
    }

    /// A client without connections, which trusts only the root certificate that the cluster was created with.
    pub(super) fn client(&self, position: usize) -> Result<NodeClient, HarnessError> {
        let client = self.cluster.client(position)?;
        Ok(client.with_node_id(client.node).with_connect_timeout(CONNECT_TIMEOUT))
    }

    pub(super) fn start(&mut self, positions: &[usize]) -> Result<(), HarnessError> {
        positions.iter().try_for_each(|at| self.cluster.nodes[*at].start())
    }

    pub(super) async fn kill(&mut self, positions: &[usize]) -> Result<(), HarnessError> {
        positions.iter().try_for_each(|at| self.cluster.nodes[*at].signal(Signal::KILL))?;
        for at in positions {
            self.cluster.nodes[*at].reap().await?;
        }
        Ok(())
    }

    /// Returns the first of these nodes that meets a condition.
    pub(super) async fn first_to(
        &self,
        positions: &[usize],
        what: &str,
        condition: impl AsyncFn(usize) -> bool,
    ) -> Result<usize, HarnessError> {
        let watch = async |at: usize| {
            while !condition(at).await {
                sleep(STEP_POLL_INTERVAL).await;
            }
            at
        };
        let first =
            timeout(HEALTH_TIMEOUT, select_all(positions.iter().map(|at| Box::pin(watch(*at)))))
                .await;
        first.map(|(at, ..)| at).map_err(|_| HarnessError(format!("timed out waiting for {what}")))
    }

    /// The logs show every leader, even one that was too short-lived for a status request.
    fn check_elections(&self, report: &mut DrillReport) -> Result<(), HarnessError> {
        let mut leaders = BTreeMap::new();
        for NodeProcess { spec, .. } in &self.cluster.nodes {
            let log = std::fs::read_to_string(spec.log())?;
            let wins = log
                .lines()
                .filter_map(|line| line.split_once("leader.elected")?.1.strip_suffix(" here=true"));
            for (_, term) in wins.filter_map(|fields| fields.split_once(" term=")) {
                let leader = *leaders.entry(term.to_owned()).or_insert(&spec.name);
                if *leader != spec.name {
                    let detail = format!("{leader} and {} both led term {term}", spec.name);
                    report
                        .add_violations([Violation { invariant: "I6 one leader a term", detail }]);
                }
            }
        }
        if leaders.is_empty() {
            return Err(HarnessError::new("the nodes' logs contain no election"));
        }
        report.elections += leaders.len() as u64;
        Ok(())
    }

    /// Records a failure first, so that `--keep` applies to it.
    pub(super) fn finish(
        self,
        outcome: Result<(), HarnessError>,
        options: &DrillOptions,
        report: &mut DrillReport,
    ) {
        if let Err(error) = outcome.and_then(|()| self.check_elections(report)) {
            report.add_inconclusive(error.to_string());
        }
        drop((self.balancer, self.wan));
        finish(self.cluster, options, report);
    }
}
