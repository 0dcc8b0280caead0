//! Drills: faults are injected into a cluster of real processes under a recorded load, and the
//! results are checked. [`run`] starts a drill by its name.
//!
//! - `steps`: the options, and the steps that drills share; [`probe`]: monitors of the cluster;
//!   [`policy_changes`]: policy changes during the load; [`logins`]: logins with all methods, with
//!   [`credentials`]; [`report`]: the verdict, with the [`results`] of single drills
//! - `background`: more writes, to keep the cluster busy; `stalls`: delays that the machine causes
//! - `fault_trials`: drills with one [`fault`]
//! - the others: drills with their own structure

mod all_routes;
pub mod audit;
mod background;
mod bit_rot;
mod calm;
pub mod canary;
pub mod certificates;
mod company;
pub mod converge;
pub mod cpu_times;
mod credentials;
mod damage;
mod diagnosis;
pub mod disk_faults;
mod distance;
mod edge;
pub mod failover;
pub mod fault;
mod fault_trials;
pub mod garbage;
pub mod jobs;
mod lease_holder;
mod leases;
pub mod logins;
mod mixed;
pub mod policy_changes;
pub mod probe;
pub mod report;
pub mod results;
mod revocation;
pub mod site_results;
pub mod site_scenario;
mod sites;
mod stalls;
mod steps;
mod stolen_copy;
mod theft;
pub mod upgrade;
mod upgrade_data;

use tokio::time::Instant;

use crate::process::command::HarnessError;
use fault::Fault;
use report::DrillReport;
pub use steps::DrillOptions;

/// Every drill by its name.
pub const DRILL_NAMES: [&str; 30] = [
    "leader-kill",
    "leader-pause",
    "leader-isolate",
    "restart-all",
    "power-cut",
    "calm",
    "revocation",
    "canary",
    "disk-faults",
    "damage",
    "diagnosis",
    "garbage",
    "all-routes",
    "certificates",
    "failover",
    "hand-over",
    "upgrade",
    "converge",
    "audit",
    "jobs",
    "theft",
    "edge",
    "leases",
    "sites",
    "passive-site",
    "witness",
    "mixed",
    "company",
    "growth",
    "distance",
];

/// Runs a drill. Errors of the harness make the verdict unknown.
///
/// # Errors
/// When the drill does not exist or does not support the options.
pub async fn run(name: &str, options: DrillOptions) -> Result<DrillReport, HarnessError> {
    if options.mixed_logins && !logins::SUPPORTED_DRILLS.contains(&name) {
        let names = logins::SUPPORTED_DRILLS.join(", ");
        return Err(HarnessError(format!(
            "{name} has no mixed logins; these drills have: {names}"
        )));
    }
    if (options.load.is_some() || options.disk_delay.is_some())
        && !matches!(name, "leader-kill" | "calm")
    {
        let text = format!("{name} has no --load or --disk-delay-ms; leader-kill and calm have");
        return Err(HarnessError(text));
    }
    let is_unknown = |fault: &&String| !failover::LEADER_FAULTS.contains(&fault.as_str());
    if let Some(fault) = options.faults.iter().find(is_unknown).filter(|_| name != "diagnosis") {
        let names = failover::LEADER_FAULTS.join(", ");
        return Err(HarnessError(format!("unknown fault {fault:?}; choose from: {names}")));
    }
    if !options.scenarios.is_empty() && name != "sites" {
        return Err(HarnessError(format!("{name} does not support --scenarios; only sites does")));
    }
    if options.server.is_some() && !matches!(name, "mixed" | "company" | "growth" | "distance") {
        return Err(HarnessError(format!(
            "{name} does not support --server; only mixed, company, growth and distance do"
        )));
    }
    let is_mixed = options.mixed_logins;
    let start = Instant::now();
    let mut report = DrillReport::new(name, options.seed, options.replay.clone());
    let done = match name {
        "leader-kill" => fault_trials::run(Fault::LeaderKill, &options, &mut report).await,
        "leader-pause" => fault_trials::run(Fault::LeaderPause, &options, &mut report).await,
        "leader-isolate" => fault_trials::run(Fault::LeaderIsolate, &options, &mut report).await,
        "restart-all" => fault_trials::run(Fault::RestartAll, &options, &mut report).await,
        "power-cut" => fault_trials::run(Fault::PowerCut, &options, &mut report).await,
        "calm" => calm::run(&options, &mut report).await,
        "revocation" => revocation::run(&options, &mut report).await,
        "canary" => canary::run(&options, &mut report).await,
        "disk-faults" => disk_faults::run(&options, &mut report).await,
        "damage" => Box::pin(damage::run(&options, &mut report)).await,
        "diagnosis" => Box::pin(diagnosis::run(&options, &mut report)).await,
        "garbage" => garbage::run(&options, &mut report).await,
        "all-routes" => all_routes::run(&options, &mut report).await,
        "certificates" => certificates::run(&options, &mut report).await,
        "audit" => audit::run(&options, &mut report).await,
        "converge" => converge::run(&options, &mut report).await,
        "failover" => failover::run(&options, &mut report).await,
        "hand-over" => {
            let options = DrillOptions { faults: vec![failover::HAND_OVER.to_owned()], ..options };
            failover::run(&options, &mut report).await
        }
        "theft" => theft::run(&options, &mut report).await,
        "edge" => Box::pin(edge::run(&options, &mut report)).await,
        "leases" => leases::run(&options, &mut report).await,
        "sites" => Box::pin(sites::run(&options, &mut report)).await,
        "passive-site" => Box::pin(sites::passive::run(&options, &mut report)).await,
        "witness" => Box::pin(sites::witness::run(&options, &mut report)).await,
        "mixed" => Box::pin(mixed::run(&options, &mut report)).await,
        "company" => Box::pin(company::run(&options, &mut report)).await,
        "growth" => Box::pin(all_routes::growth::run(&options, &mut report)).await,
        "distance" => Box::pin(distance::run(&options, &mut report)).await,
        "jobs" => jobs::run(&options, &mut report).await,
        "upgrade" => upgrade::run(&options, &mut report).await,
        _ => {
            let names = DRILL_NAMES.join(", ");
            return Err(HarnessError(format!("unknown drill {name:?}; choose one of: {names}")));
        }
    };
    if let Err(error) = done {
        report.add_inconclusive(format!("the harness failed: {error}"));
    }
    if is_mixed {
        for doubt in logins::unproven(&report.logins) {
            report.add_inconclusive(doubt);
        }
    }
    report.seconds = start.elapsed().as_secs();
    Ok(report)
}
