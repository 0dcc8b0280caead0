//! Gives secrets new IDs, with all of their versions.
//!
//! A move needs the privileges of a copy followed by a deletion. Like a write to a folder, it adds variables that belong
//! to no policy file. A permit follows only if the actor could have loaded it, and only if it then covers the same secrets.
//!
//! The old ciphertexts do not go to the trash. Each value therefore exists once, and destroying it is final.

use std::collections::{BTreeMap, BTreeSet};

use crate::access::folder::{self, covers, is_in_branch, nearest_policy};
use crate::access::rbac::{Denial, Subject, admin_role, authorize, is_allowed, root_policy};
use crate::model::annotation::{DYNAMIC_ISSUER, PAUSED_ROTATOR, ROTATION_ROTATOR};
use crate::model::effect::{Effect, Row, RowKey};
use crate::model::event::Event;
use crate::model::journal::MovedValues;
use crate::model::keys::Mark;
use crate::model::kv::KvPath;
use crate::model::outcome::{Rejection, reason};
use crate::model::records::{Annotation, PermissionKey, SecretVersion};
use crate::rules::folder_write::variable_after;
use crate::rules::kv::place::{Place, cas_using, controls_foreign_ca};
use crate::rules::kv::{self, KEYS_MAX};
use crate::state::State;
use crate::types::id::{Id, ResourceId, ResourceKind};

/// Most changes of variables, permits and annotations in one move, which is not staged.
const EVENTS_MAX: usize = 20_000;

/// A variable whose secret moves, and the one that receives it.
pub type Pair = (ResourceId, ResourceId);

/// What a move does to the policy.
#[derive(Debug, Default)]
pub struct Plan {
    /// In the order of the sources.
    pub pairs: Vec<Pair>,
    /// They add the new variables with their permits and annotations, and remove the old ones.
    pub events: Vec<Event>,
    /// The policies that declared a variable or permit which moves.
    pub declared_by: BTreeSet<ResourceId>,
    /// The variables and folders with a declared permit that does not follow.
    pub permits_left: BTreeSet<ResourceId>,
}

/// Plans the move of `sources`, which are the variable `from` or variables in the folder `from`.
///
/// # Errors
/// The rejection, which is the same for a variable that the actor cannot see as for one that does not exist.
pub fn plan(
    state: &State,
    actor: Subject<'_>,
    (from, to): (&ResourceId, &ResourceId),
    sources: &BTreeSet<&ResourceId>,
) -> Result<Plan, Rejection> {
    if sources.len() > KEYS_MAX {
        return Err(Rejection::Invalid(reason::too_many_secrets(sources.len(), KEYS_MAX)));
    }
    if sources.is_empty() || from.account() != to.account() || from.kind() != to.kind() {
        return Err(Rejection::NotFound { resource: from.clone() });
    }
    let is_folder = from.kind() == ResourceKind::Folder;
    if from == to || is_folder && covers(from, to) {
        return Err(Rejection::Invalid(reason::move_into_itself(from.identifier())));
    }
    let mut planner = Planner { state, actor, plan: Plan::default() };
    for &source in sources {
        let destination = variable_after(to.account(), "", &new_identifier(from, to, source)?)?;
        planner.add(source, destination, sources)?;
        planner.check_size()?;
    }
    planner.check_mounted_paths()?;
    if is_folder {
        // Otherwise, a permit would stop covering a secret that stays, or begin to cover one that is already there.
        let covers_the_same =
            is_emptied(state, from, sources) && state.variables_in(to).next().is_none();
        for old in std::iter::once(from).chain(state.folders_in(from)) {
            let path = [to.identifier(), &old.identifier()[from.identifier().len()..]].concat();
            let new = folder::parse(to.account(), &path).ok().filter(|_| covers_the_same);
            // The actor may not know of a subfolder whose secrets stay.
            let is_concerned = || sources.iter().any(|source| covers(old, source));
            if !planner.move_permits(old, new.as_ref()) && is_concerned() {
                planner.plan.permits_left.insert(old.clone());
            }
            planner.check_size()?;
        }
    }
    let removals = sources.iter().map(|&id| Event::ResourceRemoved { resource: id.clone() });
    planner.plan.events.extend(removals);
    Ok(planner.plan)
}

/// Whether a folder has no other variables than these.
pub fn is_emptied(state: &State, folder: &ResourceId, sources: &BTreeSet<&ResourceId>) -> bool {
    state.variables_in(folder).all(|(id, _)| sources.contains(id))
}

fn new_identifier(from: &Id, to: &Id, source: &Id) -> Result<String, Rejection> {
    let is_inside = if from.kind() == ResourceKind::Folder {
        folder::parse_plain(from.account(), from.identifier()).is_ok() && covers(from, source)
    } else {
        source == from
    };
    let rest = source.identifier().strip_prefix(from.identifier());
    let rest = rest.filter(|_| is_inside && source.kind() == ResourceKind::Variable);
    rest.map(|rest| [to.identifier(), rest].concat())
        .ok_or_else(|| Rejection::Invalid(reason::move_outside_source(source, from)))
}

struct Planner<'a> {
    state: &'a State,
    actor: Subject<'a>,
    plan: Plan,
}

impl Planner<'_> {
    fn add(
        &mut self,
        source: &ResourceId,
        destination: ResourceId,
        sources: &BTreeSet<&ResourceId>,
    ) -> Result<(), Rejection> {
        let state = self.state;
        // Whoever can choose the new ID can choose one that they may read.
        for privilege in ["update", "execute"] {
            match authorize(state, self.actor, privilege, source) {
                Ok(_) => {}
                Err(Denial::Forbidden) => return Err(self.forbidden(privilege, source.clone())),
                Err(Denial::NotFound) => {
                    return Err(Rejection::NotFound { resource: source.clone() });
                }
            }
        }
        if let Some(policy) = state.resource(source).and_then(|record| record.policy.as_ref()) {
            if !is_allowed(state, self.actor, "update", policy) {
                return Err(self.forbidden("update", policy.clone()));
            }
            self.plan.declared_by.insert(policy.clone());
        }
        // A policy file may have declared the new ID in advance, with its own permits and annotations.
        let is_declared = is_allowed(state, self.actor, "update", &destination)
            && state.resource(&destination).is_some();
        if !is_declared {
            self.add_variable(&destination)?;
        } else if state.secret(&destination).is_some() || sources.contains(&destination) {
            let (what, id) = ("variable".to_owned(), destination.identifier().to_owned());
            return Err(Rejection::Exists { what, id });
        }
        if let Some(ca) = cas_using(state, source).next() {
            let reason = reason::variable_is_used_by_ca(source.identifier(), ca.identifier());
            return Err(Rejection::Invalid(reason));
        }
        self.require_unmanaged(source)?;
        self.require_unmanaged(&destination)?;
        if !is_declared {
            let annotations = state.annotations(source).map(|(name, old)| Event::AnnotationSet {
                resource: destination.clone(),
                name: name.to_owned(),
                annotation: Annotation { value: old.value.clone(), policy: None },
            });
            self.plan.events.extend(annotations);
        }
        if !self.move_permits(source, (!is_declared).then_some(&destination)) {
            self.plan.permits_left.insert(source.clone());
        }
        self.plan.pairs.push((source.clone(), destination));
        Ok(())
    }

    fn add_variable(&mut self, id: &ResourceId) -> Result<(), Rejection> {
        let (state, actor) = (self.state, self.actor);
        let is_vacant = state.resource(id).is_none();
        if let Some((path, _)) = KvPath::of(id) {
            let place = Place::of(state, &path);
            if !is_vacant || !place.allows_adding(actor) {
                return Err(self.forbidden("create", path.folder()));
            }
            self.plan.events.extend(place.add_variable(actor, id)?);
        } else {
            let root = root_policy(id.account());
            if !is_vacant || !is_allowed(state, actor, "create", &root) {
                return Err(self.forbidden("create", root));
            }
            let (resource, owner) = (id.clone(), admin_role(id.account()));
            self.plan.events.push(Event::ResourceAdded { resource, owner, policy: None });
        }
        Ok(())
    }

    fn require_unmanaged(&self, id: &ResourceId) -> Result<(), Rejection> {
        let mut annotations = [ROTATION_ROTATOR, PAUSED_ROTATOR, DYNAMIC_ISSUER].into_iter();
        if let Some(name) = annotations.find(|name| self.state.annotation(id, name).is_some()) {
            return Err(Rejection::Invalid(reason::variable_is_managed(id.identifier(), name)));
        }
        if controls_foreign_ca(self.state, self.actor, id) {
            return Err(Rejection::Invalid(reason::variable_of_ca(id)));
        }
        KvPath::of(id).map_or(Ok(()), |(path, _)| Place::of(self.state, &path).require_unmanaged())
    }

    /// Returns whether all declared permits follow. The others are those of the groups `readers` and `writers`, which
    /// each place has for itself.
    fn move_permits(&mut self, old: &ResourceId, new: Option<&ResourceId>) -> bool {
        let (state, mut is_complete) = (self.state, true);
        for (key, row) in state.permissions(old) {
            let Some(policy) = row.policy else { continue };
            let target = new.map(|new| {
                let is_same = is_in_branch(new, &policy);
                (new, if is_same { policy.clone() } else { nearest_policy(state, new) })
            });
            let may_load = |policy: &ResourceId| is_allowed(state, self.actor, "update", policy);
            let Some((new, target)) = target.filter(|(_, one)| may_load(&policy) && may_load(one))
            else {
                is_complete = false;
                continue;
            };
            let moved = PermissionKey { resource: new.clone(), ..key.clone() };
            if state.row(&RowKey::Permission(moved.clone())).is_none() {
                self.plan.events.push(Event::PermissionAdded { key: moved, policy: Some(target) });
            }
            self.plan.events.push(Event::PermissionRemoved { key });
            self.plan.declared_by.insert(policy);
        }
        is_complete
    }

    fn check_size(&self) -> Result<(), Rejection> {
        if self.plan.events.len() > EVENTS_MAX {
            return Err(Rejection::Invalid(reason::move_too_large(EVENTS_MAX)));
        }
        Ok(())
    }

    /// Vault's clients could not read a path with more keys.
    fn check_mounted_paths(&self) -> Result<(), Rejection> {
        let mut gained = BTreeMap::<KvPath, usize>::new();
        for (from, to) in &self.plan.pairs {
            let [old, new] = [from, to].map(|id| KvPath::of(id).map(|(path, _)| path));
            if let Some(new) = new.filter(|new| old.as_ref() != Some(new)) {
                *gained.entry(new).or_default() += 1;
            }
        }
        let is_too_large = |(path, gained): (&KvPath, &usize)| {
            Place::of(self.state, path).is_mounted
                && kv::keys(self.state, path).take(KEYS_MAX + 1).count() + gained > KEYS_MAX
        };
        if gained.iter().any(is_too_large) {
            return Err(Rejection::Invalid(reason::too_many_keys(KEYS_MAX)));
        }
        Ok(())
    }

    fn forbidden(&self, privilege: &str, resource: ResourceId) -> Rejection {
        let (role, privilege) = (self.actor.role.clone(), privilege.to_owned());
        Rejection::Forbidden { role, privilege, resource }
    }
}

/// The writes that give each destination the versions of its source in `state`. They do not delete those of the source.
///
/// # Errors
/// [`Rejection::STALE`] unless `values` has exactly the stored versions, sealed with the current key.
pub(crate) fn transfer(
    state: &State,
    pairs: &[Pair],
    values: &MovedValues,
) -> Result<Vec<Effect>, Rejection> {
    let mut effects = Vec::new();
    let generation = state.keyring().map(|keyring| keyring.generation);
    for (from, to) in pairs {
        let versions = state.secret(from).into_iter().flat_map(|secret| secret.versions.iter());
        for (&version, old) in versions {
            let mut record = old.clone();
            // The mark of a value with a wrong date names its variable, so the date must tell that it is exposed.
            let mark = || Mark::of_value(from, version, old.created_at);
            if let Some(last) =
                state.compromise().filter(|one| one.has_exposed(old.created_at, mark))
            {
                record.created_at = old.created_at.min(last.at);
            }
            if !old.is_stored() {
                effects.push(Effect::put(Row::SecretVersion(to.clone(), version, record)));
                continue;
            }
            let moved = values.get(from).and_then(|versions| versions.get(&version));
            let moved = moved.filter(|moved| {
                moved.read == old.fingerprint
                    && moved.value.sealed.generation().is_none_or(|used| Some(used) >= generation)
            });
            let new = &moved.ok_or(Rejection::STALE)?.value;
            let fingerprint = new.fingerprint.marked_like(old.fingerprint);
            let record = SecretVersion { fingerprint, ..record };
            effects.push(Effect::put(Row::SecretVersion(to.clone(), version, record)));
            effects.push(Effect::put(Row::SecretValue(to.clone(), version, new.sealed.clone())));
        }
    }
    effects.extend(transfer_paths(state, pairs));
    Ok(effects)
}

/// The KV paths that take their versions, metadata and settings along, because all of their keys move to a path that has
/// none. Each is given with its new path.
fn whole_paths(state: &State, pairs: &[Pair]) -> BTreeMap<KvPath, KvPath> {
    let mut counts = BTreeMap::<(KvPath, KvPath), usize>::new();
    for (from, to) in pairs {
        if let Some(((old, key), (new, new_key))) = KvPath::of(from).zip(KvPath::of(to))
            && key == new_key
        {
            *counts.entry((old, new)).or_default() += 1;
        }
    }
    counts.retain(|(old, new), count| {
        state.kv_history(old).is_some()
            && kv::variables(state, old).nth(*count).is_none()
            && state.kv_history(new).is_none()
            && kv::variables(state, new).all(|(_, id)| state.secret(id).is_none())
    });
    counts.into_keys().collect()
}

/// The folders of the KV paths whose earlier versions lose a key, because it moves to another path without them.
pub fn divided_paths(state: &State, pairs: &[Pair]) -> BTreeSet<ResourceId> {
    let whole = whole_paths(state, pairs);
    let divided = pairs.iter().filter_map(|(from, to)| {
        let (old, _) = KvPath::of(from)?;
        let stays = KvPath::of(to).is_some_and(|(new, _)| new == old);
        (!stays && state.kv_history(&old).is_some() && !whole.contains_key(&old))
            .then(|| old.folder())
    });
    divided.collect()
}

fn transfer_paths(state: &State, pairs: &[Pair]) -> Vec<Effect> {
    let mut effects = Vec::new();
    for (old, new) in whole_paths(state, pairs) {
        if let Some(history) = state.kv_history(&old) {
            effects.push(Effect::put(Row::KvHistory(new.clone(), history.clone())));
            effects.push(Effect::Delete(RowKey::KvHistory(old.clone())));
        }
        if let Some(lifecycle) = state.kv_lifecycle(&old) {
            effects.push(Effect::put(Row::KvLifecycle(new.clone(), lifecycle.clone())));
            effects.push(Effect::Delete(RowKey::KvLifecycle(old.clone())));
        }
        // Destroying a version must still reach its deleted keys, which keep their old IDs in the trash.
        if let Some(trash) = state.kv_trash(&old) {
            effects.push(Effect::put(Row::KvTrash(new, trash.clone())));
            effects.push(Effect::Delete(RowKey::KvTrash(old)));
        }
    }
    effects
}
