//! What every trial does before and after its scenario.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::StatusCode;
use tokio::time::{Instant, sleep};

use super::ledger::{Fate, LossWindow, objection};
use super::operator::Operator;
use super::testbed::Testbed;
use super::traffic::{Call, MARKER, Record, Route, Traffic, variable};
use crate::checker::{Violation, convergence};
use crate::drill::report::DrillReport;
use crate::node_client::{ApiResponse, Asked, NodeClient, result_summary};
use crate::process::cluster::{ACCOUNT, HEALTH_TIMEOUT};
use crate::process::command::HarnessError;
use crate::process::poll::poll_until;
use crate::process::wan::Location;
use crate::rng::Rng;

const SCAN_CONCURRENCY: usize = 8;
const ACCOUNTED: &str = "E7 writes are kept or listed";

pub(super) struct Trial<'a> {
    pub(super) testbed: &'a mut Testbed,
    pub(super) report: &'a mut DrillReport,
    pub(super) traffic: Traffic,
    pub(super) rng: Rng,
    /// The location of the leader when the trial started.
    pub(super) old: Location,
    pub(super) new: Location,
    /// The last entry that all members had then.
    pub(super) first_index: u64,
    /// Set by a scenario that promotes a site.
    pub(super) window: Option<LossWindow>,
    scenario: &'a str,
    /// Identifies the trial in messages, and is the value that its clients write.
    pub(super) label: String,
}

impl<'a> Trial<'a> {
    /// Runs a scenario under load, and verifies the result. The scenario must leave all nodes running and connected.
    pub(super) async fn run(
        testbed: &'a mut Testbed,
        report: &'a mut DrillReport,
        scenario: &'a str,
        steps: impl AsyncFnOnce(&mut Trial<'_>) -> Result<(), HarnessError>,
    ) -> Result<(), HarnessError> {
        let (started, label) =
            (Instant::now(), format!("trial {} ({scenario})", report.trials + 1));
        let cluster = &mut testbed.cluster;
        cluster.request_leader(MARKER, || cluster.admin.write_request(MARKER, "old")).await?;
        let first_index = cluster.wait_healthy().await?[0].applied;
        let old = testbed.locations[cluster.wait_leader(None).await?];
        let new = if old == Location::A { Location::B } else { Location::A };
        let traffic = Traffic::new(Arc::clone(&cluster.admin), label.clone());
        let rng = Rng::new(report.seed).fork(&label);
        let mut trial = Self {
            testbed,
            report,
            traffic,
            rng,
            old,
            new,
            first_index,
            window: None,
            scenario,
            label,
        };
        let outcome = async {
            trial.start_balancer_clients().await?;
            steps(&mut trial).await?;
            trial.verify().await
        };
        outcome.await.map_err(|error| HarnessError(format!("{}: {error}", trial.label)))?;
        trial.report.trials += 1;
        trial.count("trials", 1);
        eprintln!("{}: completed in {:.1?}", trial.label, started.elapsed());
        Ok(())
    }

    pub(super) fn violation(&mut self, invariant: &'static str, detail: impl Display) {
        self.report
            .add_violations([Violation { invariant, detail: format!("{}: {detail}", self.label) }]);
    }

    /// Reports the failed requests among those that meet a condition.
    pub(super) fn forbid_failures(
        &mut self,
        invariant: &'static str,
        condition: impl Fn(&Record) -> bool,
    ) {
        for Record { call, failure, .. } in self.traffic.records().into_iter().filter(condition) {
            if let Some(failure) = failure {
                self.violation(invariant, format_args!("{call:?} failed: {failure}"));
            }
        }
    }

    pub(super) fn measure(&mut self, what: &str, target: Option<Duration>, time: Duration) {
        eprintln!("{}: {what}: {} ms", self.label, time.as_millis());
        self.report.sites.measure(what, target, &[time]);
    }

    pub(super) fn count(&mut self, what: &str, number: usize) {
        self.report.sites.count(format!("{}: {what}", self.scenario), number);
    }

    pub(super) fn any_node(&mut self, location: Location) -> usize {
        let nodes = self.testbed.nodes_in(location);
        nodes[self.rng.index(nodes.len())]
    }

    pub(super) fn any_client(&mut self, location: Location) -> Result<NodeClient, HarnessError> {
        let node = self.any_node(location);
        self.testbed.client(node)
    }

    pub(super) fn any_operator(&mut self, location: Location) -> Operator {
        let node = self.any_node(location);
        self.testbed.operator(node)
    }

    async fn start_balancer_clients(&mut self) -> Result<(), HarnessError> {
        let Some(balancer) = &self.testbed.balancer else { return Ok(()) };
        balancer.wait_up(self.testbed.cluster.voters().len(), HEALTH_TIMEOUT).await?;
        let template = self.testbed.client(0)?;
        let client = || template.with_address(0, balancer.address());
        self.traffic.add_reader(Route::Balancer, client());
        for _ in 0..2 {
            self.traffic.add_writer(Route::Balancer, client());
            sleep(Duration::from_millis(self.rng.between(20, 80))).await;
        }
        self.traffic.next_write(Route::Balancer).await.map(drop)
    }

    async fn verify(&mut self) -> Result<(), HarnessError> {
        self.traffic.stop().await;
        self.testbed.cluster.wait_healthy().await?;
        self.verify_credentials().await?;
        self.verify_writes().await?;
        for Violation { invariant, detail } in
            convergence::check(&self.testbed.cluster.node_states().await?)
        {
            self.violation(invariant, detail);
        }
        Ok(())
    }

    /// The token, the API key and the trusted root all predate the first trial.
    async fn verify_credentials(&mut self) -> Result<(), HarnessError> {
        const VALID: &str = "credentials stay valid";
        self.forbid_failures(VALID, |record| {
            record.status.is_some_and(|status| status.is_client_error())
        });
        let admin = Arc::clone(&self.testbed.cluster.admin);
        for at in 0..self.testbed.cluster.nodes.len() {
            let (client, name) =
                (self.testbed.client(at)?, self.testbed.cluster.nodes[at].spec.name.clone());
            for (what, request) in
                [("token", admin.read_request(MARKER, None)), ("API key", admin.login_request())]
            {
                if let Err(error) = expect_status(&client, request, &[StatusCode::OK]).await {
                    self.violation(
                        VALID,
                        format_args!("{name} did not accept the {what}: {error}"),
                    );
                }
            }
        }
        Ok(())
    }

    async fn verify_writes(&mut self) -> Result<(), HarnessError> {
        let leader = self.testbed.cluster.wait_leader(None).await?;
        let mut listed =
            if self.window.is_some() { self.listed_writes(leader).await? } else { BTreeMap::new() };
        let records = self.traffic.records();
        self.count("requests", records.len());
        self.count(
            "failed requests",
            records.iter().filter(|record| record.failure.is_some()).count(),
        );
        let mut lost = 0;
        for (write, name, is_kept) in self.scan(leader, &records).await? {
            let fate =
                Fate { is_kept, listed_at: listed.remove(&format!("{ACCOUNT}:variable:{name}")) };
            let is_acknowledged = write.failure.is_none();
            self.report.acknowledged += u64::from(is_acknowledged);
            self.report.unknown += u64::from(!is_acknowledged);
            if let Some(objection) = objection(write, fate, self.window) {
                self.report.lost += u64::from(is_acknowledged && !is_kept);
                self.violation(ACCOUNTED, format_args!("the write of {name} {objection}"));
            } else {
                lost += usize::from(is_acknowledged && !is_kept);
            }
        }
        for resource in listed.keys() {
            self.violation(
                ACCOUNTED,
                format_args!("{resource} is listed as lost, but no client wrote it"),
            );
        }
        if self.window.is_some() {
            self.count("acknowledged writes lost and listed", lost);
        }
        Ok(())
    }

    /// The index of each change that `site lost` lists for this trial, by its resource or else its event.
    async fn listed_writes(&mut self, node: usize) -> Result<BTreeMap<String, u64>, HarnessError> {
        let mut changes = self.testbed.operator(node).lost().await?.changes;
        changes.retain(|change| change.entry.index > self.first_index);
        let mut listed = BTreeMap::new();
        for entry in changes.into_iter().map(|change| change.entry) {
            let resource =
                entry.events.iter().find_map(|event| event.fields.get("resource")?.as_str());
            let name = resource.map_or_else(|| format!("{:?}", entry.events), str::to_owned);
            if listed.insert(name.clone(), entry.index).is_some() {
                self.violation(ACCOUNTED, format_args!("{name} is listed twice"));
            }
        }
        Ok(listed)
    }

    /// Each write with its variable, and whether that has the value of this trial.
    async fn scan<'r>(
        &self,
        node: usize,
        records: &'r [Record],
    ) -> Result<Vec<(&'r Record, String, bool)>, HarnessError> {
        let client = &self.testbed.client(node)?;
        let writes = records.iter().filter_map(|record| match record.call {
            Call::Write(number) => Some((record, variable(number))),
            Call::Read | Call::Login => None,
        });
        let reads = stream::iter(writes).map(|(write, name)| async move {
            let request = self.testbed.cluster.admin.read_request(&name, None).with_local_reads();
            let response =
                expect_status(client, request, &[StatusCode::OK, StatusCode::NOT_FOUND]).await?;
            Ok((write, name, response.text() == self.label))
        });
        reads.buffered(SCAN_CONCURRENCY).try_collect().await
    }
}

/// Repeats a request only while the node is unavailable.
pub(super) async fn expect_status(
    client: &NodeClient,
    request: Asked,
    expected: &[StatusCode],
) -> Result<ApiResponse, HarnessError> {
    poll_until(HEALTH_TIMEOUT, async || match client.request(request.clone()).await {
        Ok(response) if expected.contains(&response.status) => Ok(Ok(response)),
        Ok(response) if response.status.is_client_error() => {
            Ok(Err(HarnessError(response.summary())))
        }
        result => Err(HarnessError(result_summary(&result))),
    })
    .await?
}
