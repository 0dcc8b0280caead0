//! Many teams work at once in a cluster that spans regions. Nobody's work may fail because of somebody else's.
//!
//! The everyday work runs throughout. It is first measured alone, and then beside large loads and two floods.
//!
//! - `setup`: the teams and their data
//! - `work`: what they do
//! - `recorder`: sends the requests, and counts the results

mod recorder;
mod setup;
mod work;

use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, sleep};

use self::recorder::Recorder;
use self::setup::{Company, EDGE};
use super::cpu_times::CpuTimes;
use super::report::DrillReport;
use super::results::WorkResult;
use super::steps::{DrillOptions, add_panics, finish};
use crate::checker::{Violation, convergence};
use crate::node_client::{NodeClient, result_summary};
use crate::process::cluster::{Cluster, ClusterConfig, Environment, HEALTH_TIMEOUT};
use crate::process::command::HarnessError;
use crate::process::edge::{Edge, EdgeLink};
use crate::process::poll::poll_until;

const EVERYDAY: &str = "everyday work";
const LARGE_LOADS: &str = "large loads";
const LOGIN_FLOOD: &str = "flood of logins";
const VALUE_FLOOD: &str = "flood of values";

const FOLLOWER_BYTES_PER_SECOND: u64 = 12_500_000;
const REVOCATION_P99_MS_MAX: f64 = 1_000.0;
const SLOWDOWN_MAX: f64 = 10.0;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
const FAULT_INTERVAL: Duration = Duration::from_secs(5);
const API_SETTINGS: &str = "outbound_networks = [\"127.0.0.0/8\"]\n\
                            proxy_protocol_from = [\"127.0.0.0/8\"]\n\
                            proxy_protocol_optional = true\n";

pub(super) async fn run(
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    if let Some(other) = options.faults.iter().find(|fault| *fault != "kill") {
        return Err(HarnessError(format!(
            "company does not support the fault {other}; specify --faults kill"
        )));
    }
    let config = ClusterConfig {
        environment: Environment::Regions,
        snapshot_every: 50_000,
        api_settings: API_SETTINGS,
        ..ClusterConfig::default()
    };
    let mut cluster = Cluster::create_with(options.adapt(config), options.program()?).await?;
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
    let directory = cluster.start_ldap_server().await?;
    let company = Company::found(cluster, &directory, options.secrets).await?;
    cluster.wait_healthy().await?;
    let link = EdgeLink::direct(cluster);
    let mut edge = Edge::join(cluster, &options.program()?, EDGE, &link).await?;
    edge.start().await?;
    let at_edge = edge.client.with_node_id(0).with_connect_timeout(CONNECT_TIMEOUT);
    company.kiosk.store_token(&at_edge.succeed(company.kiosk.login_request()).await?);
    let balancer = cluster.start_generated_balancer(&options.program()?).await?;
    let client = cluster
        .client(0)?
        .with_address(0, balancer.address())
        .with_connect_timeout(CONNECT_TIMEOUT);
    let recorder = Recorder::new(client, EVERYDAY, options);
    let names = cluster.nodes.iter().map(|node| node.spec.name.clone());
    let members: Vec<_> = names.zip(cluster.targets()?).collect();
    let watchers = members
        .iter()
        .map(|(name, target)| (name.as_str(), &*target.client, &company.contractor))
        .chain([(EDGE, &at_edge, &company.kiosk)])
        .map(|(name, node, reader)| company.watch_revocations(&recorder, name, node, reader));
    cluster.regions.set_distant(FOLLOWER_BYTES_PER_SECOND);
    let phases = async {
        let result = run_phases(cluster, &company, &recorder, options, report).await;
        recorder.end();
        cluster.regions.set_local();
        result
    };
    let (result, (), _) =
        tokio::join!(phases, Box::pin(company.work(&recorder, &at_edge)), join_all(watchers));
    report.company = recorder.into_results();
    // Reads and the phases without faults would dilute the share of unknown outcomes.
    for one in &report.company {
        if one.phase == EVERYDAY && work::WRITES.contains(&one.work.as_str()) {
            report.acknowledged += (one.requests - one.failures) as u64;
            report.unknown += one.unknown as u64;
        }
    }
    report.add_violations(violations(&report.company, options));
    add_panics(edge.process.spec.panic_lines(), report);
    result?;
    report.trials = 1;
    cluster.wait_healthy().await?;
    report.add_violations(convergence::check(&cluster.node_states().await?));
    check_edge(cluster, &company, &at_edge, report).await
}

/// An edge has no state hash to compare, so this compares the value that keeps changing.
async fn check_edge(
    cluster: &Cluster,
    company: &Company,
    edge: &NodeClient,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    cluster.log_in().await?;
    let last = cluster.client(0)?.succeed(company.admin.read_request("setting", None)).await?;
    let arrived = poll_until(HEALTH_TIMEOUT, async || {
        match edge.request(company.kiosk.read_request("setting", None)).await {
            Ok(response) if response.body == last.body => Ok(()),
            result => Err(HarnessError(result_summary(&result))),
        }
    });
    let violation =
        |error: HarnessError| Violation { invariant: "edge: changes arrive", detail: error.0 };
    report.add_violations(arrived.await.err().map(violation));
    Ok(())
}

async fn run_phases(
    cluster: &mut Cluster,
    company: &Company,
    recorder: &Recorder,
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let (time, start, cpu) =
        (Duration::from_secs(options.seconds), Instant::now(), CpuTimes::now());
    while start.elapsed() < time {
        sleep(FAULT_INTERVAL).await;
        if !options.faults.is_empty() {
            let leader = cluster.wait_leader(None).await?;
            cluster.nodes[leader].kill().await?;
            cluster.wait_leader(Some(leader)).await?;
            cluster.nodes[leader].start()?;
            report.restarts += 1;
            sleep(FAULT_INTERVAL).await;
        }
    }
    report.processors_busy = CpuTimes::now().zip(cpu).map(|(now, earlier)| now.busy_since(earlier));
    recorder.begin(LOGIN_FLOOD).await;
    recorder.flood(time / 4, |_| company.flooding_login()).await;
    recorder.begin(LARGE_LOADS).await;
    company.load_large_policies(recorder, options.secrets).await;
    // The members are still storing the rows and the audit records.
    sleep(time / 4).await;
    recorder.begin(VALUE_FLOOD).await;
    recorder.flood(time / 4, |number| company.flooding_write(number)).await;
    Ok(())
}

fn violations(results: &[WorkResult], options: &DrillOptions) -> Vec<Violation> {
    let is_timed = !options.shared_machine && options.faults.is_empty();
    let details = results.iter().filter(|one| one.work != recorder::FLOOD).filter_map(|one| {
        let WorkResult { phase, work, requests, failures, ms, first_failure, .. } = one;
        let usual = results.iter().find(|other| other.phase == EVERYDAY && other.work == *work);
        let slowdown = usual.map_or(1.0, |usual| ms.p50 / usual.ms.p50);
        let is_flood = [LOGIN_FLOOD, VALUE_FLOOD].contains(phase);
        let problem = if let Some(first) = first_failure {
            format!("{failures} of {requests} failed, the first with {first}")
        } else if is_timed
            && !is_flood
            && work == work::REVOCATION
            && ms.p99 > REVOCATION_P99_MS_MAX
        {
            format!("the 99th percentile is {:.0} ms", ms.p99)
        } else if is_timed
            && is_flood
            && !work.starts_with(work::REVOKED_ON)
            && slowdown > SLOWDOWN_MAX
        {
            format!("it takes {slowdown:.0} times as long as usual")
        } else {
            return None;
        };
        Some(format!("{work} during {phase}: {problem}"))
    });
    details.map(|detail| Violation { invariant: "teams are isolated", detail }).collect()
}
