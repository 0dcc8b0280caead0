//! An administrator who changes the policy, sets and destroys values, undoes changes, and expires old entries.

use std::rc::Rc;
use std::time::Duration;

use conclave_domain::model::command::{Command, Proof};
use conclave_domain::model::journal::{JournalCommand, UNDO_DAYS_DEFAULT};
use conclave_domain::model::records::{Fingerprint, SECRET_VERSIONS_KEPT, Sealed};
use conclave_domain::types::id::{Id, ResourceId};
use conclave_domain::types::time::LogIndex;
use conclave_storage::View;
use futures::future::join_all;
use tokio::time::timeout;

use super::rows::{VALUE_MARK, Value};
use super::scenario::{Scenario, api_key, envelope};
use super::{contents, policies, stager};
use crate::rng::Rng;
use crate::sim::load::Load;

/// The editor continues after this time, but its commands may still be committed.
const PROPOSE_TIMEOUT: Duration = Duration::from_millis(200);

pub(super) async fn run(scenario: Rc<Scenario>, mut rng: Rng) {
    while scenario.pause(&mut rng, 30).await {
        let Some((node, now)) = scenario.member(rng.index(scenario.member_count())) else {
            continue;
        };
        let commands =
            |rng: &mut Rng| node.state.read(|view| draw(&scenario, view, rng)).unwrap_or_default();
        let mut drawn = commands(&mut rng);
        if let Some(change) = drawn.pop_if(|last| scenario.is_staged() && last.can_be_staged()) {
            if rng.chance(300) {
                drawn.extend(commands(&mut rng));
            } else if let Some(variable) = rng.pick(&scenario.variables) {
                drawn.push(set(variable, &mut rng));
            }
            let mut wrap = |command| envelope(&scenario.admin, &node, command, now, &mut rng);
            let (change, meanwhile) = (wrap(change), drawn.into_iter().map(wrap).collect());
            let finished = stager::stage(&scenario, &node, change, meanwhile, &mut rng).await;
            scenario.findings.count("E11 abandoned stages", finished.is_none());
            continue;
        }
        let mut sent = Vec::new();
        for command in drawn {
            let envelope = envelope(&scenario.admin, &node, command, now, &mut rng);
            // A retry must have no effect. Values are not retried: a late copy would return to a scrubbed log.
            let is_retried =
                !matches!(envelope.unwrapped().1, Command::SetSecret { .. }) && rng.chance(50);
            sent.extend(vec![envelope.clone(); 1 + usize::from(is_retried)]);
            scenario.model.borrow_mut().pending.push(envelope);
        }
        let proposals =
            join_all(sent.iter().map(|envelope| scenario.simulation.propose(&node, envelope)));
        if timeout(PROPOSE_TIMEOUT, proposals)
            .await
            .is_ok_and(|replies| replies.iter().any(Result::is_ok))
        {
            contents::check(&scenario, &node);
        }
    }
}

/// The commands are proposed together, so that members often apply them in one batch.
fn draw(scenario: &Scenario, view: &View<'_>, rng: &mut Rng) -> Option<Vec<Command>> {
    let model = scenario.model_for(view);
    let changes = model.policy_changes();
    let trash: Vec<_> = model.newest().trash.values().cloned().collect();
    let live: Vec<_> =
        scenario.variables.iter().filter(|id| view.state.resource(id).is_some()).collect();
    let variable = rng.pick(&live).copied();
    let plan =
        |load: Load, rng: &mut Rng| load.plan(view.state, &scenario.admin, || api_key(rng)).ok();
    let undo = |entry: LogIndex| Command::Journal(JournalCommand::Undo(entry));
    let is_redeclared = |id: &ResourceId| live.contains(&id) && view.state.secret(id).is_none();
    let reclaimable = trash.iter().filter(|(_, id)| is_redeclared(id)).max();
    if let Some((entry, _)) = reclaimable.filter(|_| rng.chance(200)) {
        return Some(vec![undo(*entry)]);
    }
    // The undo of a removal must not take back a later one.
    let is_removal =
        |entry: &LogIndex| matches!(model.steps[entry].command, Command::RemoveMember { .. });
    if let [.., first, _, second] = changes.as_slice()
        && is_removal(first)
        && is_removal(second)
        && rng.chance(500)
    {
        return Some(vec![undo(*first)]);
    }
    // Without values, deletions and undos would rarely involve the trash.
    if model.newest().rows.values().count() + trash.len() < 2 && rng.chance(700) {
        return Some(live.iter().map(|id| set(id, rng)).collect());
    }
    Some(match rng.below(100) {
        0..35 => vec![plan(policies::random(rng), rng)?],
        35..42 => {
            let (_, id) = rng.pick(&trash)?;
            vec![plan(policies::declaration(id.identifier().strip_prefix("app/")?), rng)?]
        }
        42 => {
            (0..=SECRET_VERSIONS_KEPT).map(|_| Some(set(variable?, rng))).collect::<Option<_>>()?
        }
        43..50 => vec![set(variable?, rng)],
        50..57 => {
            let deletion = policies::deletion(&format!("!variable /{}", variable?.identifier()));
            vec![set(variable?, rng), set(variable?, rng), plan(deletion, rng)?]
        }
        57..67 => vec![undo(*changes.last()?)],
        67..70 => {
            let (add, remove) = membership_changes(scenario)?;
            vec![add.clone(), remove.clone(), add, remove]
        }
        70..76 => vec![undo(*rng.pick(&changes)?)],
        76..82 => vec![undo(rng.pick(&trash)?.0)],
        82..88 => {
            let versions: Vec<_> = view.state.secret(variable?)?.versions.keys().copied().collect();
            let version = rng.pick(&versions).copied().filter(|_| rng.chance(700));
            vec![Command::Journal(JournalCommand::Destroy(variable?.clone(), version))]
        }
        88..92 => {
            let (entry, id) = rng.pick(&trash)?.clone();
            let destroy = Command::Journal(JournalCommand::DestroyDeleted(id, vec![entry]));
            if rng.chance(500) { vec![destroy, undo(entry)] } else { vec![destroy] }
        }
        92..94 => {
            let role = Id::from_login(scenario.admin.account(), "host/app/web").ok()?;
            vec![Command::RotateApiKey { role, key: api_key(rng), proof: Proof::Token }]
        }
        94..96 => {
            let (add, remove) = membership_changes(scenario)?;
            vec![if rng.chance(600) { add } else { remove }]
        }
        96..98 => vec![Command::Journal(JournalCommand::Expire {
            deltas_through: rng.pick(&changes).copied().filter(|_| rng.chance(500)),
            trash_through: rng.pick(&changes).copied(),
            undo_days: UNDO_DAYS_DEFAULT,
        })],
        _ => {
            vec![Command::ForgetHistory { before: view.applied.0 - rng.below(8) }]
        }
    })
}

fn membership_changes(scenario: &Scenario) -> Option<(Command, Command)> {
    let id = |text| Id::parse(text, Some(scenario.admin.account())).ok();
    let (role, member) = (id("group:app/db/users")?, id("host:reader")?);
    let add = Command::AddMember { role: role.clone(), member: member.clone() };
    Some((add, Command::RemoveMember { role, member }))
}

fn set(variable: &ResourceId, rng: &mut Rng) -> Command {
    let mut value: Value = rng.bytes();
    value[0] = VALUE_MARK;
    Command::SetSecret {
        resource: variable.clone(),
        value: Sealed(value.to_vec()),
        fingerprint: Fingerprint(value),
    }
}
