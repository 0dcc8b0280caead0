//! Rotation: a variable with the annotation `rotation/rotator` gets a new value when it is due,
//! first in the external system and then here. On the leader only.
//!
//! ```text
//! due → derive next value → set it in the external system → commit it here → due again after ttl
//! ```
//! If the value were committed first and the external system then refused it, clients would read a
//! value that does not work. In the order above, a leader may fail before the commit, with a value
//! in use that nobody knows. So the next value is not random but derived from the root key and the
//! current version: the next leader derives the same value, finds that it works, and commits it.
//! The new version is rejected if the secret has changed meanwhile, so a value set by hand wins.
//!
//! With two alternating users, the password of the spare one changes, and the commit swaps them. So
//! the pair that clients have read keeps working until the next rotation.
//!
//! A failed rotation is retried with growing pauses. It shows up in the log, the audit trail, a
//! metric and `conclave cluster status`.

mod plan;
mod rotator;

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::audit::{Outcome, Record, Severity, with_audit};
use conclave_common::clock::SystemClock;
use conclave_domain::id::{ResourceId, ResourceKind};
use conclave_domain::time::{Clock, Timestamp};
use conclave_storage::View;
use futures::FutureExt as _;
use metrics::counter;
use tokio::task::JoinSet;
use tokio::time::timeout;

use self::plan::{Plan, sibling};
use crate::cluster::propose::propose;
use crate::process::cadence::next_round;
use crate::process::metrics::ROTATIONS;
use crate::running_node::RunningNode;
use crate::running_node::rotations::{RotationError, RotationTrigger, SIBLINGS};

/// How often the leader checks for due variables.
const EVERY: Duration = Duration::from_secs(1);
/// How long one rotation may take.
const DEADLINE: Duration = Duration::from_secs(30);
/// Maximum number of rotations at a time.
const CONCURRENT_ROTATIONS_MAX: usize = 8;
/// The largest difference between the clocks of members that is taken into account.
const CLOCK_TOLERANCE: Duration = Duration::from_hours(24);

/// Rotates due variables while this node leads.
pub async fn rotation(node: Arc<RunningNode>) {
    let mut work = JoinSet::new();
    loop {
        next_round(EVERY).await;
        while work.try_join_next().is_some() {}
        if !node.is_writing_leader() {
            // Only one node rotates. The new leader repeats what is cancelled here.
            work.shutdown().await;
            node.rotations.clear();
            continue;
        }
        let now = SystemClock.now();
        let rotated: BTreeMap<ResourceId, Option<RotationTrigger>> = node.core.state.read(|view| {
            let rotated = view.state.resources_with_rotator();
            rotated.map(|resource| (resource.clone(), trigger_for(view, resource, now))).collect()
        });
        node.rotations.retain(&rotated);
        let due: Vec<_> = rotated
            .into_iter()
            .filter_map(|(resource, trigger)| Some((resource, trigger?)))
            .collect();
        if due.is_empty()
            || node.core.raft.read_barrier().await.is_err()
            || !node.is_writing_leader()
        {
            continue;
        }
        for (resource, trigger) in due {
            if work.len() >= CONCURRENT_ROTATIONS_MAX {
                break;
            }
            if node.rotations.start(&resource, trigger, now) {
                // An earlier attempt may have been committed during the barrier. A second rotation
                // would invalidate what clients have just read.
                if node.core.state.read(|view| trigger_for(view, &resource, now)).is_none() {
                    node.rotations.finish(&resource, None, now);
                    continue;
                }
                let node = node.clone();
                work.spawn(async move { run_rotation(&node, &resource).await });
            }
        }
    }
}

/// Why a variable is due, if it is. The first value must be set by hand, since the rotator logs in
/// with the current one.
fn trigger_for(view: &View<'_>, resource: &ResourceId, now: Timestamp) -> Option<RotationTrigger> {
    if resource.kind() != ResourceKind::Variable {
        return None;
    }
    let (version, record) = view.state.secret(resource)?.versions.last_key_value()?;
    if record.expires_at.is_some_and(|expires_at| expires_at > now) {
        return None;
    }
    let annotations = view.state.annotations(resource);
    Some(RotationTrigger {
        version: *version,
        expires_at: record.expires_at,
        annotations: annotations.map(|(name, one)| format!("{name}={}", one.value)).collect(),
        siblings: SIBLINGS.map(|name| {
            let secret = view.state.secret(&sibling(resource, name).ok()?)?;
            secret.versions.last_key_value().map(|(version, _)| *version)
        }),
    })
}

async fn run_rotation(node: &RunningNode, resource: &ResourceId) {
    // A panic counts as a failure, so that the variable does not stay in progress for ever.
    let trial = AssertUnwindSafe(rotate(node, resource)).catch_unwind();
    let result = match timeout(DEADLINE, trial).await {
        Ok(Ok(result)) => result,
        Ok(Err(_panic)) => Err(RotationError::new("the rotator panicked; see the log")),
        Err(_elapsed) => Err(RotationError::new("the rotation timed out")),
    };
    let now = SystemClock.now();
    let outcome = if result.is_ok() { "success" } else { "failure" };
    counter!(ROTATIONS, "outcome" => outcome).increment(1);
    let (is_recorded, failed) = match result {
        Ok(is_recorded) => (is_recorded, None),
        Err(error) => (false, Some(error)),
    };
    match &failed {
        None => tracing::info!(%resource, "rotation.done"),
        Some(error) => tracing::warn!(%resource, %error, "rotation.failed; will retry"),
    }
    node.rotations.finish(resource, failed.as_ref(), now);
    if !is_recorded
        && let Err(error) = node.spool.append(&[record(resource, failed.as_ref(), now)]).await
    {
        tracing::error!(%error, %resource, "rotation.audit");
    }
}

fn record(resource: &ResourceId, failed: Option<&RotationError>, at: Timestamp) -> Record {
    let (outcome, severity, message) = match failed {
        None => (Outcome::Success, Severity::Info, format!("conclave rotated {resource}")),
        Some(error) => {
            let message = format!("conclave tried to rotate {resource}: {error}");
            (Outcome::Failure, Severity::Warning, message)
        }
    };
    Record {
        at,
        request_id: String::new(),
        message_id: "update",
        operation: "rotate".into(),
        outcome,
        severity,
        user: None,
        authenticator: None,
        service: None,
        subject: vec![("resource".into(), resource.to_string())],
        client_ip: String::new(),
        policy: None,
        message,
    }
}

/// Returns whether the audit record is in the log with the new value.
async fn rotate(node: &RunningNode, resource: &ResourceId) -> Result<bool, RotationError> {
    let keys = node.core.keys.current().map_err(RotationError::new)?;
    let cipher = keys.cipher();
    let plan = node.core.state.read(|view| Plan::read(view, &cipher, resource))?;
    let next = plan.next_password(&cipher);
    // An interrupted attempt may have set a password that was derived from an earlier root key.
    let retired = keys.retired_ciphers(plan.possible_since().before(CLOCK_TOLERANCE));
    let abandoned: Vec<_> = retired.map(|cipher| plan.next_password(&cipher)).collect();
    let database = conclave_databases::open(plan.rotator.engine, &plan.settings()).await?;
    database.change_password(&next, &abandoned).await.map_err(|error| plan.explain(error))?;
    let now = SystemClock.now();
    let command = plan.command(&cipher, &next, now)?;
    let records = [record(resource, None, now)];
    let (command, is_recorded) =
        with_audit(&node.core.state, node.identity.node_id, &records, command);
    propose(&node.core.raft, command).await.map_err(RotationError::new)?;
    Ok(is_recorded)
}
