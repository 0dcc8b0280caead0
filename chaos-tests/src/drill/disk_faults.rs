//! Damaged, foreign and outdated disks: a node must refuse to start on such a disk, with an error
//! that says what to do. One standby at a time is affected; the cluster keeps running.
//!
//! See "Fault model" in `node/docs/development/invariants.md`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::bit_rot::{Damage, data_files};
use super::canary::files_below;
use super::report::DrillReport;
use super::steps::{DrillOptions, finish, secret_names};
use crate::checker::{Violation, convergence};
use crate::process::cluster::{Cluster, ClusterConfig, status};
use crate::process::command::{HarnessError, run_command as shell};
use crate::rng::Rng;

/// How long a node with a bad disk may take to refuse or to catch up.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(20);
/// Size of a lost disk sector.
const HOLE_BYTES: usize = 512;
/// Writes between the old disk image and the current one.
const WRITES_BETWEEN: usize = 60;

/// The error must contain one of these words for a damaged disk.
const DAMAGE: [&str; 6] = ["corrupt", "damage", "checksum", "match", "changed", "old copy"];
/// The error must contain one of these remedies.
const REMEDIES: [&str; 3] =
    ["cluster seed --replace", "configure the master key", "restore the original"];

/// What a node did after its restart.
enum RestartOutcome {
    /// It exited; the last lines of its log.
    Refused(String),
    /// It serves and has caught up.
    Serves,
    /// It runs but does not catch up.
    Hangs,
}

/// Runs the drill: wrong master key, old image, holes, then as many flipped bits as trials.
pub(super) async fn run(
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let mut cluster = Cluster::create(
        options.adapt(ClusterConfig { snapshot_every: 100, ..ClusterConfig::default() }),
    )
    .await?;
    let mut rng = Rng::new(options.seed).fork("disk faults");
    write_secrets(&mut cluster, "before").await?;

    // Give a standby the master key of another node.
    let victim = standby(&cluster).await?;
    let other = cluster.voters().into_iter().find(|other| *other != victim).unwrap_or(0);
    cluster.nodes[victim].stop().await?;
    let key = cluster.nodes[victim].spec.folder.join("master.key");
    let right = std::fs::read(&key)?;
    let wrong = std::fs::read(cluster.nodes[other].spec.folder.join("master.key"))?;
    std::fs::write(&key, wrong)?;
    match restart(&mut cluster, victim).await? {
        RestartOutcome::Refused(words) => {
            check_refusal(&words, &["master"], "a wrong master key", report);
        }
        RestartOutcome::Serves | RestartOutcome::Hangs => {
            report.add_violations([violation(
                "a node with a wrong master key did not refuse".to_owned(),
            )]);
        }
    }
    cluster.nodes[victim].kill().await.ok();
    std::fs::write(&key, right)?;
    start_and_wait_healthy(&mut cluster, victim).await?;
    report.trials += 1;

    old_image(&mut cluster, report).await?;
    lost_state_writes(&mut cluster, report).await?;
    damaged_raft_log(&mut cluster, report).await?;

    let mut refusals = 0;
    for number in 0..options.trials {
        let victim = standby(&cluster).await?;
        cluster.nodes[victim].stop().await?;
        let data = cluster.nodes[victim].spec.data();
        let saved = copy_data(&data)?;
        let Some(location) = flip_bit(&data, &mut rng)? else {
            return Err(HarnessError::new("there is no file to flip a bit in"));
        };
        let (mut has_served, log_start) = (false, log_length(&cluster, victim));
        match restart(&mut cluster, victim).await? {
            RestartOutcome::Refused(words) => {
                refusals += 1;
                check_refusal(&words, &DAMAGE, &location, report);
                // It may have reached its peers before the verification found the damage.
                has_served = log_since(&cluster, victim, log_start)?.contains("node.started");
                if has_served {
                    cluster.rebuild(victim).await?;
                }
            }
            // The state hash reads every row. If the bit was in unused space, the state must be unchanged.
            RestartOutcome::Serves => {
                has_served = true;
                match cluster.node_states().await {
                    Ok(states) => report.add_violations(convergence::check(&states)),
                    Err(error) => {
                        let words = wait_for_exit(&mut cluster, victim, log_start).await?;
                        refusals += 1;
                        check_refusal(&words.ok_or(error)?, &DAMAGE, &location, report);
                        cluster.rebuild(victim).await?;
                    }
                }
            }
            RestartOutcome::Hangs => {
                report.add_violations([violation(format!(
                    "{location}: the node neither serves nor refuses"
                ))]);
            }
        }
        cluster.nodes[victim].kill().await.ok();
        // If it has served, the copy is outdated and would be refused.
        if !has_served {
            restore(&saved, &data)?;
        }
        start_and_wait_healthy(&mut cluster, victim).await?;
        report.trials += 1;
        eprintln!("disk-faults {}/{}: {location}", number + 1, options.trials);
    }
    if options.trials > 0 && refusals == 0 {
        report.add_inconclusive("no flipped bit was detected by a node".to_owned());
    }
    cluster.wait_healthy().await?;
    report.add_violations(convergence::check(&cluster.node_states().await?));
    finish(cluster, options, report);
    Ok(())
}

/// The node restarts with an outdated copy of its whole disk.
async fn old_image(cluster: &mut Cluster, report: &mut DrillReport) -> Result<(), HarnessError> {
    let victim = standby(cluster).await?;
    let data = cluster.nodes[victim].spec.data();
    cluster.nodes[victim].stop().await?;
    let old = copy_data(&data)?;
    start_and_wait_healthy(cluster, victim).await?;
    write_secrets(cluster, "between").await?;
    cluster.nodes[victim].stop().await?;
    let present = data.with_extension("present");
    std::fs::rename(&data, &present)?;
    restore(&old, &data)?;
    match restart(cluster, victim).await? {
        RestartOutcome::Refused(words) => {
            check_refusal(&words, &["older", "old"], "an old disk image", report);
        }
        RestartOutcome::Serves | RestartOutcome::Hangs => {
            report.add_violations([violation(
                "a node with an old disk image did not refuse".to_owned(),
            )]);
        }
    }
    cluster.nodes[victim].kill().await.ok();
    restore(&present, &data)?;
    start_and_wait_healthy(cluster, victim).await?;
    report.trials += 1;
    Ok(())
}

/// A kill loses the last writes of the state database: the node must restore them from the log.
async fn lost_state_writes(
    cluster: &mut Cluster,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let victim = standby(cluster).await?;
    write_secrets(cluster, "lost-state").await?;
    cluster.nodes[victim].kill().await?;
    let location = "a state without its last writes";
    match restart(cluster, victim).await? {
        RestartOutcome::Serves => {
            report.add_violations(convergence::check(&cluster.node_states().await?));
        }
        RestartOutcome::Refused(words) => {
            report.add_violations([violation(format!(
                "{location}: refused, not restored from the log: {words}"
            ))]);
        }
        RestartOutcome::Hangs => {
            report.add_violations([violation(format!("{location}: it does not catch up"))]);
        }
    }
    report.trials += 1;
    Ok(())
}

/// Synced writes of the log are damaged: the node must refuse, and the remedy in its error must work.
async fn damaged_raft_log(
    cluster: &mut Cluster,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let victim = standby(cluster).await?;
    let location = damage_after_kill(cluster, victim).await?;
    match restart(cluster, victim).await? {
        RestartOutcome::Refused(words) => {
            check_refusal(&words, &["are missing"], &location, report);
            cluster.rebuild(victim).await?;
        }
        RestartOutcome::Serves | RestartOutcome::Hangs => {
            report.add_violations([violation(format!("{location}: the node did not refuse"))]);
            cluster.nodes[victim].kill().await.ok();
            cluster.rebuild(victim).await?;
        }
    }
    cluster.wait_healthy().await?;
    report.add_violations(convergence::check(&cluster.node_states().await?));
    report.trials += 1;
    Ok(())
}

/// Kills a node after some writes and damages its disk as a power cut might: it zeroes a sector in
/// the newest write-ahead log of the Raft log, and restores the older marker file.
async fn damage_after_kill(cluster: &mut Cluster, victim: usize) -> Result<String, HarnessError> {
    let data = cluster.nodes[victim].spec.data();
    let marker = std::fs::read(data.join("marker"))?;
    write_secrets(cluster, "hole").await?;
    cluster.nodes[victim].kill().await?;
    std::fs::write(data.join("marker"), marker)?;
    let written = files_below(&data.join("log"))?.into_iter().filter(|file| {
        file.extension().is_some_and(|extension| extension == "log")
            && std::fs::metadata(file).is_ok_and(|metadata| metadata.len() > 0)
    });
    let file = written.max().ok_or_else(|| HarnessError::new("there is no write-ahead log"))?;
    let mut bytes = std::fs::read(&file)?;
    let middle = bytes.len() / 2;
    let end = bytes.len().min(middle + HOLE_BYTES);
    bytes[middle..end].fill(0);
    std::fs::write(&file, &bytes)?;
    let name = file.strip_prefix(&data).unwrap_or(&file).display();
    Ok(format!("a hole at {middle} of {} in {name}", bytes.len()))
}

fn violation(detail: String) -> Violation {
    Violation { invariant: "bad disks are refused", detail }
}

fn check_refusal(message: &str, expected: &[&str], what: &str, report: &mut DrillReport) {
    eprintln!("disk-faults: {what}: refused: {message}");
    let lower = message.to_lowercase();
    if !expected.iter().any(|phrase| lower.contains(phrase)) {
        let detail = format!("{what}: the refusal does not say what is wrong: {message:?}");
        report.add_violations([violation(detail)]);
    }
    if !REMEDIES.iter().any(|remedy| lower.contains(remedy)) {
        let detail = format!("{what}: the refusal does not say what to do: {message:?}");
        report.add_violations([violation(detail)]);
    }
}

/// A voter that does not lead.
async fn standby(cluster: &Cluster) -> Result<usize, HarnessError> {
    let leader = cluster.wait_leader(None).await?;
    cluster
        .voters()
        .into_iter()
        .find(|position| *position != leader)
        .ok_or_else(|| HarnessError::new("there is no standby"))
}

fn log_length(cluster: &Cluster, node: usize) -> usize {
    let metadata = std::fs::metadata(cluster.nodes[node].spec.log());
    metadata.map_or(0, |metadata| usize::try_from(metadata.len()).unwrap_or(0))
}

fn log_since(cluster: &Cluster, node: usize, start: usize) -> Result<String, HarnessError> {
    let text = std::fs::read(cluster.nodes[node].spec.log())?;
    Ok(String::from_utf8_lossy(text.get(start..).unwrap_or_default()).into_owned())
}

/// The end of a node's log, if it has exited.
async fn last_words(
    cluster: &mut Cluster,
    node: usize,
    log_start: usize,
) -> Result<Option<String>, HarnessError> {
    if cluster.nodes[node].has_ended().is_none() {
        return Ok(None);
    }
    cluster.nodes[node].reap().await?;
    let new = log_since(cluster, node, log_start)?;
    let last_lines: Vec<&str> = new.lines().rev().take(4).collect();
    Ok(Some(last_lines.into_iter().rev().collect::<Vec<_>>().join(" | ")))
}

async fn wait_for_exit(
    cluster: &mut Cluster,
    node: usize,
    log_start: usize,
) -> Result<Option<String>, HarnessError> {
    let start = Instant::now();
    loop {
        let words = last_words(cluster, node, log_start).await?;
        if words.is_some() || start.elapsed() > REFUSAL_TIMEOUT {
            return Ok(words);
        }
        sleep(Duration::from_millis(50)).await;
    }
}

/// Starts a node and waits until it exits or has caught up.
async fn restart(cluster: &mut Cluster, victim: usize) -> Result<RestartOutcome, HarnessError> {
    let log_start = log_length(cluster, victim);
    cluster.nodes[victim].start()?;
    let start = Instant::now();
    while start.elapsed() < REFUSAL_TIMEOUT {
        if let Some(words) = last_words(cluster, victim, log_start).await? {
            return Ok(RestartOutcome::Refused(words));
        }
        let leader = cluster.wait_leader(None).await?;
        let leader = status(cluster.nodes[leader].spec.data()).await;
        let restarted_status = status(cluster.nodes[victim].spec.data()).await;
        if let (Some(leader), Some(restarted)) = (leader, restarted_status)
            && restarted.applied == leader.last_log
            && restarted.leader == Some(leader.node_id)
        {
            return Ok(RestartOutcome::Serves);
        }
        sleep(Duration::from_millis(50)).await;
    }
    Ok(RestartOutcome::Hangs)
}

/// Starts a node with a good disk and waits until the cluster is healthy.
async fn start_and_wait_healthy(cluster: &mut Cluster, victim: usize) -> Result<(), HarnessError> {
    cluster.nodes[victim].start()?;
    cluster.wait_healthy().await.map(drop)
}

async fn write_secrets(cluster: &mut Cluster, part: &str) -> Result<(), HarnessError> {
    let names = secret_names(part, WRITES_BETWEEN);
    cluster.declare_secrets(&names).await?;
    let leader = cluster.client(cluster.wait_leader(None).await?)?;
    for name in &names {
        let answer =
            leader.request(cluster.admin.write_request(name, format!("{part} {name}"))).await;
        if !answer.as_ref().is_ok_and(|answer| answer.status.is_success()) {
            let answer = answer.as_ref().map(crate::node_client::ApiResponse::summary);
            return Err(HarnessError(format!("cannot set {name}: {answer:?}")));
        }
    }
    cluster.wait_healthy().await.map(drop)
}

fn copy_data(data: &Path) -> Result<PathBuf, HarnessError> {
    let copy = data.with_extension("copy");
    shell(&["rm", "-rf", &copy.to_string_lossy()])?;
    shell(&["cp", "-a", &data.to_string_lossy(), &copy.to_string_lossy()])?;
    Ok(copy)
}

/// Replaces a data directory with a copy, by moving the copy.
fn restore(copy: &Path, data: &Path) -> Result<(), HarnessError> {
    shell(&["rm", "-rf", &data.to_string_lossy()])?;
    Ok(std::fs::rename(copy, data)?)
}

/// Flips one random bit in a random file. Returns its location.
fn flip_bit(data: &Path, rng: &mut Rng) -> Result<Option<String>, HarnessError> {
    let mut files = data_files(data)?;
    // The drill `damage` covers the files that a node repairs. Spooled audit records are not read back.
    files.retain(|file| {
        !["audit", "state", "snapshots"].iter().any(|name| file.starts_with(data.join(name)))
    });
    Ok(rng.pick(&files).map(|file| Damage::FlippedBit.apply(file, rng)).transpose()?)
}
