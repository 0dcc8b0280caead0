//! Checks that no member understates its staleness.

use std::time::Duration;

use tokio::time::Instant;

use super::client::SimulationState;

const INVARIANT: &str = "I9 staleness is never understated";

/// A member must have every entry that any member had applied when it claims to have been up to date.
#[derive(Default)]
pub(super) struct StalenessChecker {
    /// When each new highest index was first seen to be applied.
    committed: Vec<(Instant, u64)>,
}

impl StalenessChecker {
    pub(super) fn sample(&mut self, simulation: &SimulationState) {
        let now = Instant::now();
        for machine in simulation.machines.borrow().iter() {
            let running = machine.running.as_ref().filter(|node| node.storage_error().is_none());
            let Some(node) = running else { continue };
            let applied = node.state.applied_index();
            if self.committed.last().is_none_or(|(_, index)| applied > *index) {
                self.committed.push((now, applied));
            }
            let first_missing = self.committed.partition_point(|(_, index)| *index <= applied);
            let (Some(claimed), Some((at, index))) =
                (node.handle.staleness(), self.committed.get(first_missing))
            else {
                continue;
            };
            let actual = now - *at;
            simulation
                .findings
                .count("I9 members that are a second behind", actual > Duration::from_secs(1));
            if claimed < actual {
                let detail = format!(
                    "node {} reports {claimed:?}, but has lacked entry {index} for {actual:?}",
                    machine.id
                );
                simulation.findings.report(INVARIANT, detail);
            }
        }
    }
}
