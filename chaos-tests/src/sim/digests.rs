//! Checks that the members' running digests agree, and that the leader's job reports no divergence.

use std::collections::BTreeMap;

use conclave_server::running_node::member::Member as _;
use conclave_storage::SeededBug;

use super::client::SimulationState;
use crate::checker::Violation;

const AGREEMENT: &str = "I10 equal digests";
const NO_REPORT: &str = "J3 no divergence is reported";

/// Makes the first member write less than the others from now on, if there are others.
pub(super) fn diverge(simulation: &SimulationState) {
    let machines = simulation.machines.borrow();
    if machines.len() > 1 {
        machines[0].points.seed_bug(SeededBug::HistoryEntryLost);
    }
}

/// Both kinds of violation.
pub(super) fn check(simulation: &SimulationState) -> impl Iterator<Item = Violation> + use<> {
    reported(simulation).into_iter().chain(difference(simulation))
}

/// What the job has found, in the workloads that run it.
pub(super) fn reported(simulation: &SimulationState) -> Option<Violation> {
    simulation.machines.borrow().iter().find_map(|machine| {
        let process = machine.running.as_ref()?.process.as_ref()?;
        let problem = process.divergence().problems().into_iter().next()?;
        Some(Violation { invariant: NO_REPORT, detail: problem.message })
    })
}

/// The members must be in the same timeline.
fn difference(simulation: &SimulationState) -> Option<Violation> {
    let mut seen = BTreeMap::new();
    simulation.machines.borrow().iter().find_map(|machine| {
        let samples = machine.running.as_ref()?.state.digests()?;
        samples.by_index.into_iter().find_map(|(index, digest)| {
            let (other, expected) = *seen.entry(index).or_insert((machine.id, digest));
            (digest != expected).then(|| Violation {
                invariant: AGREEMENT,
                detail: format!("nodes {other} and {} differ at entry {index}", machine.id),
            })
        })
    })
}
