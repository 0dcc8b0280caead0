//! Waits for a cluster to converge, and compares its final state with what the clients have seen.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::client::{self, SimulationState};
use super::digests;
use super::findings::HARNESS;
use crate::checker::convergence::{self, NodeState};
use crate::checker::{self, Violation, versions};
use crate::history::{FinalVersions, History};

/// Simulated time for a cluster to converge after the faults. Far longer than it needs.
pub(super) const HEAL_TIMEOUT: Duration = Duration::from_mins(1);

/// Waits until all nodes follow one leader, have applied its whole log, and serve reads.
pub(super) async fn wait_converged(simulation: &SimulationState) -> Option<Violation> {
    let deadline = Instant::now() + HEAL_TIMEOUT;
    let mut proof = 0;
    loop {
        let handles: Vec<_> = {
            let machines = simulation.machines.borrow();
            machines
                .iter()
                .filter_map(|machine| Some(machine.running.as_ref()?.handle.clone()))
                .collect()
        };
        let statuses: Vec<_> = handles.iter().map(conclave_raft::RaftHandle::status).collect();
        let everybody = statuses.len() == simulation.machines.borrow().len();
        let leader = statuses.iter().find(|status| status.leader == Some(status.node_id));
        let is_level = leader.is_some_and(|leader| {
            everybody
                && statuses.iter().all(|status| {
                    status.leader == Some(leader.node_id) && status.applied == leader.last_log
                })
        });
        if is_level && proof > 0 {
            return None;
        }
        if is_level {
            // A successful read barrier shows that a node serves reads.
            let mut served = true;
            for handle in &handles {
                served &= handle.read_barrier().await.is_ok();
            }
            proof += u64::from(served);
        }
        if Instant::now() > deadline {
            let detail = statuses
                .iter()
                .map(|status| {
                    let (id, state, term) = (status.node_id, status.state.as_str(), status.term);
                    let failure = status.failure.clone().unwrap_or_default();
                    format!(
                        "node {id} {state} term {term} log {:?} applied {:?} {failure}",
                        status.last_log, status.applied
                    )
                })
                .collect::<Vec<_>>()
                .join("; ");
            let detail =
                format!("not converged within {HEAL_TIMEOUT:?} after the faults: {detail}");
            return Some(Violation { invariant: "I10 convergence", detail });
        }
        sleep(Duration::from_millis(50)).await;
    }
}

/// Reads the final state of all nodes and runs all checkers.
pub(super) fn check_final_state(simulation: &SimulationState, history: &History) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut states = Vec::new();
    let mut finals: Option<(u64, BTreeMap<Arc<str>, FinalVersions>)> = None;
    for machine in simulation.machines.borrow().iter() {
        let Some(running) = &machine.running else { continue };
        if let Some(fault) = running.storage_error() {
            let detail = format!("node {}: {fault}", machine.id);
            violations.push(Violation { invariant: "no fault without cause", detail });
        }
        match running.state.state_hash() {
            Ok(hash) => states.push(NodeState {
                node: machine.id,
                applied: hash.index,
                state_hash: hash.hash,
            }),
            Err(error) => {
                let detail = format!("node {}: {error}", machine.id);
                violations.push(Violation { invariant: "I10 convergence", detail });
            }
        }
        let mut lists = BTreeMap::new();
        for (secret, _) in simulation.secrets.borrow().iter() {
            let id = client::variable_id(&simulation.admin, secret);
            let shown: Vec<_> = running.state.read(|view| {
                let versions = view.state.secret(&id).into_iter().flat_map(|s| s.versions.keys());
                versions
                    .map(|version| {
                        let value = view.secret_value(&id, *version).ok().flatten();
                        let value = value
                            .map_or("version without value".into(), |v| client::sealed_text(&v));
                        (version.0, value)
                    })
                    .collect()
            });
            match versions::build_list(secret, machine.id, shown) {
                Ok(list) => drop(lists.insert(Arc::clone(secret), list)),
                Err(gap) => violations.push(gap),
            }
        }
        match &finals {
            None => finals = Some((machine.id, lists)),
            Some((first, first_lists)) => {
                violations.extend(first_lists.iter().filter_map(|(secret, expected)| {
                    let actual = lists.get(secret).cloned().unwrap_or_default();
                    versions::check_same(secret, (*first, expected), (machine.id, &actual))
                }));
            }
        }
    }
    violations.extend(convergence::check(&states));
    violations.extend(digests::check(simulation));
    let judgement = checker::check_history(history, &finals.map_or_default(|(_, lists)| lists));
    if judgement.undecided > 0 {
        let detail = format!("{} histories were too complex to check", judgement.undecided);
        violations.push(Violation { invariant: HARNESS, detail });
    }
    violations.extend(judgement.violations);
    violations
}
