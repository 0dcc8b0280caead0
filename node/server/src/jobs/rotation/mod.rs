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
//! A failed rotation is retried with growing pauses. It shows up in the log, the audit trail, a
//! metric and `conclave cluster status`.

mod postgresql;
mod rotator;

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::audit::{Outcome, Record, Severity, with_audit};
use conclave_common::clock::SystemClock;
use conclave_domain::command::Command;
use conclave_domain::duration;
use conclave_domain::id::{ResourceId, ResourceKind};
use conclave_domain::records::{Sealed, Version};
use conclave_domain::state::ROTATOR_ANNOTATION;
use conclave_domain::time::{Clock, Timestamp};
use conclave_raft::status::NodeState;
use conclave_storage::View;
use conclave_storage::seal::{Cipher, Secret};
use futures::FutureExt as _;
use metrics::counter;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use zeroize::Zeroizing;

use self::rotator::{RotationTarget, Rotator};
use crate::cluster::propose::propose;
use crate::process::metrics::ROTATIONS;
use crate::running_node::RunningNode;
use crate::running_node::rotations::{RotationError, RotationTrigger, SIBLINGS, millis};

/// The annotation that says how long a value is valid.
const TTL: &str = "rotation/ttl";
/// How often the leader checks for due variables.
const EVERY: Duration = Duration::from_secs(1);
/// How long one rotation may take.
const DEADLINE: Duration = Duration::from_secs(30);
/// Maximum number of rotations at a time.
const CONCURRENT_ROTATIONS_MAX: usize = 8;
/// Minimum and maximum validity of a value.
const TTL_BOUNDS: (Duration, Duration) = (Duration::from_secs(1), Duration::from_hours(24 * 3660));
/// The largest difference between the clocks of members that is taken into account.
const CLOCK_TOLERANCE: Duration = Duration::from_hours(24);

/// A variable that is due, with what its rotation needs.
struct DueVariable {
    version: Version,
    created_at: Timestamp,
    fingerprint: conclave_domain::records::Fingerprint,
    annotations: BTreeMap<String, String>,
    current: Sealed,
    /// Values of the variables next to it, by name.
    siblings: BTreeMap<String, (ResourceId, Sealed)>,
}

/// Rotates due variables while this node leads.
pub async fn rotation(node: Arc<RunningNode>) {
    let rotators: Arc<[Box<dyn Rotator>]> = Arc::new([Box::new(postgresql::PasswordRotator)]);
    let mut work = JoinSet::new();
    loop {
        sleep(EVERY).await;
        while work.try_join_next().is_some() {}
        if node.core.raft.status().state != NodeState::Leader {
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
        if due.is_empty() || node.core.raft.read_barrier().await.is_err() {
            continue;
        }
        for (resource, trigger) in due {
            if work.len() >= CONCURRENT_ROTATIONS_MAX {
                break;
            }
            if node.rotations.start(&resource, trigger, now) {
                let (node, rotators) = (node.clone(), rotators.clone());
                work.spawn(async move { run_rotation(&node, &rotators, &resource).await });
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

/// The variable of that name in the same policy path.
fn sibling(resource: &ResourceId, name: &str) -> Result<ResourceId, RotationError> {
    let identifier = match resource.identifier().rsplit_once('/') {
        Some((folder, _)) => format!("{folder}/{name}"),
        None => name.to_owned(),
    };
    ResourceId::new(resource.account().clone(), ResourceKind::Variable, &identifier)
        .map_err(RotationError::new)
}

async fn run_rotation(node: &RunningNode, rotators: &[Box<dyn Rotator>], resource: &ResourceId) {
    // A panic counts as a failure, so that the variable does not stay in progress for ever.
    let trial = AssertUnwindSafe(rotate(node, rotators, resource)).catch_unwind();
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
async fn rotate(
    node: &RunningNode,
    rotators: &[Box<dyn Rotator>],
    resource: &ResourceId,
) -> Result<bool, RotationError> {
    let due = read_due_variable(node, resource)?;
    let rotator_name =
        due.annotations.get(ROTATOR_ANNOTATION).map(String::as_str).unwrap_or_default();
    let rotator = rotators.iter().find(|one| one.name() == rotator_name).ok_or_else(|| {
        let known: Vec<_> = rotators.iter().map(|one| one.name()).collect();
        RotationError::new(format!(
            "unknown rotator {rotator_name:?}; available: {}",
            known.join(", ")
        ))
    })?;
    let ttl = ttl(&due.annotations)?;
    let keys = node.core.keys.current().map_err(RotationError::new)?;
    let cipher = keys.cipher();
    let open = |resource: &ResourceId, sealed: &Sealed| open(&cipher, resource, sealed);
    let mut siblings = BTreeMap::new();
    let (needed, useful) = rotator.siblings();
    for name in needed.iter().chain(useful) {
        match due.siblings.get(*name) {
            Some((id, sealed)) => {
                siblings.insert(*name, open(id, sealed)?);
            }
            None if needed.contains(name) => {
                return Err(RotationError::new(format!(
                    "the sibling variable {name} has no value"
                )));
            }
            None => {}
        }
    }
    let mut seed = due.created_at.0.to_be_bytes().to_vec();
    seed.extend_from_slice(&due.fingerprint.0);
    let derive = |cipher: &Cipher| {
        rotator.next_value(&due.annotations, cipher.rotation_bytes(resource, due.version, &seed))
    };
    let retired = keys.retired_ciphers(due.created_at.before(CLOCK_TOLERANCE));
    let abandoned = retired.map(|cipher| derive(&cipher)).collect::<Result<_, _>>()?;
    let (current, next) = (open(resource, &due.current)?, derive(&cipher)?);
    let target = RotationTarget { current, next, abandoned, siblings };
    rotator.rotate(&target).await?;
    let secret = Secret::new(target.next.as_bytes().to_vec());
    let value = cipher.seal(resource, &secret).map_err(RotationError::new)?;
    let fingerprint = cipher.fingerprint(resource, &secret);
    let now = SystemClock.now();
    let expires_at = Timestamp(now.0.saturating_add(millis(ttl)));
    let command = Command::RotateSecret {
        resource: resource.clone(),
        expected_version: due.version,
        value,
        fingerprint,
        expires_at,
    };
    let records = [record(resource, None, now)];
    let (command, is_recorded) =
        with_audit(&node.core.state, node.identity.node_id, &records, command);
    propose(&node.core.raft, command).await.map_err(RotationError::new)?;
    Ok(is_recorded)
}

fn open(
    cipher: &Cipher,
    resource: &ResourceId,
    sealed: &Sealed,
) -> Result<Zeroizing<String>, RotationError> {
    let secret = cipher.open(resource, sealed).map_err(RotationError::new)?;
    match std::str::from_utf8(secret.expose_secret()) {
        Ok(text) => Ok(Zeroizing::new(text.to_owned())),
        Err(_) => Err(RotationError::new(format!("the value of {resource} is not valid UTF-8"))),
    }
}

fn ttl(annotations: &BTreeMap<String, String>) -> Result<Duration, RotationError> {
    let text = annotations
        .get(TTL)
        .ok_or_else(|| RotationError::new(format!("the annotation {TTL} is missing")))?;
    let ttl = duration::parse(text)
        .filter(|ttl| (TTL_BOUNDS.0..=TTL_BOUNDS.1).contains(ttl))
        .ok_or_else(|| {
            RotationError::new(format!(
                "{TTL} = {text:?} is not a valid duration; use a value such as P1D"
            ))
        })?;
    Ok(ttl)
}

/// Reads everything that a rotation needs, from one consistent view.
fn read_due_variable(
    node: &RunningNode,
    resource: &ResourceId,
) -> Result<DueVariable, RotationError> {
    node.core.state.read(|view| {
        let no_value = || RotationError::new("the variable no longer has a value");
        let secret = view.state.secret(resource).ok_or_else(no_value)?;
        let (version, record) = secret.versions.last_key_value().ok_or_else(no_value)?;
        let value = |id: &ResourceId, version: Version| {
            view.secret_value(id, version).map_err(RotationError::new)
        };
        let annotations = view
            .state
            .annotations(resource)
            .map(|(name, annotation)| (name.to_owned(), annotation.value.clone()))
            .collect();
        let mut siblings = BTreeMap::new();
        for name in SIBLINGS {
            let id = sibling(resource, name)?;
            let newest = view.state.secret(&id).and_then(|secret| secret.versions.last_key_value());
            if let Some((version, _)) = newest
                && let Some(sealed) = value(&id, *version)?
            {
                siblings.insert(name.to_owned(), (id, sealed));
            }
        }
        Ok(DueVariable {
            version: *version,
            created_at: record.created_at,
            fingerprint: record.fingerprint,
            annotations,
            current: value(resource, *version)?.ok_or_else(no_value)?,
            siblings,
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sibling_is_in_the_same_policy_path() {
        let beside = |text: &str| sibling(&text.parse().unwrap(), "url").unwrap().to_string();
        assert_eq!(beside("demo:variable:a/b/password"), "demo:variable:a/b/url");
        assert_eq!(beside("demo:variable:password"), "demo:variable:url");
    }

    #[test]
    fn ttl_annotation_accepts_valid_durations_only() {
        let life = |text: Option<&str>| {
            ttl(&text.map(|text| (TTL.to_owned(), text.to_owned())).into_iter().collect())
        };
        assert_eq!(life(Some("PT1M")).unwrap(), Duration::from_mins(1));
        assert!(life(None).unwrap_err().to_string().contains("missing"));
        for bad in ["PT0S", "P9999W", "daily"] {
            assert!(life(Some(bad)).unwrap_err().to_string().contains(bad));
        }
    }
}
