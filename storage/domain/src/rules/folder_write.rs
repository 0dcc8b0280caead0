//! Adds, changes and deletes the secrets of a folder in one step, without a policy load.
//!
//! The variables that it adds belong to no policy file, and follow the same rules as the keys that a KV write adds.

use std::collections::BTreeMap;

use crate::access::folder;
use crate::access::rbac::{Denial, Subject, authorize};
use crate::model::event::Event;
use crate::model::feature_level::FOLDERS;
pub use crate::model::kv::FolderWrite;
use crate::model::kv::{Descriptions, KvPath};
use crate::model::outcome::{Rejection, reason};
use crate::model::records::{Annotation, NewValue};
use crate::rules::context::{Decision, DecisionContext, done};
use crate::rules::kv::place::{Place, is_valid_key, set_value, shown};
use crate::rules::kv::{self, KEY_BYTES_MAX, KEYS_MAX, convention};
use crate::state::State;
use crate::types::id::{AccountName, IDENTIFIER_BYTES_MAX, Id, ResourceId, ResourceKind};

/// Most segments in the ID of a variable. The log looks at every prefix of every name.
pub const SEGMENTS_MAX: usize = 64;

/// A variable with its new value; `None` deletes it.
type Change<'a> = (ResourceId, Option<&'a NewValue>);

/// The variable for a name that is relative to a folder.
pub fn variable(folder: &ResourceId, name: &str) -> Result<ResourceId, Rejection> {
    variable_after(folder.account(), &[folder.identifier(), "/"].concat(), name)
}

/// The variable whose identifier is a valid prefix, followed by a name that a write may add.
pub(super) fn variable_after(
    account: &AccountName,
    prefix: &str,
    name: &str,
) -> Result<ResourceId, Rejection> {
    if !name.split('/').all(is_valid_key) {
        return Err(Rejection::Invalid(reason::invalid_secret_name(shown(name), KEY_BYTES_MAX)));
    }
    let identifier = [prefix, name].concat();
    let id = Id::new(account.clone(), ResourceKind::Variable, &identifier).ok();
    id.filter(|_| identifier.split('/').count() <= SEGMENTS_MAX).ok_or_else(|| {
        let reason = reason::secret_id_too_long(shown(name), IDENTIFIER_BYTES_MAX, SEGMENTS_MAX);
        Rejection::Invalid(reason)
    })
}

/// Whether a subject may add secrets directly to a folder.
pub fn may_create(state: &State, subject: Subject<'_>, folder: &ResourceId) -> bool {
    state.feature_level() >= FOLDERS
        && KvPath::new(folder.account(), folder.path()).is_ok_and(|path| {
            let place = Place::of(state, &path);
            place.allows_adding(subject) && place.require_unmanaged().is_ok()
        })
}

impl DecisionContext<'_> {
    pub(crate) fn write_folder(
        &self,
        write: &FolderWrite,
        descriptions: Option<&Descriptions>,
    ) -> Decision {
        let mut events = decide(self.state, self.require_role()?, write)?;
        if let Some(descriptions) = descriptions {
            events.extend(describe(self.state, write, descriptions)?);
        }
        Ok(done(events))
    }
}

/// The events that describe the variables which an accepted write adds. Whoever may add a variable may describe it,
/// because a description controls nothing.
pub fn describe(
    state: &State,
    write: &FolderWrite,
    descriptions: &Descriptions,
) -> Result<Vec<Event>, Rejection> {
    let events = descriptions.iter().map(|(name, text)| {
        let resource = variable(&write.folder, name)?;
        if !matches!(write.values.get(name), Some(Some(_))) || state.resource(&resource).is_some() {
            return Err(Rejection::Invalid(reason::description_of_existing(shown(name))));
        }
        let annotation = Annotation { value: text.clone(), policy: None };
        Ok(Event::AnnotationSet { resource, name: "description".to_owned(), annotation })
    });
    events.collect()
}

/// The events of a write. A rejection is the same for a variable that the actor cannot see as for one that does not
/// exist.
pub fn decide(
    state: &State,
    actor: Subject<'_>,
    write: &FolderWrite,
) -> Result<Vec<Event>, Rejection> {
    if state.feature_level() < FOLDERS {
        return Err(Rejection::Invalid(reason::writes_to_folders_unavailable()));
    }
    let mut events = Vec::new();
    for (path, changes) in by_path(write)? {
        events.extend(decide_path(state, actor, &path, &changes, write.overwrite)?);
    }
    for (name, fingerprint) in &write.unchanged {
        let (_, is_unchanged) =
            state.next_secret_version(&variable(&write.folder, name)?, *fingerprint);
        if !is_unchanged {
            // Values have no revision. This rejection is not stored, so a retry can use the same request ID.
            return Err(Rejection::STALE);
        }
    }
    Ok(events)
}

/// What the actor should know about a write that succeeds. `state` is the state before the write.
pub fn warnings(state: &State, actor: Subject<'_>, write: &FolderWrite) -> Vec<String> {
    let paths = by_path(write).unwrap_or_default();
    let mut found = paths.iter().map(|(path, changes)| {
        let is_added = |(id, value): &Change<'_>| value.is_some() && state.resource(id).is_none();
        if !changes.iter().any(is_added) || !kv::may_add_keys(state, actor, path) {
            return Vec::new();
        }
        let deleted = changes.iter().filter(|(_, value)| value.is_none());
        let deleted: Vec<_> = deleted.map(|(id, _)| id.clone()).collect();
        convention::write_warnings(state, path, &deleted)
    });
    // Other paths would repeat the same remedy.
    found.find(|warnings| !warnings.is_empty()).unwrap_or_default()
}

fn by_path(write: &FolderWrite) -> Result<BTreeMap<KvPath, Vec<Change<'_>>>, Rejection> {
    let FolderWrite { folder, values, .. } = write;
    if values.len() > KEYS_MAX {
        return Err(Rejection::Invalid(reason::too_many_secrets(values.len(), KEYS_MAX)));
    }
    let not_found = || Rejection::NotFound { resource: folder.clone() };
    if folder::parse_plain(folder.account(), folder.identifier()).as_ref() != Ok(folder) {
        return Err(not_found());
    }
    let mut paths = BTreeMap::<_, Vec<_>>::new();
    for (name, value) in values {
        let id = variable(folder, name)?;
        let (path, _) = KvPath::of(&id).ok_or_else(not_found)?;
        paths.entry(path).or_default().push((id, value.as_ref()));
    }
    Ok(paths)
}

fn decide_path(
    state: &State,
    actor: Subject<'_>,
    path: &KvPath,
    changes: &[Change<'_>],
    overwrite: bool,
) -> Result<Vec<Event>, Rejection> {
    let forbidden = |privilege: &str, resource| Rejection::Forbidden {
        role: actor.role.clone(),
        privilege: privilege.to_owned(),
        resource,
    };
    let place = Place::of(state, path);
    let may_add = place.allows_adding(actor);
    let (mut events, mut changes_keys, mut added, mut removed) = (Vec::new(), false, 0, 0);
    for (id, value) in changes {
        let has_value = kv::has_value(state, id);
        match (authorize(state, actor, "update", id), value) {
            (Err(Denial::Forbidden), _) => return Err(forbidden("update", id.clone())),
            (Err(Denial::NotFound), None) => {
                return Err(Rejection::NotFound { resource: id.clone() });
            }
            (Err(Denial::NotFound), Some(_)) => {
                if !may_add || state.resource(id).is_some() {
                    return Err(forbidden("create", path.folder()));
                }
                events.extend(place.add_variable(actor, id)?);
                changes_keys = true;
            }
            (Ok(_), None) => {
                if let Some(policy) = state.resource(id).and_then(|one| one.policy.as_ref()) {
                    let reason = reason::variable_is_declared(id.identifier(), policy.identifier());
                    return Err(Rejection::Invalid(reason));
                }
                events.push(Event::ResourceRemoved { resource: id.clone() });
                removed += usize::from(has_value);
                changes_keys = true;
                continue;
            }
            (Ok(_), Some(_)) if has_value && !overwrite => {
                let (what, id) = ("variable".to_owned(), id.identifier().to_owned());
                return Err(Rejection::Exists { what, id });
            }
            (Ok(_), Some(_)) => {}
        }
        added += usize::from(!has_value);
        events.extend(set_value(state, id, *value, None));
    }
    place.check_change(changes_keys, added > 0)?;
    // Vault's clients could no longer read the path.
    if place.is_mounted
        && added > removed
        && kv::keys(state, path).take(KEYS_MAX + 1).count() + added - removed > KEYS_MAX
    {
        return Err(Rejection::Invalid(reason::too_many_keys(KEYS_MAX)));
    }
    Ok(events)
}
