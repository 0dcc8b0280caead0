//! Compares past access and diffs, which a member computes from its deltas, with the model's states (E2).

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included};

use conclave_api::past::{Moment, Past, PastError, Versions};
use conclave_domain::access::{Grant, GrantKind};
use conclave_domain::model::effect::{Row, RowKey};
use conclave_domain::model::event::Event;
use conclave_domain::model::records::{MembershipKey, PermissionKey};
use conclave_domain::types::budget::Budget;
use conclave_domain::types::id::ResourceId;
use conclave_domain::types::time::{LogIndex, Timestamp};
use conclave_storage::View;

use super::invariants::PAST;
use super::model::Model;
use super::rows::{Difference, Rows, mismatch};
use super::scenario::{Checked, Scenario};
use crate::rng::Rng;
use crate::sim::findings::Findings;
use crate::sim::machine::RunningNode;

const PRIVILEGE: &str = "execute";

/// Checks a random range, which may have expired.
pub(super) fn check_one(scenario: &Scenario, node: &RunningNode, rng: &mut Rng) {
    scenario.check(PAST, node, |view, model| {
        let from = rng.between(model.at(LogIndex(0)).deltas_after.0, view.applied.0);
        let to = rng.between(from, view.applied.0);
        check(scenario, view, model, [from, to].map(LogIndex), rng)
    });
}

/// Checks every retained state of the policy.
pub(super) fn check_all(scenario: &Scenario, node: &RunningNode, rng: &mut Rng) {
    scenario.check(PAST, node, |view, model| {
        let mut from = model.at(view.applied).deltas_after;
        for to in model.policy_changes().into_iter().chain([view.applied]) {
            if (from..=view.applied).contains(&to) {
                check(scenario, view, model, [from, to], rng)?;
                from = to;
            }
        }
        Ok(())
    });
}

fn check(
    scenario: &Scenario,
    view: &View<'_>,
    model: &Model,
    [from, to]: [LogIndex; 2],
    rng: &mut Rng,
) -> Checked {
    let (findings, now) = (&scenario.findings, model.at(view.applied));
    let retention = view.state.retention().ok_or("the journal is not enabled")?;
    let past = Past::new(view, retention, scenario.admin.account(), Budget::UNLIMITED);
    match past.resolve(Moment::Index(from), Timestamp(0)) {
        Ok(index) if index == from && from >= now.deltas_after => {}
        Err(PastError::Expired { oldest, .. }) if from < oldest && oldest == now.deltas_after => {
            findings.count("E2 expired indexes", true);
            return Ok(());
        }
        other => return Err(format!("index {} resolves to {other:?}", from.0).into()),
    }
    let (then, variable) =
        (&model.at(from).rows, &scenario.variables[rng.index(scenario.variables.len())]);
    findings.count("E2 access lists compared", true);
    findings.count(
        "E2 access lists of a deleted variable",
        then.resource(variable).is_some() && now.rows.resource(variable).is_none(),
    );
    check_access(&past, from, then, variable)?;
    check_diff(&past, model, [from, to], findings)?;
    let expected = new_versions(model, now.history_after.clamp(from, to), to);
    let actual = past.versions(from, to, "").map_err(|error| format!("{error:?}"))?;
    if actual != expected {
        return Err(
            format!("versions after {}: expected {expected:?}, got {actual:?}", from.0).into()
        );
    }
    Ok(())
}

fn check_access(past: &Past<'_>, at: LogIndex, rows: &Rows, id: &ResourceId) -> Checked {
    let access = past.access(at, PRIVILEGE, id).map_err(|error| format!("{error:?}"))?;
    let wrong_grant = || {
        let mut grants = access.roles().filter_map(|role| access.chain(role).next());
        grants.find(|grant| !exists(rows, grant)).map(|grant| format!("unexpected {grant:?}"))
    };
    let detail =
        mismatch(&rows.permitted(PRIVILEGE, id), &access.roles().collect()).or_else(wrong_grant);
    detail.map_or(Ok(()), |detail| Err(format!("access to {id} at {}: {detail}", at.0).into()))
}

fn exists(rows: &Rows, grant: &Grant) -> bool {
    let Grant { kind, role, target, .. } = grant.clone();
    let key = match kind {
        GrantKind::Owner => {
            return matches!(rows.resource(&target), Some(Row::Resource(_, row)) if row.owner == role);
        }
        GrantKind::Member => {
            RowKey::Membership(MembershipKey { role: target, member: role, ownership: false })
        }
        GrantKind::Permit => RowKey::Permission(PermissionKey {
            resource: target,
            role,
            privilege: PRIVILEGE.into(),
        }),
    };
    rows.get(&key).is_some()
}

fn check_diff(
    past: &Past<'_>,
    model: &Model,
    [from, to]: [LogIndex; 2],
    findings: &Findings,
) -> Checked {
    let describe = |sides: Difference<'_>| {
        sides.map(|row| match row {
            Some(Row::Credential(role, credential)) => {
                format!("{role} {:?}", credential.restricted_to)
            }
            _ => format!("{row:?}"),
        })
    };
    let expected = model.at(from).rows.differences(&model.at(to).rows);
    findings.count("E2 diff rows compared", expected.len());
    let changes = past.changes(from, to, "").map_err(|error| format!("{error:?}"))?;
    let actual = changes.iter().map(|change| [change.before.as_deref(), change.after.as_deref()]);
    let detail =
        mismatch(&expected.into_iter().map(describe).collect(), &actual.map(describe).collect());
    detail
        .map_or(Ok(()), |detail| Err(format!("diff from {} to {}: {detail}", from.0, to.0).into()))
}

fn new_versions(model: &Model, from: LogIndex, to: LogIndex) -> BTreeMap<ResourceId, Versions> {
    let mut variables = BTreeMap::new();
    for event in
        model.steps.range((Excluded(from), Included(to))).flat_map(|(_, step)| &step.events)
    {
        if let Event::SecretVersionAdded { resource, version, .. } = event {
            let known = variables
                .entry(resource.clone())
                .or_insert(Versions { count: 0, latest: *version });
            *known = Versions { count: known.count + 1, latest: *version };
        }
    }
    variables
}
