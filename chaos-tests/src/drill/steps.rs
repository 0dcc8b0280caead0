//! The options of drills, and the steps that they share.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use conclave_server::admin::protocol::AdminStatus;
use futures::{StreamExt as _, stream};
use http::StatusCode;

use super::report::{DrillReport, Verdict};
use super::site_scenario::Scenario;
use crate::checker::{self, Violation, convergence, versions};
use crate::history::{FinalVersions, History, Value};
use crate::node_client::NodeClient;
use crate::process::cluster::{Cluster, ClusterConfig};
use crate::process::command::HarnessError;
use crate::process::node::{DiskDelay, Program};
use crate::workload::WRITES_PER_SECRET;

/// I11: writes must succeed again within this time after a fault.
pub(super) const RECOVERY_TIMEOUT: Duration = Duration::from_secs(15);
/// With fewer acknowledged writes a trial is inconclusive.
pub(super) const WRITES_MIN: u64 = 60;
/// Concurrent reads during the final scan.
const SCAN_CONCURRENCY: usize = 16;
/// Log entries between snapshots with a background load: one every few seconds, as without it.
const LOADED_SNAPSHOT_EVERY: u64 = 50_000;
/// Prefix of all secrets of drills.
const SECRET_PREFIX: &str = "chaos";

/// Options of a drill.
#[derive(Debug, Clone)]
#[expect(clippy::struct_excessive_bools, reason = "independent command-line flags")]
pub struct DrillOptions {
    /// Number of trials.
    pub trials: u32,
    /// Random seed.
    pub seed: u64,
    /// Duration, for the drills `calm`, `all-routes` and `mixed`.
    pub seconds: u64,
    /// The size of the state, for the drills `company` and `growth`.
    pub secrets: usize,
    /// Writes a second, for drills behind a load balancer.
    pub rate: u32,
    /// Names of the faults, for the drill `failover`; all when empty.
    pub faults: Vec<String>,
    /// For the drill `sites`; the default ones when empty.
    pub scenarios: Vec<Scenario>,
    /// Whether to lengthen the Raft timings.
    pub slow_elections: bool,
    /// Whether other work competes for the machine, so that times say nothing about the nodes.
    pub shared_machine: bool,
    /// The program to upgrade from; none for this one.
    pub old_binary: Option<PathBuf>,
    /// The program that the drills `mixed`, `company` and `growth` test; none for this one.
    pub server: Option<PathBuf>,
    /// Whether to use all login methods.
    pub mixed_logins: bool,
    /// Whether to keep all cores busy.
    pub busy: bool,
    /// Rate of further writes, in percent of the highest rate.
    pub load: Option<u8>,
    /// Slows the syncs of all nodes.
    pub disk_delay: Option<DiskDelay>,
    /// Whether to keep logs and data when the verdict is not valid.
    pub keep: bool,
    /// The command that repeats the run.
    pub replay: String,
}

impl DrillOptions {
    pub(super) fn program(&self) -> std::io::Result<Program> {
        self.server.clone().map_or_else(Program::this, |path| Ok(Program::conclave(path)))
    }

    /// Adapts a cluster to the load, the disk delay and the machine.
    pub(super) fn adapt(&self, mut config: ClusterConfig) -> ClusterConfig {
        if self.load.is_some() {
            config.snapshot_every = LOADED_SNAPSHOT_EVERY;
        }
        ClusterConfig {
            disk_delay: self.disk_delay,
            slow_elections: self.slow_elections,
            shared_machine: self.shared_machine,
            ..config
        }
    }
}

pub(super) fn highest_term(statuses: &[AdminStatus]) -> u64 {
    statuses.iter().map(|status| status.term).max().unwrap_or(0)
}

pub(super) fn secret_names(part: &str, count: usize) -> Vec<Arc<str>> {
    (0..count).map(|number| format!("{SECRET_PREFIX}/{part}/{number}").as_str().into()).collect()
}

/// Sets a secret outside the recorded load.
pub(super) async fn write_secret(
    cluster: &Cluster,
    secret: &str,
    value: &str,
) -> Result<(), HarnessError> {
    cluster
        .request_leader(secret, || cluster.admin.write_request(secret, value.to_owned()))
        .await?;
    // Wait until the follower has it, too.
    cluster
        .wait_for("all nodes to catch up", |statuses| {
            let last = statuses.iter().flatten().map(|status| status.last_log).max();
            statuses.iter().all(|status| status.as_ref().map(|status| status.applied) == last)
        })
        .await
        .map(drop)
}

/// Waits until the cluster is healthy, reads all versions on all nodes, and runs the checkers.
pub(super) async fn verify(
    cluster: &mut Cluster,
    history: &History,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let all = 0..cluster.nodes.len();
    verify_on(cluster, history, report, all).await
}

/// The same, but reads versions only from some nodes. State hashes are compared on all.
pub(super) async fn verify_on(
    cluster: &mut Cluster,
    history: &History,
    report: &mut DrillReport,
    positions: std::ops::Range<usize>,
) -> Result<(), HarnessError> {
    cluster.wait_healthy().await?;
    let secrets: Vec<Arc<str>> = history.by_secret().into_keys().collect();
    let mut finals: Option<BTreeMap<Arc<str>, FinalVersions>> = None;
    for position in positions {
        let node = &cluster.nodes[position];
        let client = cluster.client(position)?;
        let found = read_all_versions(cluster, &client, &secrets).await?;
        let mut lists = BTreeMap::new();
        for (secret, versions) in found {
            match versions::build_list(&secret, node.id, versions) {
                Ok(list) => drop(lists.insert(secret, list)),
                Err(gap) => report.add_violations([gap]),
            }
        }
        let Some(first) = &finals else {
            finals = Some(lists);
            continue;
        };
        for (secret, expected) in first {
            let actual = lists.get(secret).cloned().unwrap_or_default();
            let first = cluster.nodes[0].id;
            report.add_violations(versions::check_same(
                secret,
                (first, expected),
                (node.id, &actual),
            ));
        }
    }
    report.add_check_result(checker::check_history(history, &finals.unwrap_or_default()));
    report.add_violations(convergence::check(&cluster.node_states().await?));
    Ok(())
}

/// All versions of each secret in a node's local state. It also requests one version more than can exist.
async fn read_all_versions(
    cluster: &Cluster,
    client: &Arc<NodeClient>,
    secrets: &[Arc<str>],
) -> Result<BTreeMap<Arc<str>, Vec<(u32, Value)>>, HarnessError> {
    let last = u32::try_from(WRITES_PER_SECRET + 1).unwrap_or(u32::MAX);
    let secret_versions =
        secrets.iter().flat_map(|secret| (1..=last).map(move |version| (secret, version)));
    let reads = stream::iter(secret_versions).map(|(secret, version)| async move {
        let answer = client
            .request(cluster.admin.read_request(secret, Some(version)).with_local_reads())
            .await
            .map_err(|error| HarnessError(format!("scan of {secret}: {error}")))?;
        match answer.status {
            StatusCode::OK => Ok((Arc::clone(secret), version, Some(Value::from(answer.text())))),
            StatusCode::NOT_FOUND => Ok((Arc::clone(secret), version, None)),
            status => Err(HarnessError(format!("scan of {secret}: {status} {}", answer.text()))),
        }
    });
    let mut found: BTreeMap<Arc<str>, Vec<(u32, Value)>> = BTreeMap::new();
    let mut reads = reads.buffer_unordered(SCAN_CONCURRENCY);
    while let Some(read) = reads.next().await {
        let (secret, version, value) = read?;
        let versions = found.entry(secret).or_default();
        versions.extend(value.map(|value| (version, value)));
    }
    for versions in found.values_mut() {
        versions.sort_unstable_by_key(|(version, _)| *version);
    }
    Ok(found)
}

pub(super) fn add_panics(lines: Vec<String>, report: &mut DrillReport) {
    report.add_violations(
        lines.into_iter().map(|detail| Violation { invariant: "I13 no panic", detail }),
    );
}

/// Ends a drill: checks the logs for panics, and keeps the data if asked and needed.
pub(super) fn finish(mut cluster: Cluster, options: &DrillOptions, report: &mut DrillReport) {
    add_panics(cluster.panic_lines(), report);
    if options.keep && report.verdict != Verdict::Valid {
        let folder = cluster.keep_folder();
        report.reasons.push(format!("logs and data: {}", folder.display()));
    }
}
