//! The state of all rotations, as the leader knows it: which are in progress, and when a failed one is
//! tried again.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use conclave_databases::{DatabaseError, ErrorKind};
use conclave_domain::model::records::{RejectedRotation, Version};
use conclave_domain::types::digest::sha256;
use conclave_domain::types::id::ResourceId;
use conclave_domain::types::time::Timestamp;
use metrics::gauge;

use crate::admin::protocol::RotationStatus;
use crate::process::metrics::ROTATIONS_FAILING;

/// Why a rotation failed. The text is shown to operators and never contains a value.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub struct RotationError {
    text: String,
    /// The kind of the database's error, if it is one.
    kind: Option<ErrorKind>,
}

impl RotationError {
    pub(crate) fn new(text: impl std::fmt::Display) -> Self {
        Self { text: text.to_string(), kind: None }
    }

    /// Whether the database has rejected every password that the attempt could derive.
    pub(crate) fn is_rejection(&self) -> bool {
        self.kind == Some(ErrorKind::PasswordRejected)
    }
}

impl From<DatabaseError> for RotationError {
    fn from(error: DatabaseError) -> Self {
        Self { text: error.to_string(), kind: Some(error.kind()) }
    }
}

/// Pause after the first failure; it doubles with each further one.
const PAUSE_FIRST: Duration = Duration::from_secs(2);
/// Maximum pause between two attempts.
const PAUSE_MAX: Duration = Duration::from_mins(10);
/// Pause after a new value was rolled back: every such attempt can make logins fail for a moment.
const PAUSE_UNDONE: Duration = Duration::from_hours(1);
/// Names of all variables that rotators read besides the rotated one.
pub const SIBLINGS: [&str; 5] = ["url", "username", "ca-cert", "spare-username", "spare-password"];

/// The state of all rotations since this node became the leader.
#[derive(Default)]
pub struct Rotations {
    states: Mutex<BTreeMap<ResourceId, RotationState>>,
}

#[derive(Default)]
struct RotationState {
    failures: u32,
    error: Option<String>,
    /// The uptime of the next attempt, unless the trigger changes before.
    retry_at: Duration,
    last_trigger: Option<RotationTrigger>,
    in_progress: bool,
}

/// What an attempt depends on. If any of it has changed since a failed attempt, the next one starts
/// at once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RotationTrigger {
    pub(crate) version: Version,
    /// The feature level, up to the last one that changes what an attempt does.
    pub(crate) level: u32,
    /// How often the root key, from which passwords are derived, has been replaced.
    pub(crate) root_keys: usize,
    pub(crate) expires_at: Option<Timestamp>,
    pub(crate) annotations: Vec<String>,
    pub(crate) siblings: [Option<Version>; SIBLINGS.len()],
}

impl RotationTrigger {
    pub(crate) fn digest(&self) -> [u8; 32] {
        let Self { version, level, root_keys, expires_at, annotations, siblings } = self;
        let fields = (version, level, root_keys, expires_at, annotations, siblings);
        sha256(&serde_json::to_vec(&fields).unwrap_or_default())
    }
}

impl Rotations {
    /// Adopts the failure of an earlier leader, unless this one has made an attempt or the inputs have changed.
    pub(crate) fn inherit(
        &self,
        resource: &ResourceId,
        trigger: &RotationTrigger,
        rejection: &RejectedRotation,
    ) {
        let mut states = self.lock();
        let is_known = |one: &RotationState| one.in_progress || one.failures > 0;
        if states.get(resource).is_some_and(is_known) || rejection.inputs != trigger.digest() {
            return;
        }
        let state = RotationState {
            failures: 1,
            error: Some(rejection.error.clone()),
            retry_at: Duration::MAX,
            last_trigger: Some(trigger.clone()),
            in_progress: false,
        };
        states.insert(resource.clone(), state);
        count_failing(&states);
    }

    /// All variables that this node has tried to rotate since it became the leader.
    pub fn status(&self) -> Vec<RotationStatus> {
        let states = self.lock();
        let row = |(resource, one): (&ResourceId, &RotationState)| RotationStatus {
            resource: resource.to_string(),
            failures: one.failures,
            error: one.error.clone(),
        };
        states.iter().map(row).collect()
    }

    pub(crate) fn is_any_failing(&self) -> bool {
        self.lock().values().any(|one| one.failures > 0)
    }

    /// Whether another attempt has been requested since the last one began.
    pub(crate) fn is_requested(&self, resource: &ResourceId) -> bool {
        self.lock().get(resource).is_some_and(|one| one.last_trigger.is_none())
    }

    /// Whether an attempt would repeat the last one, without a change or a request in between.
    pub(crate) fn is_retry(&self, resource: &ResourceId, trigger: &RotationTrigger) -> bool {
        self.lock().get(resource).is_some_and(|one| one.last_trigger.as_ref() == Some(trigger))
    }

    /// Allows one attempt without a pause.
    pub(crate) fn resume(&self, resource: &ResourceId) {
        if let Some(one) = self.lock().get_mut(resource) {
            one.last_trigger = None;
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, BTreeMap<ResourceId, RotationState>> {
        self.states.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Marks a variable as in progress, unless it already is or must wait. It need not wait if it
    /// was changed since the last attempt.
    pub fn start(&self, resource: &ResourceId, trigger: RotationTrigger, uptime: Duration) -> bool {
        let mut states = self.lock();
        let one = states.entry(resource.clone()).or_default();
        let changed = one.last_trigger.as_ref() != Some(&trigger);
        let free = !one.in_progress && (changed || one.retry_at <= uptime);
        if free {
            (one.in_progress, one.last_trigger) = (true, Some(trigger));
        }
        free
    }

    /// Records the result of a rotation, and schedules a retry if it failed.
    pub fn finish(&self, resource: &ResourceId, failed: Option<&RotationError>, uptime: Duration) {
        let mut states = self.lock();
        let one = states.entry(resource.clone()).or_default();
        one.in_progress = false;
        one.error = failed.map(ToString::to_string);
        if let Some(error) = failed {
            let pause = if error.is_rejection() {
                // The same trigger would give the same passwords.
                Duration::MAX
            } else if error.kind == Some(ErrorKind::Undone) {
                PAUSE_UNDONE
            } else {
                PAUSE_FIRST.saturating_mul(1 << one.failures.min(16)).min(PAUSE_MAX)
            };
            one.failures = one.failures.saturating_add(1);
            one.retry_at = uptime.saturating_add(pause);
        } else {
            (one.failures, one.retry_at) = (0, uptime);
        }
        count_failing(&states);
    }

    /// Removes variables that are no longer rotated, and clears failures of those no longer due: an
    /// attempt whose commit was not confirmed may have succeeded.
    pub fn retain(&self, rotated: &BTreeMap<ResourceId, Option<RotationTrigger>>) {
        let mut states = self.lock();
        states.retain(|resource, one| one.in_progress || rotated.contains_key(resource));
        for (resource, one) in &mut *states {
            let is_due = rotated.get(resource).is_some_and(Option::is_some);
            if !one.in_progress && !is_due {
                *one = RotationState::default();
            }
        }
        count_failing(&states);
    }

    /// Removes everything; another node is the leader now.
    pub fn clear(&self) {
        let mut states = self.lock();
        states.clear();
        count_failing(&states);
    }
}

fn count_failing(states: &BTreeMap<ResourceId, RotationState>) {
    let failing = states.values().filter(|one| one.failures > 0).count();
    // The number of variables fits in 32 bits.
    gauge!(ROTATIONS_FAILING).set(u32::try_from(failing).unwrap_or(u32::MAX));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn variable() -> ResourceId {
        "demo:variable:db/password".parse().unwrap()
    }

    fn trigger(version: u32) -> RotationTrigger {
        RotationTrigger {
            version: Version(version),
            root_keys: 0,
            level: 0,
            expires_at: None,
            annotations: Vec::new(),
            siblings: [None; SIBLINGS.len()],
        }
    }

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn failed_rotation_is_reported_and_retried_with_backoff() {
        let (rotations, resource) = (Rotations::default(), variable());
        let error = RotationError::new("no such host");
        let mut pauses = Vec::new();
        let mut now = 0;
        for failures in 1..=12 {
            assert!(rotations.start(&resource, trigger(1), at(now)));
            assert!(!rotations.start(&resource, trigger(2), at(now)), "it is in progress");
            rotations.finish(&resource, Some(&error), at(now));
            let status = RotationStatus {
                resource: resource.to_string(),
                failures,
                error: Some("no such host".to_owned()),
            };
            assert_eq!(rotations.status(), [status]);
            let begun = now;
            while !rotations.start(&resource, trigger(1), at(now)) {
                now += 1;
            }
            pauses.push(now - begun);
            rotations.lock().get_mut(&resource).unwrap().in_progress = false;
        }
        assert_eq!(pauses, [2, 4, 8, 16, 32, 64, 128, 256, 512, 600, 600, 600]);
    }

    #[test]
    fn rejected_passwords_are_not_retried_until_something_changes() {
        let (rotations, resource) = (Rotations::default(), variable());
        let error = RotationError::from(DatabaseError::new(ErrorKind::PasswordRejected, "weak"));
        for trigger in [trigger(1), trigger(2), RotationTrigger { level: 1, ..trigger(2) }] {
            assert!(rotations.start(&resource, trigger.clone(), at(1)));
            rotations.finish(&resource, Some(&error), at(1));
            assert!(!rotations.start(&resource, trigger, at(1 << 40)));
        }
        assert_eq!(rotations.status()[0].failures, 3);
    }

    #[test]
    fn rejection_of_an_earlier_leader_holds_until_a_change_or_a_request() {
        let rejection = RejectedRotation { inputs: trigger(1).digest(), error: "weak".into() };
        let attempts = |version, is_requested| {
            let (rotations, resource) = (Rotations::default(), variable());
            rotations.inherit(&resource, &trigger(version), &rejection);
            if is_requested {
                rotations.resume(&resource);
                rotations.inherit(&resource, &trigger(version), &rejection);
            }
            (rotations.is_any_failing(), rotations.start(&resource, trigger(version), at(1 << 40)))
        };
        assert_eq!(attempts(1, false), (true, false));
        assert_eq!(attempts(1, true), (true, true));
        assert_eq!(attempts(2, false), (false, true));
    }

    #[test]
    fn each_request_allows_one_attempt() {
        let (rotations, resource) = (Rotations::default(), variable());
        let error = RotationError::from(DatabaseError::new(ErrorKind::PasswordRejected, "weak"));
        for _ in 0..3 {
            assert!(rotations.start(&resource, trigger(1), at(1)));
            rotations.finish(&resource, Some(&error), at(1));
            assert!(!rotations.start(&resource, trigger(1), at(2)));
            rotations.resume(&resource);
            assert!(rotations.is_any_failing());
        }
    }

    #[test]
    fn manual_change_skips_the_backoff_and_no_longer_due_clears_failures() {
        let (rotations, resource) = (Rotations::default(), variable());
        let error = RotationError::new("refused");
        for version in 1..=3 {
            assert!(rotations.start(&resource, trigger(version), at(0)));
            rotations.finish(&resource, Some(&error), at(0));
            assert!(!rotations.start(&resource, trigger(version), at(1)));
        }
        assert_eq!(rotations.status()[0].failures, 3);
        rotations.retain(&[(resource.clone(), Some(trigger(3)))].into());
        assert_eq!(rotations.status()[0].failures, 3);
        rotations.retain(&[(resource.clone(), None)].into());
        assert_eq!((rotations.status()[0].failures, &rotations.status()[0].error), (0, &None));
        rotations.retain(&BTreeMap::new());
        assert!(rotations.status().is_empty());
    }
}
