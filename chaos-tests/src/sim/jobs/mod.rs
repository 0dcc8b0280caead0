//! The jobs workload, which checks the invariants J1 to J4 of `node/docs/development/invariants.md`.
//!
//! The members of a `cluster` run the server's own jobs, whose time passes much faster than Raft's. A `client` writes data
//! that expires within seconds. The `nemesis` sets clocks wrong, and switches machines off for up to years. The `observer`
//! checks each deletion against the true time, and the certificates after the faults. The audit chain has very short `segments`.

mod client;
mod cluster;
mod nemesis;
mod observer;
mod segments;

use std::rc::Rc;
use std::time::Duration;

use conclave_control::Advance;
use conclave_domain::model::command::Command;
use tokio::task::spawn_local;
use tokio::time::sleep;

use self::cluster::Cluster;
use self::nemesis::Nemesis;
use self::observer::{CERTIFICATES, Observer, PROGRESS};
use super::bug::{Bug, JobBug};
use super::client::Finished;
use super::network::SimNetwork;
use super::trace::Trace;
use super::{digests, replay, tenant};
use crate::rng::Rng;

/// In Raft's time. A member that is cut off relies on its last reading of the clocks for 15 seconds.
const RECOVERY_TIME: Duration = Duration::from_secs(25);
/// Data is kept until its timestamp has expired too, and a drifting clock gains up to four times the duration of the faults.
const DELETION_TIME: Duration = Duration::from_mins(3);

/// Runs one seed.
pub(super) async fn run(
    level: u32,
    rng: Rng,
    bug: Option<Bug>,
    network: SimNetwork,
    trace: Trace,
) -> Result<Finished, String> {
    let cluster = Rc::new(Cluster::create(level, &rng, bug, network, trace).await?);
    let tenant = tenant::start(&cluster.simulation, &rng).await?;
    let observer = Rc::new(Observer::new(Rc::clone(&cluster)));
    let mut nemesis = Nemesis::new(Rc::clone(&cluster), Rc::clone(&observer), rng.fork("faults"));
    let load = spawn_local(client::run(Rc::clone(&cluster), rng.fork("client")));
    let scenario = async {
        if bug == Some(Bug::Job(JobBug::MemberDiverges)) {
            digests::diverge(&cluster.simulation);
        }
        nemesis.run().await;
        tenant::stop(&cluster.simulation, tenant);
        if !observer.eventually(CERTIFICATES, RECOVERY_TIME, Observer::invalid_certificate).await {
            return;
        }
        load.abort();
        let advance = if observer.is_majority_wrong() {
            Advance::AfterCorrection
        } else {
            Advance::AfterDowntime
        };
        confirm_time(&cluster, advance).await;
        observer.eventually(PROGRESS, DELETION_TIME, Observer::unfinished_work).await;
    };
    tokio::select! {
        biased;
        () = observer.watch() => {}
        () = Box::pin(scenario) => {}
    }
    for violation in digests::check(&cluster.simulation) {
        cluster.findings.report(violation.invariant, violation.detail);
    }
    load.abort();
    replay::check(&cluster.simulation);
    Ok(Finished {
        simulation: Rc::clone(&cluster.simulation),
        faults: nemesis.injected(),
        repairs: 0,
    })
}

/// What `conclave cluster confirm-time` does. The operator repeats it until it succeeds.
async fn confirm_time(cluster: &Cluster, advance: Advance) {
    for _ in 0..RECOVERY_TIME.as_secs() {
        let mut controls = cluster.processes().map(|process| process.control.clone());
        if let Some(control) = controls.find(|control| control.raft().is_leader())
            && let Ok(command) = control.clock().retention_command(advance).await
            && control.commit(Command::RetentionTime(command)).await.is_ok()
        {
            return;
        }
        sleep(Duration::from_secs(1)).await;
    }
}
