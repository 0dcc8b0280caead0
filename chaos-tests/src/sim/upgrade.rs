//! Raises a cluster from a released feature level to the newest one while faults are injected.
//!
//! It stands in for the autopilot, which waits until all members respond and would therefore rarely act during faults.

use std::rc::Rc;
use std::time::Duration;

use conclave_domain::model::command::{Actor, Command, Envelope};
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::model::records::RequestId;
use conclave_domain::types::time::Timestamp;
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

use super::client::SimulationState;
use crate::rng::Rng;

const RETRY_EVERY: Duration = Duration::from_millis(50);
/// The longest time between the first fault and the first attempt, before it is scaled to the workload.
const DELAY_MAX_MS: u64 = 5_000;

/// The settings that keep the autopilot from raising the level before the faults.
pub(super) fn settings(level: u32) -> String {
    format!("[cluster]\nfeature_level_max = {level}\n")
}

/// All attempts have the same request ID, by which a model can find the entry.
pub(super) fn envelope(at: Timestamp) -> Envelope {
    Envelope {
        request_id: RequestId(*b"raise the level."),
        actor: Actor::Node,
        at,
        client_ip: String::new(),
        body: Command::RaiseLevel { level: NEWEST },
    }
}

pub(super) fn schedule(simulation: &Rc<SimulationState>, mut rng: Rng) {
    if simulation.level() < NEWEST {
        let delay = simulation.workload.scaled(rng.below(DELAY_MAX_MS));
        spawn_local(run(Rc::clone(simulation), delay));
    }
}

/// It never ends, because a promotion can discard the upgrade.
async fn run(simulation: Rc<SimulationState>, delay: Duration) {
    while simulation.fault_levels.first().is_none() {
        sleep(RETRY_EVERY).await;
    }
    sleep(delay).await;
    loop {
        let count = simulation.machines.borrow().len();
        for (node, now) in (0..count).filter_map(|at| simulation.running(at)) {
            if node.handle.is_leader() && node.level() < NEWEST {
                timeout(RETRY_EVERY, simulation.propose(&node, &envelope(now))).await.ok();
            }
        }
        sleep(RETRY_EVERY).await;
    }
}
