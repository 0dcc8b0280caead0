//! The sites workload, which checks the invariants E5 to E10 of `node/docs/development/invariants.md`.
//!
//! Each seed creates a `cluster` with two sites and runs one short `scenario` under load, in which an `operator`
//! switches or promotes sites and the `nemesis` aims faults at the steps of the protocol. The server's own jobs
//! change the membership, and `lost` saves what a promotion discards.
//! Some seeds instead add and remove members on both sides of a promotion; see `membership`.
//! The `observer` checks the members throughout, and `writes` accounts for each acknowledged write at the end.

mod cluster;
mod invariants;
mod lost;
mod membership;
mod nemesis;
mod observer;
mod operator;
mod scenario;
mod writes;

use std::rc::Rc;
use std::time::Duration;

use tokio::task::{JoinSet, spawn_local};
use tokio::time::sleep;

use self::cluster::Cluster;
use self::invariants::{CONVERGENCE, SWITCH};
use self::nemesis::Nemesis;
use super::bug::Bug;
use super::client::{Finished, final_write_succeeds};
use super::final_state::{check_final_state, wait_converged};
use super::findings::HARNESS;
use super::network::SimNetwork;
use super::trace::Trace;
use super::{digests, replay, tenant};
use crate::rng::Rng;

/// Leaves room in the secrets for the final write.
const OPERATIONS_MAX: u64 = 200;

/// Runs one seed, until its end or its first violation.
pub(super) async fn run(
    level: u32,
    rng: Rng,
    bug: Option<Bug>,
    network: SimNetwork,
    trace: Trace,
) -> Result<Finished, String> {
    let cluster = Rc::new(Cluster::create(level, &rng, bug, network, trace).await?);
    for at in cluster.all() {
        cluster.install_jobs(at)?;
        lost::save_on_promotion(&cluster, at);
    }
    let tenant = tenant::start(&cluster.simulation, &rng).await?;
    let mut nemesis = Nemesis::new(Rc::clone(&cluster), &rng);
    let scenario = async {
        if rng.fork("membership").chance(250) {
            Box::pin(change_members(&cluster, &mut nemesis)).await;
            tenant::stop(&cluster.simulation, tenant);
        } else {
            Box::pin(run_scenario(&cluster, &mut nemesis, tenant)).await;
        }
    };
    tokio::select! {
        biased;
        () = observer::watch(&cluster) => {}
        () = scenario => {}
    }
    replay::check(&cluster.simulation);
    Ok(Finished {
        simulation: Rc::clone(&cluster.simulation),
        faults: nemesis.injected(),
        repairs: 0,
    })
}

async fn run_scenario(cluster: &Rc<Cluster>, nemesis: &mut Nemesis, tenant: Option<JoinSet<()>>) {
    let Cluster { simulation, findings, .. } = &**cluster;
    let load = spawn_local(send_requests(Rc::clone(cluster)));
    scenario::run(cluster, nemesis).await;
    nemesis.outlast_upgrade().await;
    nemesis.end_faults().await;
    tenant::stop(simulation, tenant);
    load.abort();
    cluster.requests.take().join_all().await;
    let has_converged = observer::settle(cluster).await;
    if has_converged {
        if cluster.rng().chance(100) {
            add_follower(cluster).await;
        }
        check_service(cluster).await;
    }
    observer::sample(cluster);
    writes::check(cluster, has_converged);
    if cluster.timelines.borrow().is_empty() {
        let history = check_final_state(simulation, &simulation.history.borrow());
        for violation in history.into_iter().chain(cluster.terms.take().into_violations()) {
            let invariant = if violation.invariant == HARNESS { HARNESS } else { SWITCH };
            findings.report(invariant, violation.to_string());
        }
    }
}

/// Not all machines remain members, so the scenario checks the convergence itself.
async fn change_members(cluster: &Cluster, nemesis: &mut Nemesis) {
    if let Err(error) = membership::run(cluster, nemesis).await {
        cluster.findings.report(CONVERGENCE, format!("{error}: {}", cluster.describe()));
    }
    cluster.requests.take().join_all().await;
    observer::sample(cluster);
    writes::check(cluster, false);
}

/// A new member starts in the first timeline, and has to find the current one.
async fn add_follower(cluster: &Cluster) {
    // It fails if the leader changes.
    if let Some((_, leader)) = cluster.leader()
        && let Ok(at) = cluster.add_machine(&leader.handle, None, |_| {}).await
    {
        cluster.findings.count("joins after a promotion", !cluster.timelines.borrow().is_empty());
        lost::save_on_promotion(cluster, at);
    }
    observer::settle(cluster).await;
}

/// Checks that a write succeeds, and leaves all members with the same state.
async fn check_service(cluster: &Cluster) {
    let Cluster { simulation, findings, .. } = cluster;
    if !final_write_succeeds(simulation, cluster.rng()).await {
        findings.report(CONVERGENCE, format!("writes still fail: {}", cluster.describe()));
    }
    if let Some(violation) = wait_converged(simulation).await {
        findings.report(CONVERGENCE, violation.detail);
    }
    for violation in digests::check(simulation) {
        findings.report(violation.invariant, violation.detail);
    }
    let hashes: Vec<_> = cluster
        .nodes()
        .map(|(_, node)| node.state.state_hash().ok().map(|state| state.hash))
        .collect();
    if hashes.iter().any(|hash| hash.is_none() || *hash != hashes[0]) {
        findings.report(CONVERGENCE, format!("the state hashes differ: {}", cluster.describe()));
    }
}

/// No request waits for another, so a site that is cut off does not reduce the load on the other one.
async fn send_requests(cluster: Rc<Cluster>) {
    for number in 0..OPERATIONS_MAX {
        let (simulation, mut rng, count) =
            (Rc::clone(&cluster.simulation), cluster.rng(), cluster.all().len());
        // Only the histories of switches are checked for linearizability, which takes many operations.
        let is_switching = cluster.nodes().any(|(_, node)| node.handle.is_switching_sites());
        let interval_max_ms = if is_switching { 200 } else { 600 };
        sleep(Duration::from_millis(rng.between(1, interval_max_ms))).await;
        cluster.requests.borrow_mut().spawn_local(async move {
            if rng.chance(750) {
                simulation.write(&mut rng, number, 0..count).await;
            } else {
                let at = rng.index(count);
                simulation.read(&mut rng, at).await;
            }
        });
    }
}
