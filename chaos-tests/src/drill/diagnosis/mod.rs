//! Injects each fault of one table into a cluster of real processes, and checks that the status on another member reports
//! the expected problem code for the affected member. Needs root.

mod faults;
mod scene;

use std::collections::BTreeSet;
use std::time::Duration;

use conclave_operations::health::Problem;
use tokio::time::{Instant, sleep};

use self::faults::{FAULTS, Row};
use self::scene::Scene;
use super::report::DrillReport;
use super::steps::{DrillOptions, finish, secret_names, write_secret};
use crate::checker::Violation;
use crate::process::cluster::{Cluster, ClusterConfig, Environment};
use crate::process::command::HarnessError;

const REPORTED_WITHIN: Duration = Duration::from_mins(1);
const HEALTHY_WITHIN: Duration = Duration::from_secs(90);
const POLL: Duration = Duration::from_millis(300);

pub(super) async fn run(
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    if let Some(name) =
        options.faults.iter().find(|name| FAULTS.iter().all(|row| row.name != *name))
    {
        let names = FAULTS.map(|row| row.name).join(", ");
        return Err(HarnessError(format!("unknown fault {name:?}; choose from: {names}")));
    }
    let config = ClusterConfig {
        followers: 0,
        environment: Environment::Machines,
        snapshot_every: 100,
        slow_elections: true,
        ..ClusterConfig::default()
    };
    let mut cluster =
        Cluster::create(ClusterConfig { shared_machine: options.shared_machine, ..config }).await?;
    let secret = secret_names("diagnosis", 1).remove(0);
    cluster.declare_secrets(std::slice::from_ref(&secret)).await?;
    // Enough for a snapshot and a purge of the log.
    for _ in 0..150 {
        write_secret(&cluster, &secret, "value").await?;
    }
    let is_chosen = |row: &&Row| {
        options.faults.is_empty() || options.faults.iter().any(|name| name == row.name)
    };
    for row in FAULTS.iter().filter(is_chosen) {
        let mut scene = Scene::new(&mut cluster, row.hits_leader, secret.clone()).await?;
        let diagnosed = match (row.inject)(&mut scene).await {
            Ok(()) => diagnose(&scene, row).await,
            Err(error) => Err(format!("cannot inject it: {error}")),
        };
        (row.heal)(&mut scene)
            .await
            .map_err(|error| HarnessError(format!("{}: {error}", row.name)))?;
        drop(scene);
        match diagnosed {
            Ok(line) => {
                eprintln!("diagnosis: {line}");
                report.diagnoses.push(line);
            }
            Err(error) => {
                let detail = format!("{}: {error}", row.name);
                eprintln!("diagnosis: {detail}");
                report.add_violations([Violation { invariant: "status names the cause", detail }]);
            }
        }
        wait_until_healthy(&mut cluster)
            .await
            .map_err(|error| HarnessError(format!("after {}: {error}", row.name)))?;
        report.trials += 1;
    }
    finish(cluster, options, report);
    Ok(())
}

async fn diagnose(scene: &Scene<'_>, row: &Row) -> Result<String, String> {
    let (began, victim, mut seen) = (Instant::now(), &scene.spec().name, BTreeSet::new());
    loop {
        scene.write_a_little().await;
        let problems = problems_at(scene.cluster, scene.observer).await.unwrap_or_default();
        let is_expected = |one: &&Problem| {
            one.code == row.code && one.member.as_ref().is_none_or(|name| name == victim)
        };
        let is_vague =
            problems.iter().any(|one| one.code == "member-unreachable" && row.code != one.code);
        if let Some(problem) = problems.iter().find(is_expected).filter(|_| !is_vague) {
            let seconds = began.elapsed().as_secs();
            return Ok(format!(
                "{}: {} after {seconds} s: {}",
                row.name, row.code, problem.message
            ));
        }
        seen.extend(problems.into_iter().map(|one| (one.code, one.member)));
        if began.elapsed() > scene.cluster.timeout(REPORTED_WITHIN) {
            return Err(format!("expected {} for {victim}, but found {seen:?}", row.code));
        }
        sleep(POLL).await;
    }
}

async fn problems_at(cluster: &Cluster, position: usize) -> Option<Vec<Problem>> {
    let status = conclave_server::admin::client::status(&cluster.nodes[position].spec.data()).await;
    Some(status.ok()?.health?.problems)
}

/// The drill's own restarts cause the frequent elections.
async fn wait_until_healthy(cluster: &mut Cluster) -> Result<(), HarnessError> {
    let deadline = Instant::now() + HEALTHY_WITHIN;
    loop {
        let problems = problems_at(cluster, 0).await;
        if problems
            .as_ref()
            .is_some_and(|all| all.iter().all(|one| one.code == "frequent-elections"))
        {
            return cluster.wait_healthy().await.map(drop);
        }
        if Instant::now() > deadline {
            return Err(HarnessError(format!("the cluster still has problems: {problems:?}")));
        }
        sleep(POLL).await;
    }
}
