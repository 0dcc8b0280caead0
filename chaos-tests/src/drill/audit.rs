//! G5 and G6: every successful login, read and write must be in the audit chain exactly once. Nodes
//! are killed under load in each durability mode: `os` (the record is written before the response),
//! `disk` (it is synced) and `quorum` (it is in the chain). In the last two their power is cut, too.
//!
//! Each client records the request id of every 2xx response. When all nodes are up again, the chain
//! is read from every node and compared, and `conclave audit verify` must succeed.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use conclave_operations::ReadAudit;
use conclave_server::admin::client::send;
use conclave_server::audit::page::AuditPage;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::report::DrillReport;
use super::results::AuditResult;
use super::steps::{DrillOptions, finish, secret_names, write_secret};
use crate::checker::Violation;
use crate::node_client::{Asked, Identity, NodeClient};
use crate::process::cluster::{
    ACCOUNT, Cluster, ClusterConfig, Environment, HEALTH_TIMEOUT, run_conclave,
};
use crate::process::command::HarnessError;
use crate::process::node::Program;
use crate::process::poll::poll_until;
use crate::rng::Rng;

/// Concurrent clients.
const CLIENTS: usize = 8;
/// Requests with one token before the next login.
const REQUESTS_PER_LOGIN: usize = 20;
/// Between two requests of one client.
const PAUSE: Duration = Duration::from_millis(10);
/// Response timeout.
const DEADLINE: Duration = Duration::from_secs(5);
/// How long a record may take to reach the chain once the cluster is healthy.
const CHAIN_TIMEOUT: Duration = Duration::from_secs(30);
/// How often the chain is read while waiting.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A fault follows only after this many further responses.
const ANSWERS_PER_FAULT_MIN: usize = 25;

/// A mode of `audit.durability`, and whether it must survive power cuts.
#[derive(Debug, Clone, Copy)]
struct DurabilityMode {
    name: &'static str,
    settings: &'static str,
    power_cuts: bool,
}

const MODES: [DurabilityMode; 3] = [
    DurabilityMode { name: "os", settings: "\n[audit]\ndurability = \"os\"\n", power_cuts: false },
    DurabilityMode {
        name: "disk",
        settings: "\n[audit]\ndurability = \"disk\"\n",
        power_cuts: true,
    },
    DurabilityMode {
        name: "quorum",
        settings: "\n[audit]\ndurability = \"quorum\"\n",
        power_cuts: true,
    },
];

/// Request id and operation of a successful request, as in its audit record.
type AuditedRequest = (String, &'static str);

/// Runs the drill: `trials` faults in each mode.
pub(super) async fn run(
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    for mode in MODES {
        let rng = Rng::new(options.seed).fork(mode.name);
        let found = run_mode(mode, options, rng, report)
            .await
            .map_err(|error| HarnessError(format!("durability {}: {error}", mode.name)))?;
        eprintln!(
            "audit, durability {}: {} of {} requests missing from the chain, {} repeated",
            found.durability, found.missing, found.answers, found.repeated
        );
        report.audited.push(found);
    }
    Ok(())
}

async fn run_mode(
    mode: DurabilityMode,
    options: &DrillOptions,
    mut rng: Rng,
    report: &mut DrillReport,
) -> Result<AuditResult, HarnessError> {
    let environment = if mode.power_cuts { Environment::OwnDisks } else { Environment::Loopback };
    let config = ClusterConfig { environment, settings: mode.settings, ..ClusterConfig::default() };
    let mut cluster = Cluster::create(options.adapt(config)).await?;
    let secret = secret_names("audit", 1).remove(0);
    cluster.declare_secrets(&[Arc::clone(&secret)]).await?;
    write_secret(&cluster, &secret, "released only with a record").await?;
    let mut clients = Vec::new();
    for number in 0..CLIENTS {
        let node_clients = (0..cluster.nodes.len()).map(|at| cluster.client(at));
        let node_clients = node_clients.collect::<Result<Vec<_>, _>>()?;
        let voters = cluster.voters().len();
        let login = Identity::new(ACCOUNT, "admin", cluster.admin.expose_api_key());
        let rng = rng.fork(&format!("client {number}"));
        clients.push(AuditClient::start(&node_clients, voters, login, Arc::clone(&secret), rng));
    }
    let mut found = AuditResult {
        durability: mode.name,
        kills: 0,
        power_cuts: 0,
        answers: 0,
        missing: 0,
        repeated: 0,
        records: 0,
    };
    for _ in 0..options.trials {
        cluster.wait_healthy_under_load().await?;
        wait_for_answers(&clients).await?;
        sleep(Duration::from_millis(rng.between(500, 1_500))).await;
        restart_random_nodes(&mut cluster, mode, &mut rng, &mut found, report).await?;
        report.trials += 1;
    }
    cluster.wait_healthy_under_load().await?;
    wait_for_answers(&clients).await?;
    let mut succeeded: HashMap<AuditedRequest, usize> = HashMap::new();
    for client in clients {
        for answered in client.stop().await {
            *succeeded.entry(answered).or_default() += 1;
        }
    }
    found.answers = succeeded.len();
    if found.answers < ANSWERS_PER_FAULT_MIN * options.trials as usize {
        report
            .add_inconclusive(format!("{}: only {} requests succeeded", mode.name, found.answers));
    }
    cluster.wait_healthy().await?;
    check_chain(&cluster, mode, &succeeded, &mut found, report).await?;
    for node in &cluster.nodes {
        let config = node.spec.config();
        let verify = ["audit", "verify", "--config", &config.to_string_lossy()];
        if let Err(error) = run_conclave(&node.spec, &Program::this()?, &verify).await {
            let detail = format!("{}, {}: {error}", mode.name, node.spec.name);
            report.add_violations([Violation { invariant: "I5 the chain is whole", detail }]);
        }
    }
    finish(cluster, options, report);
    Ok(found)
}

async fn wait_for_answers(clients: &[AuditClient]) -> Result<(), HarnessError> {
    let count = || clients.iter().map(AuditClient::answer_count).sum::<usize>();
    let goal = count() + ANSWERS_PER_FAULT_MIN;
    poll_until(HEALTH_TIMEOUT, async || {
        (count() >= goal)
            .then_some(())
            .ok_or_else(|| HarnessError::new("hardly any request succeeds"))
    })
    .await
}

/// Stops a random node, the leader or all nodes, and starts them again.
async fn restart_random_nodes(
    cluster: &mut Cluster,
    mode: DurabilityMode,
    rng: &mut Rng,
    found: &mut AuditResult,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let struck = if rng.chance(200) {
        (0..cluster.nodes.len()).collect()
    } else if rng.chance(400) {
        vec![cluster.wait_leader(None).await?]
    } else {
        vec![rng.index(cluster.nodes.len())]
    };
    let cut = mode.power_cuts && rng.chance(700);
    for at in &struck {
        if cut {
            cluster.cut_power(*at).await?;
        } else {
            cluster.nodes[*at].signal(rustix::process::Signal::KILL)?;
        }
    }
    for at in &struck {
        cluster.nodes[*at].reap().await?;
    }
    sleep(Duration::from_millis(rng.between(0, 800))).await;
    for at in struck {
        if cut {
            found.power_cuts += 1;
            let canary = cluster.disks[at].restore_power().await?;
            if !canary.synced_is_there || !canary.unsynced_is_gone {
                report.add_inconclusive(format!(
                    "{}: the power cut had no effect: {canary:?}",
                    mode.name
                ));
            }
        } else {
            found.kills += 1;
        }
        cluster.nodes[at].start()?;
    }
    Ok(())
}

/// Reads the chain from every node until it contains all successful requests, and counts them.
async fn check_chain(
    cluster: &Cluster,
    mode: DurabilityMode,
    succeeded: &HashMap<AuditedRequest, usize>,
    found: &mut AuditResult,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    for node in &cluster.nodes {
        let deadline = Instant::now() + CHAIN_TIMEOUT;
        let (counts, missing) = loop {
            let (counts, records) = count_records(&node.spec.data(), succeeded).await?;
            found.records = found.records.max(records);
            let missing: Vec<&AuditedRequest> =
                succeeded.keys().filter(|answered| !counts.contains_key(*answered)).collect();
            if missing.is_empty() || Instant::now() > deadline {
                break (counts, missing);
            }
            sleep(POLL_INTERVAL).await;
        };
        let repeated: Vec<&AuditedRequest> =
            counts.iter().filter(|(_, count)| **count > 1).map(|(answered, _)| answered).collect();
        found.missing = found.missing.max(missing.len());
        found.repeated = found.repeated.max(repeated.len());
        for (invariant, bad) in
            [("G5 audit before the answer", missing), ("G6 audit once", repeated)]
        {
            let Some(first) = bad.first() else { continue };
            let detail = format!(
                "{}, {}: {} of {} requests, such as {first:?}",
                mode.name,
                node.spec.name,
                bad.len(),
                succeeded.len()
            );
            report.add_violations([Violation { invariant, detail }]);
        }
    }
    Ok(())
}

/// How often each successful request is in a node's chain, and the number of records in it.
async fn count_records(
    data: &std::path::Path,
    succeeded: &HashMap<AuditedRequest, usize>,
) -> Result<(HashMap<AuditedRequest, usize>, u64), HarnessError> {
    let (chain, mut counts) = (read_chain(data).await?, HashMap::new());
    for record in &chain {
        let known = OPERATIONS.into_iter().find(|known| record["operation"] == *known);
        let (Some(id), Some(operation)) = (record["request_id"].as_str(), known) else { continue };
        let answered = (id.to_owned(), operation);
        if succeeded.contains_key(&answered) {
            *counts.entry(answered).or_default() += 1;
        }
    }
    Ok((counts, chain.len() as u64))
}

/// All records in the chain of the node with that data directory.
pub(super) async fn read_chain(
    data: &std::path::Path,
) -> Result<Vec<serde_json::Value>, HarnessError> {
    let (mut from, mut chain) = (1, Vec::new());
    loop {
        let page = AuditPage::try_from(send(data, &ReadAudit { from, first: None }).await?)?;
        let Some((last, _)) = page.records.last() else { return Ok(chain) };
        from = last + 1;
        for (_, record) in &page.records {
            let parsed = serde_json::from_str(&record.text);
            chain.push(parsed.map_err(|error| HarnessError(error.to_string()))?);
        }
    }
}

/// The operations of the clients, as named in audit records.
const OPERATIONS: [&str; 3] = ["authenticate", "fetch", "update"];

/// Logs in, reads and sometimes writes at random nodes, and records what succeeded.
struct AuditClient {
    stop: Arc<AtomicBool>,
    answered: Arc<Mutex<Vec<AuditedRequest>>>,
    task: JoinHandle<()>,
}

impl AuditClient {
    fn start(
        clients: &[Arc<NodeClient>],
        voters: usize,
        login: Identity,
        secret: Arc<str>,
        mut rng: Rng,
    ) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let answered = Arc::new(Mutex::new(Vec::new()));
        let clients: Vec<NodeClient> =
            clients.iter().map(|client| client.with_node_id(client.node)).collect();
        let (stopped, notes) = (Arc::clone(&stop), Arc::clone(&answered));
        let task = tokio::spawn(async move {
            for turn in 0_usize.. {
                if stopped.load(Ordering::SeqCst) {
                    return;
                }
                let logs_in = turn.is_multiple_of(REQUESTS_PER_LOGIN);
                // Followers take no writes.
                let writes = !logs_in && rng.chance(100);
                let among = if writes { voters } else { clients.len() };
                let client = &clients[rng.index(among)];
                let (asked, operation): (Asked, _) = if logs_in {
                    (login.login_request(), OPERATIONS[0])
                } else if writes {
                    (login.write_request(&secret, format!("value {turn}")), OPERATIONS[2])
                } else {
                    (login.read_request(&secret, None), OPERATIONS[1])
                };
                if let Ok(answer) = client.send(asked, DEADLINE, || {}).await
                    && answer.status.is_success()
                {
                    if logs_in {
                        login.store_token(&answer);
                    }
                    let id = answer.request_id.unwrap_or_default();
                    notes.lock().unwrap_or_else(PoisonError::into_inner).push((id, operation));
                }
                sleep(PAUSE).await;
            }
        });
        Self { stop, answered, task }
    }

    fn answer_count(&self) -> usize {
        self.answered.lock().unwrap_or_else(PoisonError::into_inner).len()
    }

    async fn stop(self) -> Vec<AuditedRequest> {
        self.stop.store(true, Ordering::SeqCst);
        // A panic of the task has already been reported.
        self.task.await.ok();
        std::mem::take(&mut *self.answered.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
