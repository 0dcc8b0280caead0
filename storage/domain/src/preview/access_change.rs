//! Predicts the state after the events of a plan, and which roles gain or lose access by them.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use crate::access::folder::{ancestors, covers};
use crate::access::rbac::{self, Subject};
use crate::model::effect::{Effect, RowKey};
use crate::model::event::Event;
use crate::rules::evolve;
use crate::rules::secret_move::Pair;
use crate::state::slot_view::SlotView;
use crate::state::{Handle, HandleSet, State};
use crate::types::budget::{Budget, Exhausted};
use crate::types::id::{ResourceId, ResourceKind, RoleId};
use crate::types::time::{LogIndex, Timestamp};

/// Stands for all privileges, which an owner has.
pub const ALL_PRIVILEGES: &str = "*";
/// Most resources that are compared.
const RESOURCES_MAX: usize = 100_000;
/// Most memberships that a comparison follows or looks up.
const STEPS_MAX: usize = 2_000_000;
/// Most changes that are listed.
const CHANGES_MAX: usize = 1000;

/// A role whose privileges on a resource change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccessChange {
    /// The role.
    pub role: RoleId,
    /// The resource.
    pub resource: ResourceId,
    /// Its privileges now.
    pub before: BTreeSet<String>,
    /// Its privileges after the events.
    pub after: BTreeSet<String>,
}

/// The result of a comparison.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AccessChanges {
    /// By resource and role. Without policies as roles, since nobody acts as one, and without the owners
    /// of what is created or deleted. What a role gains or loses through a folder is listed for that folder only.
    pub changes: Vec<AccessChange>,
    /// Resources with changes that the viewer sees neither before nor afterwards.
    pub hidden_resources: usize,
    /// Roles whose access to a visible resource changes, but which the viewer may not see.
    pub hidden_roles: usize,
    /// Whether a limit was reached, so that there may be more changes.
    pub is_truncated: bool,
}

/// A state before and after some events, which are applied to a clone only.
#[derive(Debug)]
pub struct Preview<'a> {
    /// The state without the events.
    pub before: &'a State,
    /// The state with the events.
    pub after: State,
    /// Resources that are added or deleted, or whose owner or permissions change, and folders whose permits change.
    pub changed_resources: BTreeSet<ResourceId>,
    /// Roles that gain or lose a member.
    granted_roles: HashSet<RoleId>,
    /// Restored variables whose readers are all listed.
    refilled: BTreeSet<ResourceId>,
}

impl<'a> Preview<'a> {
    /// Applies the events to a clone of the state.
    ///
    /// # Errors
    /// [`Exhausted`].
    pub fn of(before: &'a State, events: &[Event], budget: Budget<'_>) -> Result<Self, Exhausted> {
        let mut preview = Self::of_effects(before, &[], budget)?;
        for event in events {
            let writes = |state: &State| evolve(state, LogIndex(u64::MAX), Timestamp(0), event);
            // A plan must not depend on the contents of what it deletes.
            let is_deletion =
                matches!(event, Event::ResourceRemoved { .. } | Event::RoleRemoved { .. });
            let effects = if is_deletion {
                writes(&preview.after.unrecorded())
            } else {
                writes(&preview.after)
            };
            preview.apply(&effects, budget)?;
        }
        Ok(preview)
    }

    /// Applies the effects to a clone of the state.
    ///
    /// # Errors
    /// [`Exhausted`].
    pub fn of_effects(
        before: &'a State,
        effects: &[Effect],
        budget: Budget<'_>,
    ) -> Result<Self, Exhausted> {
        let (changed_resources, granted_roles) = (BTreeSet::new(), HashSet::new());
        let mut preview = Self {
            before,
            after: before.clone(),
            changed_resources,
            granted_roles,
            refilled: BTreeSet::new(),
        };
        preview.apply(effects, budget)?;
        Ok(preview)
    }

    /// Adds the variables whose values an undo restores. If one of them or its branch was declared again, roles can gain
    /// access to the values without any change of a permission.
    #[must_use]
    pub fn restoring<'v>(mut self, variables: impl Iterator<Item = &'v ResourceId>) -> Self {
        let is_redeclared =
            |id: &&ResourceId| self.before.resource(id).is_some() || self.has_newer_owner(id);
        self.refilled = variables.filter(is_redeclared).cloned().collect();
        self
    }

    fn has_newer_owner(&self, id: &ResourceId) -> bool {
        let Some(variable) = self.after.resource(id) else { return false };
        let mut seen = HashSet::new();
        std::iter::successors(Some(variable), |record| self.after.resource(&record.owner))
            .take_while(|record| seen.insert(record.owner.clone()))
            .any(|record| record.created_at > variable.created_at)
    }

    fn apply(&mut self, effects: &[Effect], budget: Budget<'_>) -> Result<(), Exhausted> {
        for effect in effects {
            budget.check()?;
            self.after.apply(effect);
            let key = effect.key();
            if let RowKey::Membership(key) = key {
                self.granted_roles.insert(key.role);
            } else if let RowKey::TemporaryMembership(key) = key {
                self.granted_roles.insert(key.group);
            } else if let RowKey::Permission(key) = key {
                self.changed_resources.insert(key.resource);
            } else if let RowKey::Resource(id) = key {
                self.changed_resources.insert(id);
            }
        }
        Ok(())
    }

    /// Compares access before and after the events, as far as the viewer may know it.
    ///
    /// # Errors
    /// [`Exhausted`].
    pub fn access_changes(
        &self,
        viewer: Subject<'_>,
        budget: Budget<'_>,
    ) -> Result<AccessChanges, Exhausted> {
        let states = [self.before, &self.after];
        let sees = |id: &ResourceId| states.iter().any(|state| rbac::is_visible(state, viewer, id));
        let resources = self.affected_resources();
        let mut result = AccessChanges {
            is_truncated: resources.len() > RESOURCES_MAX,
            ..AccessChanges::default()
        };
        let mut hidden_roles = HashSet::new();
        let mut holders = Holders { states, by_role: HashMap::new(), steps: 0 };
        for resource in resources.into_iter().take(RESOURCES_MAX) {
            budget.check()?;
            let mut changes = holders.changes_on(resource);
            if self.refilled.contains(resource) {
                for change in &mut changes {
                    change.before.retain(|privilege| {
                        privilege != "execute" || !change.after.contains(privilege)
                    });
                }
                changes.extend(holders.readers_of(resource, viewer.role));
                changes.sort_by(|one, other| one.role.cmp(&other.role));
                changes.dedup_by(|one, other| one.role == other.role);
            }
            if sees(resource) {
                for change in changes {
                    if sees(&change.role) || rbac::holds(self.before, viewer, &change.role) {
                        result.changes.push(change);
                    } else {
                        hidden_roles.insert(change.role);
                    }
                }
            } else if !changes.is_empty() {
                result.hidden_resources += 1;
            }
            if result.changes.len() > CHANGES_MAX || holders.steps > STEPS_MAX {
                result.changes.truncate(CHANGES_MAX);
                result.is_truncated = true;
                break;
            }
        }
        result.hidden_roles = hidden_roles.len();
        Ok(result)
    }

    /// Compares the access to secrets under their old IDs with that under their new ones. A change that applies to all of
    /// several secrets is listed once, for their new folder.
    ///
    /// # Errors
    /// [`Exhausted`].
    pub fn moved_access(
        &self,
        pairs: &[Pair],
        viewer: Subject<'_>,
        budget: Budget<'_>,
    ) -> Result<AccessChanges, Exhausted> {
        let states = [self.before, &self.after];
        let mut groups = BTreeMap::<[Grants<'_>; 2], Vec<&ResourceId>>::new();
        for (from, to) in pairs {
            budget.check()?;
            let grants = [(states[0], from), (states[1], to)].map(|(state, id)| {
                let own = state.find(id).map(|handle| state.slot(handle));
                grants_on(state, own.into_iter().chain(state.folders_above(id)))
            });
            groups.entry(grants).or_default().push(to);
        }
        let mut holders = Holders { states, by_role: HashMap::new(), steps: 0 };
        let mut found = BTreeMap::<_, Vec<&[&ResourceId]>>::new();
        for (grants, variables) in &groups {
            budget.check()?;
            for difference in holders.differences(grants) {
                found.entry(difference).or_default().push(variables);
            }
        }
        let folder = pairs.get(1).and_then(|(_, one)| {
            ancestors(one).find(|folder| pairs.iter().all(|(_, to)| covers(folder, to)))
        });
        let mut result =
            AccessChanges { is_truncated: holders.steps > STEPS_MAX, ..AccessChanges::default() };
        let mut hidden_roles = HashSet::new();
        for ((role, [before, after]), variables) in found {
            if !states.iter().any(|state| rbac::is_visible(state, viewer, role))
                && !rbac::holds(self.before, viewer, role)
            {
                hidden_roles.insert(role);
                continue;
            }
            let resources = match &folder {
                Some(folder) if variables.len() == groups.len() => vec![folder],
                _ => variables.concat(),
            };
            let room = CHANGES_MAX - result.changes.len();
            result.is_truncated |= resources.len() > room;
            result.changes.extend(resources.into_iter().take(room).map(|resource| AccessChange {
                role: role.clone(),
                resource: resource.clone(),
                before: before.clone(),
                after: after.clone(),
            }));
        }
        result.changes.sort_by(|one, other| one.resource.cmp(&other.resource));
        result.hidden_roles = hidden_roles.len();
        Ok(result)
    }

    /// The changed resources, and those that a role with changed members can reach.
    fn affected_resources(&self) -> BTreeSet<&ResourceId> {
        let state = self.before;
        let mut resources: BTreeSet<&ResourceId> =
            self.changed_resources.union(&self.refilled).collect();
        let mut pending: Vec<_> =
            self.granted_roles.iter().filter_map(|role| state.find(role)).collect();
        let mut seen: HashSet<_> = pending.iter().copied().collect();
        let mut reached = HashSet::<Handle>::new();
        while let Some(role) = pending.pop() {
            let slot = state.slot(role);
            pending.extend(slot.memberships().filter(|held| seen.insert(*held)));
            reached.extend(slot.reach().flat_map(HandleSet::iter));
        }
        resources.extend(reached.into_iter().map(|handle| state.slot(handle).id()));
        resources
    }
}

/// The roles that hold one role, directly or not.
struct Members<'a> {
    /// Before and after the events.
    sides: [HashSet<&'a RoleId>; 2],
    /// Those that are on one side only.
    moved: Vec<&'a RoleId>,
}

/// Finds the members of each role once, since many resources grant to the same roles.
struct Holders<'a> {
    states: [&'a State; 2],
    by_role: HashMap<&'a RoleId, Members<'a>>,
    steps: usize,
}

impl<'a> Holders<'a> {
    /// The changes on one resource, by role. Incomplete once the steps exceed [`STEPS_MAX`].
    fn changes_on(&mut self, resource: &ResourceId) -> Vec<AccessChange> {
        let is_folder = resource.kind() == ResourceKind::Folder;
        let exists = self.states.map(|state| is_folder || state.resource(resource).is_some());
        let stays = exists[0] && exists[1];
        let direct = self.states.map(|state| {
            grants_on(state, state.find(resource).map(|handle| state.slot(handle)).into_iter())
        });
        // A permit on the keys of a folder must not hide a new one on the whole folder.
        let inherited = self.states.map(|state| {
            grants_on(
                state,
                state.folders_above(resource).filter(|slot| covers(slot.id(), resource)),
            )
        });
        self.steps += inherited[0].len() + inherited[1].len();
        for (role, _) in direct.iter().chain(&inherited).flatten() {
            if self.steps > STEPS_MAX {
                return Vec::new();
            }
            self.find_members(role);
        }
        // Only a member that has moved, or a member of a role whose grant has changed, can differ.
        let mut candidates = BTreeSet::<&RoleId>::new();
        let own = (direct[0].union(&direct[1]))
            .map(|grant| (grant.0, direct.iter().all(|side| side.contains(grant))));
        let of_folders = inherited[0].iter().filter(|_| !stays).map(|grant| (grant.0, false));
        for (role, is_unchanged) in own.chain(of_folders) {
            let members = &self.by_role[role];
            if self.steps > STEPS_MAX {
                break;
            } else if is_unchanged {
                self.steps += 1 + members.moved.len();
                candidates.extend(&members.moved);
            } else {
                self.steps += members.sides[0].len() + members.sides[1].len();
                candidates.extend(members.sides.iter().flatten());
            }
        }
        let mut changes = Vec::new();
        for role in candidates.into_iter().filter(|role| role.kind() != ResourceKind::Policy) {
            self.steps += direct.iter().chain(&inherited).map(BTreeSet::len).sum::<usize>();
            if self.steps > STEPS_MAX {
                break;
            }
            let [own, above] = [&direct, &inherited]
                .map(|grants| [0, 1].map(|side| self.privileges(role, &grants[side], side)));
            // A variable that is added to a shared folder, or deleted from it, is not explained by the folder's entry.
            let is_listed = own[0] != own[1] || (!stays && !above[0].is_disjoint(&above[1]));
            let [before, after] = [0, 1].map(|side| {
                let has_all = own[side].contains(ALL_PRIVILEGES);
                let above = above[side].iter().filter(|_| exists[side] && !has_all);
                own[side].iter().chain(above).cloned().collect::<BTreeSet<String>>()
            });
            let is_owner = before.union(&after).any(|name| name == ALL_PRIVILEGES);
            if is_listed && before != after && (stays || !is_owner) {
                let (role, resource) = (role.clone(), resource.clone());
                changes.push(AccessChange { role, resource, before, after });
            }
        }
        changes
    }

    /// The roles to which two sets of grants give different privileges, with both. No membership may change between
    /// the states. Incomplete once the steps exceed [`STEPS_MAX`].
    fn differences(
        &mut self,
        grants: &[Grants<'a>; 2],
    ) -> Vec<(&'a RoleId, [BTreeSet<String>; 2])> {
        let mut candidates = BTreeSet::<&RoleId>::new();
        for grant in grants.iter().flatten() {
            if self.steps > STEPS_MAX {
                return Vec::new();
            }
            self.find_members(grant.0);
            if !grants.iter().all(|side| side.contains(grant)) {
                let members = &self.by_role[grant.0].sides[1];
                self.steps += members.len() * (grants[0].len() + grants[1].len());
                candidates.extend(members);
            }
        }
        let candidates = candidates
            .into_iter()
            .filter(|role| role.kind() != ResourceKind::Policy && self.steps <= STEPS_MAX);
        let sides = |role| (role, [0, 1].map(|side| self.privileges(role, &grants[side], side)));
        candidates.map(sides).filter(|(_, [before, after])| before != after).collect()
    }

    /// A gain of `execute` for each role that has it afterward, except for the viewer and `admin`.
    fn readers_of(
        &mut self,
        variable: &ResourceId,
        viewer: &RoleId,
    ) -> impl Iterator<Item = AccessChange> {
        let (readers, admin) = (
            rbac::permitted_roles(self.states[1], "execute", variable),
            rbac::admin_role(variable.account()),
        );
        self.steps += readers.len();
        let is_listed = move |role: &RoleId| {
            role.kind() != ResourceKind::Policy && role != viewer && *role != admin
        };
        readers.into_iter().filter(is_listed).map(|role| AccessChange {
            role,
            resource: variable.clone(),
            before: BTreeSet::new(),
            after: ["execute".to_owned()].into(),
        })
    }

    fn find_members(&mut self, role: &'a RoleId) {
        if !self.by_role.contains_key(role) {
            let sides = self.states.map(|state| with_members(state, role));
            let moved = sides[0].symmetric_difference(&sides[1]).copied().collect();
            self.steps += sides[0].len() + sides[1].len();
            self.by_role.insert(role, Members { sides, moved });
        }
    }

    fn privileges(&self, role: &RoleId, grants: &Grants<'a>, side: usize) -> BTreeSet<String> {
        let held = grants.iter().filter(|(to, _)| self.by_role[to].sides[side].contains(role));
        let names: Option<BTreeSet<String>> =
            held.map(|(_, privilege)| privilege.map(str::to_owned)).collect();
        names.unwrap_or_else(|| BTreeSet::from([ALL_PRIVILEGES.to_owned()]))
    }
}

/// Roles with a privilege each; `None` for the owner.
type Grants<'a> = BTreeSet<(&'a RoleId, Option<&'a str>)>;

fn grants_on<'a>(state: &'a State, slots: impl Iterator<Item = SlotView<'a>>) -> Grants<'a> {
    let all = slots.flat_map(|slot| {
        let permits = slot.permissions().iter().map(|grant| (grant.role, Some(&*grant.privilege)));
        permits.chain(slot.owner().map(|owner| (owner, None)))
    });
    all.map(|(role, privilege)| (state.slot(role).id(), privilege)).collect()
}

fn with_members<'a>(state: &'a State, role: &RoleId) -> HashSet<&'a RoleId> {
    rbac::members_of(state, state.find(role).into_iter().collect()).collect()
}
