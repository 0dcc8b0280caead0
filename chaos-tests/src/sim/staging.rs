//! The steps in which a client proposes a change in parts. Each returns `None` if its outcome is unknown.

use std::time::Duration;

use conclave_domain::model::command::{Command, Envelope};
use conclave_domain::model::stage::StageCommand;
use conclave_domain::stage::{self, Stage};
use conclave_raft::ProposeError;
use conclave_storage::Readiness;
use tokio::time::timeout;

use super::client::{SimulationState, is_accepted};
use super::machine::RunningNode;
use crate::rng::Rng;

/// The client continues after this time, but its entries may still be committed.
const STEP_TIMEOUT: Duration = Duration::from_millis(200);

/// A change whose parts are in the log.
pub(super) struct Staged {
    pub(super) commit: Envelope,
    /// `None` if the members were not asked to prepare the change, or did not respond.
    pub(super) readiness: Option<Readiness>,
}

/// Proposes the parts of a change, and usually asks the members to prepare it.
pub(super) async fn add_parts(
    simulation: &SimulationState,
    node: &RunningNode,
    change: &Envelope,
    part_bytes: usize,
    rng: &mut Rng,
) -> Option<Staged> {
    let Stage { id, parts } = stage::split(change, change.at, part_bytes).ok()?;
    let mut last = 0;
    for (number, part) in (0..).zip(parts) {
        let add = change.with_body(Command::Stage(StageCommand::Add(id, number, part)));
        last = timeout(STEP_TIMEOUT, simulation.propose(node, &add)).await.ok()?.ok()?.index;
    }
    let mut readiness = None;
    if rng.chance(850) {
        readiness =
            timeout(STEP_TIMEOUT, node.handle.prepare_stage(id.0, last)).await.ok().flatten();
    }
    Some(Staged { commit: change.with_body(Command::Stage(StageCommand::Commit(id))), readiness })
}

/// Proposes one entry, and returns whether it was accepted.
pub(super) async fn propose(
    simulation: &SimulationState,
    node: &RunningNode,
    envelope: &Envelope,
) -> Option<bool> {
    match timeout(STEP_TIMEOUT, simulation.propose(node, envelope)).await.ok()? {
        Ok(committed) => Some(is_accepted(&committed)),
        Err(error) => (error == ProposeError::Deferred).then_some(false),
    }
}
