//! Deletes, destroys and drops versions of a path, and derives what that means for the versions of its variables.
//!
//! Versions of a path share the values that did not change between them. A value can be read while a live version
//! contains it, and is destroyed once no version that could be undeleted contains it.
//!
//! This **availability** is marked in the value's own row, so it follows the value into the trash. The storage crate's
//! `View::secret_value` withholds a deleted value from every reader. Only key rotation and the exposure report bypass
//! it.

use std::collections::{BTreeMap, BTreeSet};

use super::paths::{deletes_like_vault, is_versioned, keys, mount_settings, variables};
use super::place::{Place, has_narrow_privileges, set_value};
use super::versions::keys_at;
use crate::access::rbac::Subject;
use crate::model::event::Event;
use crate::model::journal::JournalEvent;
use crate::model::kv::{KvHistory, KvLifecycle, KvPath, KvSettings, VersionAction};
use crate::model::records::{Availability, SECRET_VERSIONS_KEPT, Version};
use crate::state::State;
use crate::types::id::ResourceId;
use crate::types::time::Timestamp;

/// What one log entry did to the life cycle of a path.
#[derive(Clone, Copy, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent fact about the entry")]
pub(super) struct Step<'a> {
    pub(super) adds_version: bool,
    /// Whether the new version comes from a KV write, rather than from a change of a variable.
    pub(super) is_written: bool,
    pub(super) is_empty: bool,
    /// Whether variables have returned from the trash.
    pub(super) restores: bool,
    pub(super) action: Option<(VersionAction, &'a BTreeSet<u32>)>,
    pub(super) settings: Option<KvSettings>,
}

/// Updates both rows of a path, and returns the events of its variables.
pub(super) fn advance(
    state: &State,
    path: &KvPath,
    at: Timestamp,
    step: Step<'_>,
    (history, lifecycle): (&mut KvHistory, &mut KvLifecycle),
) -> Vec<Event> {
    lifecycle.settings = step.settings.unwrap_or(lifecycle.settings);
    if let Some((action, numbers)) = step.action {
        mark(lifecycle, action, numbers, at);
    }
    if step.is_empty {
        lifecycle.empty.insert(history.current_version());
    }
    let has_deletions =
        !lifecycle.deleted.is_empty() || !lifecycle.destroyed.is_empty() || step.restores;
    let (mut ended, mut dropped, mut destroys_dropped) = (BTreeSet::new(), 0, false);
    if step.adds_version {
        if has_deletions {
            ended = end_deleted_keys(state, path, at, step, (&mut *history, &mut *lifecycle));
        }
        let limit = limit(state, path, lifecycle.settings);
        let count = history.versions.len();
        lifecycle.has_reached_limit |= limit.is_some_and(|limit| count >= limit);
        dropped = count.saturating_sub(limit.unwrap_or(SECRET_VERSIONS_KEPT));
        destroys_dropped = dropped > 0 && destroys_dropped_values(state, path, lifecycle.settings);
    }
    let mut events = Vec::new();
    if has_deletions || destroys_dropped || step.action.is_some() {
        let versions = Versions { history, lifecycle, ended: &ended, dropped, destroys_dropped };
        events = versions.events(state, path, step);
    }
    // These come last, because they can evict the versions that the other events concern.
    events.extend(ended.iter().filter_map(|id| set_value(state, id, None, None)));
    for version in history.versions.drain(..dropped) {
        lifecycle.deleted.remove(&version.number);
        lifecycle.destroyed.remove(&version.number);
        lifecycle.empty.remove(&version.number);
    }
    events
}

fn mark(
    lifecycle: &mut KvLifecycle,
    action: VersionAction,
    numbers: &BTreeSet<u32>,
    at: Timestamp,
) {
    for &number in numbers {
        if lifecycle.destroyed.contains(&number) {
            continue;
        }
        match action {
            VersionAction::Delete => {
                lifecycle.deleted.entry(number).or_insert(at);
            }
            VersionAction::Undelete => {
                lifecycle.deleted.remove(&number);
            }
            VersionAction::Destroy => {
                lifecycle.destroyed.insert(number);
            }
        }
    }
}

/// As in Vault, the greater of the path's and the mount's `max_versions` applies.
fn limit(state: &State, path: &KvPath, own: KvSettings) -> Option<usize> {
    let limit = own.max_versions.max(mount_settings(state, path).max_versions);
    usize::try_from(limit).ok().filter(|limit| *limit > 0 && is_unmanaged(state, path))
}

/// Whether the values that only dropped versions contain are destroyed.
pub(crate) fn destroys_dropped_values(state: &State, path: &KvPath, own: KvSettings) -> bool {
    limit(state, path, own).is_some()
        || deletes_like_vault(state, path) && is_unmanaged(state, path)
}

/// Whether the permanent deletion of a path by this subject includes a deleted variable. Every policy above it must
/// have the incarnation that the deletion has `recorded`. Otherwise, the value may belong to another owner.
pub(crate) fn may_purge_deleted(
    state: &State,
    subject: Subject<'_>,
    id: &ResourceId,
    recorded: impl Fn(&ResourceId) -> Option<Timestamp>,
) -> bool {
    let Some((path, _)) = KvPath::of(id) else { return false };
    let privilege = if is_versioned(state, &path) { "manage" } else { "delete" };
    let folder = path.folder();
    let is_same_branch = folder.policies_from_here().all(|policy| {
        state.resource(&policy).is_none_or(|row| recorded(&policy) == Some(row.created_at))
    });
    is_same_branch
        && has_narrow_privileges(state, &path)
        && is_unmanaged(state, &path)
        && Place::of(state, &path).allows_changing_deleted(subject, privilege)
}

fn is_unmanaged(state: &State, path: &KvPath) -> bool {
    Place::of(state, path).require_unmanaged().is_ok()
}

/// A new version must not inherit the keys of a deleted one. Returns the variables that therefore lose their value.
/// If a policy change has left nothing but such keys, the new version keeps them, and is deleted as well.
fn end_deleted_keys(
    state: &State,
    path: &KvPath,
    at: Timestamp,
    step: Step<'_>,
    (history, lifecycle): (&mut KvHistory, &mut KvLifecycle),
) -> BTreeSet<ResourceId> {
    let mut ended = BTreeSet::new();
    let previous = history.versions.iter().nth_back(1).map(|version| version.number);
    let follows_destroyed = previous.is_some_and(|number| lifecycle.destroyed.contains(&number));
    let Some(new) = history.versions.last_mut() else { return ended };
    let stays_deleted =
        !step.is_written && !follows_destroyed && keys(state, path).next().is_none();
    for (key, id) in variables(state, path) {
        let newest = state.secret(id).and_then(|secret| secret.versions.last_key_value());
        let Some((version, record)) = newest else { continue };
        if record.availability() == Availability::Available
            && !(follows_destroyed && record.is_destroyed())
        {
            continue;
        }
        if stays_deleted {
            lifecycle.deleted.insert(new.number, at);
        } else {
            new.replaced.entry(key.to_owned()).or_insert(Some(*version));
            ended.insert(id.clone());
        }
    }
    ended
}

/// The versions of a path at the end of an entry.
struct Versions<'a> {
    history: &'a KvHistory,
    lifecycle: &'a KvLifecycle,
    /// The variables that the current version lacks, although the state does not show that yet.
    ended: &'a BTreeSet<ResourceId>,
    /// How many of the oldest versions are dropped.
    dropped: usize,
    destroys_dropped: bool,
}

/// The versions of a path that contain one value.
#[derive(Default)]
struct Holders {
    live: usize,
    deleted: usize,
    is_current_unreadable: bool,
    is_undeleted: bool,
}

impl Versions<'_> {
    fn events(&self, state: &State, path: &KvPath, step: Step<'_>) -> Vec<Event> {
        let undeleted = step.action.filter(|(action, _)| *action == VersionAction::Undelete);
        let skipped = if self.destroys_dropped { 0 } else { self.dropped };
        let mut values = BTreeMap::<(&ResourceId, Version), Holders>::new();
        for (position, version) in self.history.versions.iter().enumerate().skip(skipped) {
            let number = version.number;
            let is_current = number == self.history.current_version();
            let is_live = self.lifecycle.is_live(number);
            for (_, id, value) in keys_at(state, path, self.history, number) {
                if is_current && self.ended.contains(id) {
                    continue;
                }
                let holders = values.entry((id, value)).or_default();
                holders.is_current_unreadable |= is_current && !is_live;
                if position < self.dropped || self.lifecycle.destroyed.contains(&number) {
                    continue;
                }
                holders.live += usize::from(is_live);
                holders.deleted += usize::from(!is_live);
                holders.is_undeleted |= undeleted.is_some_and(|(_, all)| all.contains(&number));
            }
        }
        let events = values.iter().filter_map(|((id, value), one)| one.event(state, id, *value));
        events.map(Event::Journal).collect()
    }
}

impl Holders {
    fn event(&self, state: &State, id: &ResourceId, version: Version) -> Option<JournalEvent> {
        let record = state.secret(id)?.versions.get(&version).filter(|one| one.is_stored())?;
        if self.live + self.deleted == 0 {
            return Some(JournalEvent::Destroyed(id.clone(), version));
        }
        // Only an undelete reveals a value, even if the versions that deleted it have been lost with their mount.
        let availability = if self.live == 0 || !record.is_readable() && !self.is_undeleted {
            Availability::Deleted
        } else if self.is_current_unreadable {
            Availability::ByVersion
        } else {
            Availability::Available
        };
        (availability != record.availability())
            .then(|| JournalEvent::AvailabilityChanged(id.clone(), version, availability))
    }
}
