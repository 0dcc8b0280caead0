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
//! A failed rotation is retried with growing pauses, unless the database's policy has rejected all
//! its passwords. It shows up in the log, the audit trail, a metric and `conclave cluster status`.

mod passwords;
mod plan;
mod rotator;

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::audit::{Outcome, Record, Severity};
use conclave_api_core::blocking::off_runtime;
use conclave_common::exit::Failure;
use conclave_control::{Change, Control, Job, Next, Scope, Spec};
use conclave_domain::model::command::Command;
use conclave_domain::model::event::Event;
use conclave_domain::model::feature_level::{PARTNERS, REJECTED_ROTATIONS};
use conclave_domain::model::records::RejectedRotation;
use conclave_domain::types::id::{ResourceId, ResourceKind};
use conclave_domain::types::time::{LogIndex, Timestamp};
use conclave_storage::View;
use futures::FutureExt as _;
use metrics::counter;
use tokio::task::JoinSet;
use tokio::time::timeout;

use self::plan::Plan;
pub(super) use self::plan::sibling;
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

pub(super) struct Rotation {
    node: Arc<RunningNode>,
    /// The next leader repeats the rotations that are cancelled when this is dropped.
    running: JoinSet<()>,
    /// The last entry that was applied in the previous round.
    seen: LogIndex,
}

impl Rotation {
    pub(super) fn new(node: Arc<RunningNode>) -> Self {
        let seen = LogIndex(node.core.state.applied_index());
        Self { node, running: JoinSet::new(), seen }
    }

    /// Ends the pause of the failing rotations that were requested since the previous round. Only the history shows
    /// such a request, because it leaves a value that is already due unchanged.
    fn resume_requested(&mut self, view: &View<'_>) {
        let after = std::mem::replace(&mut self.seen, view.applied);
        let rotations = &self.node.rotations;
        if !rotations.is_any_failing() {
            return;
        }
        let read = off_runtime(|| {
            view.journal().history(after, |entry| {
                for event in &entry.events {
                    if let Event::SecretExpired { resource } = event {
                        rotations.resume(resource);
                    }
                }
                Ok(ControlFlow::Continue(()))
            })
        });
        if let Err(error) = read {
            tracing::warn!(%error, "rotation.history");
        }
    }

    async fn start_due(&mut self, control: &Control) -> Result<(), Failure> {
        let now = control.now();
        let rotated: BTreeMap<ResourceId, Option<RotationTrigger>> = control.state().read(|view| {
            self.resume_requested(view);
            let rotated = view.state.resources_with_rotator();
            let with_trigger = |resource: &ResourceId| {
                let trigger = trigger_for(view, resource, now);
                if let Some((due, rejection)) =
                    trigger.as_ref().zip(view.state.rejected_rotation(resource))
                {
                    self.node.rotations.inherit(resource, due, rejection);
                }
                (resource.clone(), trigger)
            };
            rotated.map(with_trigger).collect()
        });
        let node = &self.node;
        node.rotations.retain(&rotated);
        if rotated.values().all(Option::is_none) || !control.barrier().await {
            return Ok(());
        }
        let now = control.clock().confirm_recently().await?;
        for (resource, _) in rotated.into_iter().filter(|(_, trigger)| trigger.is_some()) {
            if self.running.len() >= CONCURRENT_ROTATIONS_MAX {
                break;
            }
            // An earlier attempt may have been committed during the barrier. A second rotation
            // would invalidate what clients have just read.
            let trigger = || control.state().read(|view| trigger_for(view, &resource, now));
            let Some(due) = trigger() else { continue };
            let (inputs, is_retry) = (due.digest(), node.rotations.is_retry(&resource, &due));
            if node.rotations.start(&resource, due, control.uptime()) {
                if trigger().is_none() {
                    node.rotations.finish(&resource, None, control.uptime());
                    continue;
                }
                let (node, control) = (node.clone(), control.clone());
                self.running.spawn(async move {
                    run_rotation(&node, &control, &resource, inputs, is_retry).await;
                });
            }
        }
        Ok(())
    }
}

impl Drop for Rotation {
    fn drop(&mut self) {
        self.node.rotations.clear();
    }
}

impl Job for Rotation {
    const SPEC: Spec = Spec::new(
        "rotation",
        Scope::WritingLeader,
        "Run `conclave cluster status` on the leader to see the variables and their errors.",
    )
    .external()
    .every(EVERY)
    .retry(EVERY, EVERY)
    .problem("rotation-failing");

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        while self.running.try_join_next().is_some() {}
        self.start_due(control).await?;
        Ok(if self.node.rotations.is_any_failing() {
            Next::Degraded("The rotation of at least one secret is failing.".to_owned())
        } else {
            Next::Idle
        })
    }
}

/// Why a variable is due, if it is. The first value must be set by hand, since the rotator logs in
/// with the current one.
fn trigger_for(view: &View<'_>, resource: &ResourceId, now: Timestamp) -> Option<RotationTrigger> {
    if resource.kind() != ResourceKind::Variable {
        return None;
    }
    let (version, record) = view.state.secret(resource)?.versions.last_key_value()?;
    if record.expires_at.is_some_and(|at| at > now) && !record.created_at.is_postdated(now) {
        return None;
    }
    let annotations = view.state.annotations(resource);
    Some(RotationTrigger {
        version: *version,
        level: view.state.feature_level().min(PARTNERS),
        root_keys: view.state.retired_root_keys().len(),
        expires_at: record.expires_at,
        annotations: annotations.map(|(name, one)| format!("{name}={}", one.value)).collect(),
        siblings: SIBLINGS.map(|name| {
            let secret = view.state.secret(&sibling(resource, name).ok()?)?;
            secret.versions.last_key_value().map(|(version, _)| *version)
        }),
    })
}

async fn run_rotation(
    node: &RunningNode,
    control: &Control,
    resource: &ResourceId,
    inputs: [u8; 32],
    is_retry: bool,
) {
    // A panic counts as a failure, because a database's response must not be able to stop each leader in turn.
    let trial = AssertUnwindSafe(rotate(node, control, resource, is_retry)).catch_unwind();
    let result = match timeout(DEADLINE, trial).await {
        Ok(Ok(result)) => result,
        Ok(Err(_panic)) => Err(RotationError::new("the rotator panicked; see the log")),
        Err(_elapsed) => Err(RotationError::new("the rotation timed out")),
    };
    let outcome = if result.is_ok() { "success" } else { "failure" };
    counter!(ROTATIONS, "outcome" => outcome).increment(1);
    if let Some(error) = result.as_ref().err().filter(|error| error.is_rejection())
        && !node.rotations.is_requested(resource)
    {
        let rejection = RejectedRotation { inputs, error: error.to_string() };
        record_rejection(control, resource, rejection).await;
    }
    node.rotations.finish(resource, result.as_ref().err(), control.uptime());
    match &result {
        Ok(()) => tracing::info!(%resource, "rotation.done"),
        Err(error) => {
            tracing::warn!(%resource, %error, "rotation.failed; will retry");
            control.audit(&[record(resource, Some(error), control.now())]).await;
        }
    }
}

/// If this fails, the next leader makes one more attempt.
async fn record_rejection(control: &Control, resource: &ResourceId, rejection: RejectedRotation) {
    if control.state().read(|view| view.state.feature_level()) < REJECTED_ROTATIONS {
        return;
    }
    let command = Command::RecordRejectedRotation(resource.clone(), rejection);
    if let Err(error) = control.commit(Change::from(command)).await {
        tracing::warn!(%resource, %error, "rotation.rejection_not_recorded");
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

async fn rotate(
    node: &RunningNode,
    control: &Control,
    resource: &ResourceId,
    is_retry: bool,
) -> Result<(), RotationError> {
    let keys = node.core.keys.current().map_err(RotationError::new)?;
    let cipher = keys.cipher();
    let plan = node.core.state.read(|view| Plan::read(view, &cipher, resource))?;
    // An interrupted attempt may have set a password that was derived from an earlier root key.
    let retired = keys.retired_ciphers(plan.possible_since().before(CLOCK_TOLERANCE));
    let passwords = plan.passwords(&cipher, &retired.collect::<Vec<_>>(), control.now());
    let database = conclave_databases::open(plan.rotator.engine, &plan.settings()).await?;
    if !is_retry {
        database.resume_logins();
    }
    let is_current = || {
        async {
            control.barrier().await && control.state().read(|view| plan.is_current(view.state))
        }
        .boxed()
    };
    let changed = database.change_password(&passwords, &is_current).await;
    let next = changed.map_err(|error| plan.explain(error))?;
    let now = control.now();
    let change = Change::from(plan.command(&cipher, next, now)?);
    let committed = control.commit(change.audited(vec![record(resource, None, now)])).await;
    committed.map(drop).map_err(RotationError::new)
}
