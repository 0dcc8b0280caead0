//! Measures every route before and after unrelated secrets, hosts and changes are added. A request should cost its own size.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::Method;
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::time::{Instant, interval, sleep};

use super::fixture::{Caller, Fixture};
use super::partner::{close_connections, cluster_config};
use super::request::RouteRequest;
use super::table;
use crate::checker::Violation;
use crate::drill::report::DrillReport;
use crate::drill::results::Growth;
use crate::drill::steps::{DrillOptions, finish};
use crate::node_client::{Asked, LONG_REQUEST_TIMEOUT, NodeClient};
use crate::process::cluster::{ACCOUNT, Cluster, ClusterConfig};
use crate::process::command::HarnessError;

const RATIO_MAX: f64 = 1.5;
/// A smaller difference between two latencies is noise.
const NOISE_MS: f64 = 1.0;
const ROUNDS_MAX: u32 = 7;
const FOLDER_KEYS: usize = 1_000;
const CONCURRENCY: usize = 16;
/// The time for the work that follows a request, such as shipping its audit records.
const SETTLE_TIME: Duration = Duration::from_secs(2);

const AUDIT_SEARCH: &str = "it searches up to 20,000 records of the audit trail";
/// The routes that have to read what was added, with the reason.
const EXCEPTIONS: &[(&str, &str)] = &[
    ("policies.show", "it returns the whole policy"),
    ("cluster.state_hash", "it hashes the whole state"),
    ("audit.entities", AUDIT_SEARCH),
    ("audit.resources", AUDIT_SEARCH),
    ("audit.roles", AUDIT_SEARCH),
    ("audit.review", "it reads up to 50,000 records of the audit trail"),
    ("undo.trash", "it reads the caller's deletions, and up to 128 changes around each"),
    ("undo.create", "it must not restore what one of the changes since has revoked"),
];

pub(in crate::drill) async fn run(
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let partner = format!("https://{}", listener.local_addr()?);
    let config = ClusterConfig { voters: 1, snapshot_every: 1_000_000, ..cluster_config(&partner) };
    let cluster = Cluster::create_with(options.adapt(config), options.program()?).await?;
    cluster.log_in().await?;
    let (fixture, node) = (Fixture::create(&cluster).await?, cluster.client(0)?);
    let bench = Bench {
        cluster: &cluster,
        fixture,
        partner,
        node: &node,
        rounds: options.trials.clamp(1, ROUNDS_MAX),
    };
    let measured = tokio::select! {
        measured = bench.measure(options.secrets) => measured,
        error = close_connections(&listener) => Err(error.into()),
    };
    match measured {
        Ok(growth) => report.growth = growth,
        Err(error) => report.add_inconclusive(error.0),
    }
    report.trials = bench.rounds;
    let grown = report
        .growth
        .iter()
        .filter(|one| one.has_grown && one.exception.is_none() && !options.shared_machine);
    let violations: Vec<_> = grown
        .map(|one| Violation { invariant: "a request costs its own size", detail: one.to_string() })
        .collect();
    report.add_violations(violations);
    finish(cluster, options, report);
    Ok(())
}

struct Bench<'a> {
    cluster: &'a Cluster,
    fixture: Fixture,
    partner: String,
    node: &'a NodeClient,
    rounds: u32,
}

impl Bench<'_> {
    async fn measure(&self, secrets: usize) -> Result<Vec<Growth>, HarnessError> {
        let (hosts, sample, users) = (secrets / 2, secrets / 50, secrets / 20);
        let requests = self.requests().await?;
        let small = self.latencies(&requests).await?;
        let first = self.cpu_of(self.enroll(0..sample)).await?;
        self.enroll(sample..hosts).await?;
        let last = self.cpu_of(self.enroll(hosts..hosts + sample)).await?;
        for folder in 0..secrets / FOLDER_KEYS {
            self.write_folder(&format!("f{folder}"), FOLDER_KEYS).await?;
        }
        let large = self.latencies(&requests).await?;
        let mut all = vec![growth(format!("CPU for {sample} enrollments"), 201, [first, last])];
        let (mut alone, mut beside) = (Vec::new(), Vec::new());
        for round in 0..self.rounds.min(3) {
            alone.push(self.cpu_of(self.load_users(&format!("a{round}"), users)).await?);
            beside.push(
                self.cpu_of(Box::pin(self.load_users_beside_writes(&format!("b{round}"), users)))
                    .await?,
            );
        }
        all.push(growth(
            format!("CPU for a load of {users} users, beside 50 writes a second"),
            201,
            [alone, beside].map(median),
        ));
        all.extend(small.into_iter().zip(large.into_values()).map(
            |((name, (_, small)), (status, large))| {
                growth(name, status, [small, large].map(median))
            },
        ));
        Ok(all)
    }

    /// The routes for the journal get a small change of their own, which all later changes follow.
    async fn requests(&self) -> Result<Vec<RouteRequest>, HarnessError> {
        let load =
            |text: &str| self.cluster.admin.load_request(Method::PATCH, "deep", text.to_owned());
        self.node.succeed(load("- !variable gone")).await?;
        self.node.succeed(load("- !delete {record: !variable gone}")).await?;
        let list = Asked::new(Method::GET, format!("/undo/{ACCOUNT}"), "");
        let list = self.node.succeed(self.cluster.admin.authorize(list)).await?;
        let entry = serde_json::from_slice::<Value>(&list.body)
            .ok()
            .and_then(|list| list["entries"][0]["index"].as_u64());
        let entry =
            entry.ok_or_else(|| HarnessError("the deletion is not in the journal".to_owned()))?;
        let mut requests = table::requests(&self.fixture, &self.partner)?;
        requests.retain(|request| request.route.name != "cluster.drain");
        for request in &mut requests {
            request.target = match request.route.name {
                "undo.show" => format!("/undo/{ACCOUNT}/{entry}"),
                "undo.create" => format!("/undo/{ACCOUNT}/{entry}?dryRun=true"),
                "diff.show" => format!("/diff/{ACCOUNT}?from={}&to={entry}", entry - 1),
                _ => continue,
            };
        }
        Ok(requests)
    }

    /// The last status and all latencies of each route, for each caller.
    async fn latencies(
        &self,
        requests: &[RouteRequest],
    ) -> Result<BTreeMap<String, (u16, Vec<Duration>)>, HarnessError> {
        let mut all = BTreeMap::<_, (u16, Vec<_>)>::new();
        sleep(SETTLE_TIME).await;
        for _ in 0..self.rounds {
            for (caller, suffix) in [
                (Caller::Privileged, ""),
                (Caller::Limited, " with few privileges"),
                (Caller::Unprivileged, " without privileges"),
            ] {
                self.fixture.renew_tokens(self.node).await;
                for request in requests {
                    let (asked, start) =
                        (self.fixture.authorize(request, caller, self.node).await, Instant::now());
                    let response = self.node.send(asked, LONG_REQUEST_TIMEOUT, || {}).await;
                    let response = response
                        .map_err(|error| HarnessError(format!("{}: {error}", request.summary())))?;
                    let (status, times) =
                        all.entry([request.route.name, suffix].concat()).or_default();
                    *status = response.status.as_u16();
                    times.push(start.elapsed());
                }
            }
        }
        Ok(all)
    }

    async fn cpu_of(
        &self,
        work: impl Future<Output = Result<(), HarnessError>>,
    ) -> Result<Duration, HarnessError> {
        self.fixture.renew_tokens(self.node).await;
        let before = self.cluster.nodes[0].cpu_time()?;
        work.await?;
        sleep(SETTLE_TIME).await;
        Ok(self.cluster.nodes[0].cpu_time()?.saturating_sub(before))
    }

    async fn enroll(&self, numbers: Range<usize>) -> Result<(), HarnessError> {
        let enroll = async |number| {
            let request = RouteRequest::new(
                "host_factories.enrol",
                format!("/host_factories/hosts?id=other/h{number}"),
                "",
            )?;
            self.node
                .succeed(self.fixture.authorize(&request, Caller::Privileged, self.node).await)
                .await?;
            Ok(())
        };
        stream::iter(numbers).map(Ok).try_for_each_concurrent(CONCURRENCY, enroll).await
    }

    async fn write_folder(&self, name: &str, keys: usize) -> Result<(), HarnessError> {
        self.node
            .succeed(self.cluster.admin.folder_request(&format!("other/{name}"), 0..keys))
            .await?;
        Ok(())
    }

    async fn load_users(&self, prefix: &str, count: usize) -> Result<(), HarnessError> {
        let lines: Vec<_> =
            (0..count).map(|number| format!("- !user {prefix}-{number}\n")).collect();
        self.node
            .succeed(self.cluster.admin.load_request(Method::POST, "sandbox", lines.concat()))
            .await?;
        Ok(())
    }

    async fn load_users_beside_writes(
        &self,
        prefix: &str,
        count: usize,
    ) -> Result<(), HarnessError> {
        let writes = async {
            let (mut ticks, mut number) = (interval(Duration::from_millis(20)), 0);
            loop {
                ticks.tick().await;
                self.write_folder(&format!("{prefix}-{number}"), 1).await?;
                number += 1;
            }
        };
        tokio::select! {
            loaded = self.load_users(prefix, count) => loaded,
            failed = writes => failed,
        }
    }
}

fn median(mut times: Vec<Duration>) -> Duration {
    times.sort_unstable();
    times[times.len() / 2]
}

fn growth(name: String, status: u16, times: [Duration; 2]) -> Growth {
    let [before_ms, after_ms] = times.map(|time| time.as_secs_f64() * 1000.0);
    let exception = EXCEPTIONS.iter().find(|(route, _)| *route == name).map(|(_, reason)| *reason);
    Growth {
        name,
        status,
        before_ms,
        after_ms,
        has_grown: after_ms > RATIO_MAX * before_ms + NOISE_MS,
        exception,
    }
}
