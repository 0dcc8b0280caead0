//! Clients read at an edge while its link is cut, and while it and the members are killed. The edge must then hold
//! nothing from outside its part, and nothing that members accept as a credential.
//!
//! - `fixture`: the policy, the secrets and the canaries
//! - `clients`: the readers and the writer
//! - `access`: refusals, revocations and the audit chain
//! - `exposure`: the search of the edge's disk, memory and traffic

mod access;
mod check;
mod clients;
mod exposure;
mod fixture;

use tokio::time::Instant;

use self::clients::Clients;
use self::fixture::{EDGE, Fixture};
use super::report::DrillReport;
use super::steps::{DrillOptions, add_panics, finish};
use crate::checker::Violation;
use crate::process::cluster::{Cluster, ClusterConfig};
use crate::process::command::HarnessError;
use crate::process::edge::Edge;
use crate::process::edge_relay::{EdgeRelay, LinkState};
use crate::process::node::Program;
use crate::rng::Rng;

/// With this lag, the edge has missed a heartbeat.
const CUT_OFF_LAG_MS: u64 = 2_000;
const EDGE_KILLS_PER_TRIAL: u64 = 2;

struct Scene<'a> {
    cluster: &'a mut Cluster,
    report: &'a mut DrillReport,
    fixture: &'a Fixture,
    edge: Edge,
    relay: EdgeRelay,
}

/// Runs the drill. Each trial has all kinds of faults.
pub(super) async fn run(
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let mut cluster = Cluster::create(options.adapt(ClusterConfig::default())).await?;
    if let Err(error) = Box::pin(run_on(&mut cluster, options, report)).await {
        report.add_inconclusive(error.0);
    }
    finish(cluster, options, report);
    Ok(())
}

async fn run_on(
    cluster: &mut Cluster,
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let fixture = Fixture::create(cluster, Rng::new(options.seed).fork("canaries")).await?;
    let relay = EdgeRelay::start(cluster).await?;
    let edge = Edge::join(cluster, &Program::this()?, EDGE, &relay.link).await?;
    let mut scene = Scene { cluster, report, fixture: &fixture, edge, relay };
    let result = Box::pin(scene.run(options.trials)).await;
    add_panics(scene.edge.process.spec.panic_lines(), scene.report);
    result
}

impl Scene<'_> {
    async fn run(&mut self, trials: u32) -> Result<(), HarnessError> {
        self.edge.start().await?;
        let clients = Clients::new(self.cluster, &self.edge, self.fixture)?;
        let start = Instant::now();
        let faults = async {
            let result = self.inject_faults(&clients, trials).await;
            clients.end();
            result
        };
        let (result, ()) = tokio::join!(Box::pin(faults), Box::pin(clients.work()));
        self.report.fault_seconds = start.elapsed().as_secs();
        let answered = clients.finish(self.report);
        result?;
        self.cluster.log_in().await?;
        self.check_boundary().await?;
        self.check_tokens().await?;
        self.check_withdrawal().await?;
        self.check_audit(&answered).await?;
        self.check_canaries()?;
        self.check_credentials().await?;
        self.check_revoke().await
    }

    async fn inject_faults(&mut self, clients: &Clients, trials: u32) -> Result<(), HarnessError> {
        for _ in 0..trials {
            self.cluster.log_in().await?;
            clients.wait_for_changes().await?;

            // Reports reach the chain without a receipt, so the edge sends their records again.
            self.relay.set(LinkState::OneWay);
            self.edge
                .wait_health(|health| health["lag_ms"].as_u64() > Some(CUT_OFF_LAG_MS))
                .await?;
            self.relay.set(LinkState::Down);
            clients.wait_for_reads().await?;
            clients.restart(&mut self.edge).await?;
            clients.wait_for_reads().await?;
            self.relay.set(LinkState::Up);
            clients.wait_for_changes().await?;

            clients.restart(&mut self.edge).await?;
            clients.wait_for_changes().await?;

            self.restart_member(clients, self.relay.member_in_use()).await?;
            let leader = self.cluster.wait_leader(None).await?;
            self.restart_member(clients, leader).await?;
            self.report.trials += 1;
        }
        Ok(())
    }

    async fn restart_member(&mut self, clients: &Clients, at: usize) -> Result<(), HarnessError> {
        self.cluster.nodes[at].kill().await?;
        self.cluster.wait_leader(Some(at)).await?;
        clients.wait_for_changes().await?;
        self.cluster.nodes[at].start()?;
        self.cluster.wait_healthy_under_load().await
    }

    /// Reports an error as a violation.
    fn require(&mut self, invariant: &'static str, result: Result<(), HarnessError>) {
        let violation = result.err().map(|error| Violation { invariant, detail: error.0 });
        self.report.add_violations(violation);
    }

    fn count(&mut self, what: &'static str, number: usize) {
        *self.report.work.entry(what).or_default() += number as u64;
    }
}
