//! Proposes a change in parts, commits other commands before its commit, and abandons it if anything fails (E11).

use std::time::Duration;

use conclave_domain::command::{Command, Envelope, codec};
use conclave_domain::stage::{self, Stage};
use conclave_domain::stage_types::StageCommand;
use conclave_domain::{feature_level, outcome};
use conclave_storage::Readiness;
use tokio::time::{sleep, timeout};

use super::contents;
use super::invariants::STAGED;
use super::scenario::{Scenario, envelope};
use crate::rng::Rng;
use crate::sim::machine::RunningNode;

/// Small changes get a few parts.
const PART_BYTES: usize = 200;
/// The stager continues after this time, but its entries may still be committed.
const STEP_TIMEOUT: Duration = Duration::from_millis(200);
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
    let propose = async |envelope: &Envelope| {
        timeout(STEP_TIMEOUT, node.handle.propose(codec::encode(envelope))).await.ok()?.ok()
    };
    let Stage { id, parts } = stage::split(&change, change.at, PART_BYTES).ok()?;
    let mut last = 0;
    for (number, part) in (0..).zip(parts) {
        last = propose(&change.with_body(Command::Stage(StageCommand::Add(id, number, part))))
            .await?
            .index;
    }
    let mut readiness = None;
    if rng.chance(850) {
        readiness =
            timeout(STEP_TIMEOUT, node.handle.prepare_stage(id.0, last)).await.ok().flatten();
    }
    for envelope in &meanwhile {
        scenario.model.borrow_mut().pending.push(envelope.clone());
        propose(envelope).await?;
    }
    check_members(scenario);
    let commit = change.with_body(Command::Stage(StageCommand::Commit(id)));
    scenario.model.borrow_mut().pending.push(change);
    let reply = propose(&commit).await?.reply;
    if rng.chance(50) {
        propose(&commit).await?;
    }
    check_members(scenario);
    let is_accepted = outcome::codec::decode(&reply).is_ok_and(|reply| reply.is_ok());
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
pub(super) async fn check_nothing_is_left(scenario: &Scenario, rng: &mut Rng) {
    let is_left = || {
        let mut members = (0..scenario.member_count()).filter_map(|at| scenario.member(at));
        members.any(|(node, _)| node.state.read(|view| view.state.staged_parts().next().is_some()))
    };
    scenario.findings.count("E11 abandoned stages left to expire", is_left());
    // The model knows only the journal's first rules for an undo, so the level that the job needs comes last.
    let raise = Command::RaiseLevel { level: feature_level::STAGED_CHANGES };
    let expiry = async {
        for (node, now) in (0..scenario.member_count()).filter_map(|at| scenario.member(at)) {
            let raise = envelope(&scenario.admin, raise.clone(), now, rng);
            if node.handle.propose(codec::encode(&raise)).await.is_ok() {
                break;
            }
        }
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
