//! Proposes a change in parts, commits other commands before its commit, and abandons it if anything fails (E11).

use std::time::Duration;

use conclave_domain::model::command::Envelope;
use conclave_storage::Readiness;
use tokio::time::{sleep, timeout};

use super::contents;
use super::invariants::STAGED;
use super::scenario::Scenario;
use crate::rng::Rng;
use crate::sim::machine::RunningNode;
use crate::sim::staging::{self, Staged};

/// Small changes get a few parts.
const PART_BYTES: usize = 200;
/// Longer than the leader keeps an abandoned stage.
const EXPIRY_TIMEOUT: Duration = Duration::from_mins(4);

/// `meanwhile` are committed after the preparation. Returns `None` if the stage is abandoned.
pub(super) async fn stage(
    scenario: &Scenario,
    node: &RunningNode,
    change: Envelope,
    meanwhile: Vec<Envelope>,
    rng: &mut Rng,
) -> Option<()> {
    let simulation = &scenario.simulation;
    let propose = async |envelope: &Envelope| staging::propose(simulation, node, envelope).await;
    let Staged { commit, readiness } =
        staging::add_parts(simulation, node, &change, PART_BYTES, rng).await?;
    for envelope in &meanwhile {
        scenario.model.borrow_mut().pending.push(envelope.clone());
        propose(envelope).await?;
    }
    check_members(scenario);
    scenario.model.borrow_mut().pending.push(change);
    let is_accepted = propose(&commit).await?;
    if rng.chance(50) {
        propose(&commit).await?;
    }
    check_members(scenario);
    let is_ready = readiness == Some(Readiness::Ready);
    let findings = &scenario.findings;
    findings.count("E11 prepared commits", is_accepted && is_ready);
    findings.count(
        "E11 prepared commits after other writes",
        is_accepted && is_ready && !meanwhile.is_empty(),
    );
    findings.count("E11 unprepared commits", is_accepted && readiness.is_none());
    findings.count("E11 prepared commits that were overtaken", !is_accepted && is_ready);
    Some(())
}

fn check_members(scenario: &Scenario) {
    for (node, _) in (0..scenario.member_count()).filter_map(|at| scenario.member(at)) {
        contents::check(scenario, &node);
    }
}

/// After the faults, the leader must discard every stage that was abandoned.
pub(super) async fn check_nothing_is_left(scenario: &Scenario) {
    let is_left = || {
        let mut members = (0..scenario.member_count()).filter_map(|at| scenario.member(at));
        members.any(|(node, _)| node.state.read(|view| view.state.staged_parts().next().is_some()))
    };
    scenario.findings.count("E11 abandoned stages left to expire", is_left());
    let expiry = async {
        while is_left() {
            sleep(Duration::from_secs(1)).await;
        }
    };
    if timeout(EXPIRY_TIMEOUT, expiry).await.is_err() {
        scenario
            .findings
            .report(STAGED, "a member still has the parts of an abandoned stage".into());
    }
}
