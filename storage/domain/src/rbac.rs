//! Role-based access control: memberships, visibility and privileges.
//!
//! A role *holds* itself and every role it is a direct or indirect member of. It *has a privilege*
//! on a resource if a role it holds owns the resource or has that permission on it, and it *sees*
//! the resource if a role it holds owns it or has any permission on it. Permissions are not
//! inherited along paths of names, and no role is special, not even `admin`.
//!
//! A check costs one lookup in the cached role closure for each permission on the resource.
//!
//! An identity provider can put a user into groups for the lifetime of a token. The user then also
//! holds the roles of these groups ([`Subject`]).

use std::collections::{BTreeSet, HashSet};

use crate::id::{AccountName, ResourceId, ResourceKind, RoleId};
use crate::records::Resource;
use crate::state::{Handle, RoleClosure, Slot, State};

/// A role whose permissions are checked, with its groups according to an identity provider.
#[derive(Debug, Clone, Copy)]
pub struct Subject<'a> {
    /// The role.
    pub role: &'a RoleId,
    /// Groups from the identity provider. Groups that do not exist are ignored.
    pub groups: &'a [RoleId],
}

impl<'a> From<&'a RoleId> for Subject<'a> {
    fn from(role: &'a RoleId) -> Self {
        Self { role, groups: &[] }
    }
}

/// All roles that a subject holds.
struct HeldRoles {
    own: RoleClosure,
    from_groups: Vec<RoleClosure>,
}

impl HeldRoles {
    /// `None` if the role does not exist.
    fn of(state: &State, subject: Subject<'_>) -> Option<Self> {
        let is_there = |role: &Handle| state.slot(*role).role.is_some();
        let own = state.find(subject.role).filter(is_there)?;
        let groups = subject.groups.iter().filter_map(|group| state.find(group)).filter(is_there);
        let by_groups = groups.map(|group| state.closure_of(group)).collect();
        Some(Self { own: state.closure_of(own), from_groups: by_groups })
    }

    fn contains(&self, role: Handle) -> bool {
        self.own.contains(role) || self.from_groups.iter().any(|closure| closure.contains(role))
    }

    fn iter(&self) -> impl Iterator<Item = Handle> {
        self.own.iter().chain(self.from_groups.iter().flat_map(RoleClosure::iter))
    }
}

/// Why access is denied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Denial {
    /// The resource does not exist, or is invisible to the role.
    NotFound,
    /// The role sees the resource and lacks the privilege.
    Forbidden,
}

/// Proof that [`authorize`] allowed a role a privilege on a resource. Only this module can create
/// it, and it is not `Clone`: functions that access a resource consume one.
#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub struct Permit {
    role: RoleId,
    privilege: String,
    resource: ResourceId,
}

impl Permit {
    /// The role.
    pub fn role(&self) -> &RoleId {
        &self.role
    }

    /// The privilege.
    pub fn privilege(&self) -> &str {
        &self.privilege
    }

    /// The resource.
    pub fn resource(&self) -> &ResourceId {
        &self.resource
    }
}

/// Checks whether a role has a privilege on a resource.
///
/// # Errors
/// [`Denial::NotFound`] if the resource does not exist or is invisible to the role, which must look
/// the same to clients; [`Denial::Forbidden`] if the role sees the resource but lacks the privilege.
pub fn authorize<'a>(
    state: &State,
    subject: impl Into<Subject<'a>>,
    privilege: &str,
    resource: &ResourceId,
) -> Result<Permit, Denial> {
    let subject = subject.into();
    let sight = AccessCheck::new(state, subject, resource).ok_or(Denial::NotFound)?;
    if sight.allows(privilege) {
        Ok(Permit {
            role: subject.role.clone(),
            privilege: privilege.to_owned(),
            resource: resource.clone(),
        })
    } else if sight.is_visible() {
        Err(Denial::Forbidden)
    } else {
        Err(Denial::NotFound)
    }
}

/// Whether a role has a privilege on a resource.
pub fn is_allowed<'a>(
    state: &State,
    subject: impl Into<Subject<'a>>,
    privilege: &str,
    resource: &ResourceId,
) -> bool {
    AccessCheck::new(state, subject.into(), resource).is_some_and(|sight| sight.allows(privilege))
}

/// Whether a role may know that a resource exists.
pub fn is_visible<'a>(
    state: &State,
    subject: impl Into<Subject<'a>>,
    resource: &ResourceId,
) -> bool {
    AccessCheck::new(state, subject.into(), resource).is_some_and(|sight| sight.is_visible())
}

/// Resources that a role sees, of one account or all, of one kind or all, sorted by id.
///
/// If few resources are reachable from the role, they are collected and sorted. Otherwise all
/// resources are filtered lazily.
pub fn visible_resources<'a, 's>(
    state: &'a State,
    subject: impl Into<Subject<'s>>,
    account: Option<&'a AccountName>,
    kind: Option<ResourceKind>,
) -> Box<dyn Iterator<Item = (&'a ResourceId, &'a Resource)> + 'a> {
    let Some(roles) = HeldRoles::of(state, subject.into()) else {
        return Box::new(std::iter::empty());
    };
    let sides = || roles.iter().filter_map(|role| state.slot(role).role_data.as_deref());
    let reachable: usize =
        sides().map(|side| side.owned_resources.len() + side.permitted_resources.len()).sum();
    if reachable > COLLECT_RESOURCES_MAX {
        let handles = state.resource_handles(account, kind);
        let visible = handles.filter(move |handle| is_visible_to(&roles, state.slot(*handle)));
        return Box::new(visible.filter_map(|handle| state.resource_row(handle)));
    }
    let handles: HashSet<Handle> = sides()
        .flat_map(|side| side.owned_resources.iter().chain(side.permitted_resources.iter()))
        .collect();
    let mut found: Vec<(&ResourceId, &Resource)> = handles
        .into_iter()
        .filter_map(|handle| state.resource_row(handle))
        .filter(|(id, _)| account.is_none_or(|account| id.account() == account))
        .filter(|(id, _)| kind.is_none_or(|kind| id.kind() == kind))
        .collect();
    found.sort_unstable_by_key(|(id, _)| *id);
    Box::new(found.into_iter())
}

/// The resources that a subject sees, in arbitrary order and with duplicates; `None` if there are more than
/// `count_max`. The work does not grow with the resources beyond that limit.
pub fn few_visible_resources<'a>(
    state: &'a State,
    subject: Subject<'_>,
    count_max: usize,
) -> Option<Vec<&'a ResourceId>> {
    let Some(roles) = HeldRoles::of(state, subject) else { return Some(Vec::new()) };
    let mut found = Vec::new();
    for side in roles.iter().filter_map(|role| state.slot(role).role_data.as_deref()) {
        if found.len() + side.owned_resources.len() + side.permitted_resources.len() > count_max {
            return None;
        }
        let handles = side.owned_resources.iter().chain(side.permitted_resources.iter());
        found.extend(handles.filter_map(|handle| Some(state.resource_row(handle)?.0)));
    }
    Some(found)
}

/// Whether any resource is visible to a subject.
pub fn sees_anything(state: &State, subject: Subject<'_>) -> bool {
    HeldRoles::of(state, subject).is_some_and(|roles| {
        let mut sides = roles.iter().filter_map(|role| state.slot(role).role_data.as_deref());
        sides.any(|side| side.owned_resources.len() + side.permitted_resources.len() > 0)
    })
}

/// Most resources that are collected and sorted instead of filtering all resources.
const COLLECT_RESOURCES_MAX: usize = 1 << 15;

/// Whether a subject is `role` or holds it through any chain of memberships.
pub fn holds<'a>(state: &State, subject: impl Into<Subject<'a>>, role: &RoleId) -> bool {
    let subject = subject.into();
    if subject.role == role {
        return true;
    }
    let handles =
        [subject.role].into_iter().chain(subject.groups).filter_map(|one| state.find(one));
    let Some(role) = state.find(role) else { return false };
    handles.into_iter().any(|one| state.closure_of(one).contains(role))
}

/// Whether a subject [`holds`] one of the roles. The work grows with the smaller of the two sets.
pub fn holds_any(state: &State, subject: Subject<'_>, roles: &BTreeSet<RoleId>) -> bool {
    let own = || subject.groups.iter().chain([subject.role]);
    own().any(|role| roles.contains(role))
        || own().filter_map(|role| state.find(role)).any(|role| {
            let closure = state.closure_of(role);
            // Once either side is exhausted, all of its roles have been looked up in the other.
            closure.iter().zip(roles).any(|(held, wanted)| {
                roles.contains(&state.slot(held).id)
                    || state.find(wanted).is_some_and(|wanted| closure.contains(wanted))
            })
        })
}

/// Every role that a role holds, itself included, sorted.
pub fn held_roles(state: &State, role: &RoleId) -> Vec<RoleId> {
    let Some(handle) = state.find(role) else { return vec![role.clone()] };
    let mut roles: Vec<RoleId> =
        state.closure_of(handle).iter().map(|held| state.slot(held).id.clone()).collect();
    roles.sort_unstable();
    roles
}

/// Every role that has a privilege on a resource, sorted: its owner, roles with that permission,
/// and all their direct and indirect members.
pub fn permitted_roles(state: &State, privilege: &str, resource: &ResourceId) -> Vec<RoleId> {
    let Some(slot) = existing_slot(state, resource) else { return Vec::new() };
    let granted = slot.permissions.iter().filter(|grant| *grant.privilege == *privilege);
    with_members(state, slot.owner.into_iter().chain(granted.map(|grant| grant.role)).collect())
}

fn with_members(state: &State, roles: Vec<Handle>) -> Vec<RoleId> {
    let mut roles: Vec<RoleId> = members_of(state, roles).cloned().collect();
    roles.sort_unstable();
    roles
}

/// The roles with their direct and indirect members, in arbitrary order.
pub(crate) fn members_of(state: &State, mut pending: Vec<Handle>) -> impl Iterator<Item = &RoleId> {
    let mut seen: HashSet<Handle> = pending.iter().copied().collect();
    while let Some(next) = pending.pop() {
        pending.extend(state.slot(next).members().filter(|member| seen.insert(*member)));
    }
    let present = seen.into_iter().map(|role| state.slot(role)).filter(|slot| slot.role.is_some());
    present.map(|slot| &slot.id)
}

/// The policy on which a client needs privileges to change a role's members through the API: its
/// owner if that is a policy, else the policy that declared it, else the account's root policy.
pub fn governing_policy(state: &State, role: &RoleId) -> Option<ResourceId> {
    let resource = state.resource(role)?;
    if resource.owner.kind() == ResourceKind::Policy {
        return Some(resource.owner.clone());
    }
    resource.policy.clone().or_else(|| Some(root_policy(role.account())))
}

/// The owner that a record has if its declaration names none.
pub fn default_owner(id: &ResourceId, record: &Resource) -> RoleId {
    let policy = record.policy.clone().filter(|policy| policy.identifier() != "root");
    policy.unwrap_or_else(|| admin_role(id.account()))
}

/// Whether a role that governs another one may also change its `restricted_to`. Only `admin` can change its own.
pub fn may_restrict(actor: &RoleId, role: &RoleId) -> bool {
    actor == role || *role != admin_role(role.account())
}

/// The id of an account's root policy.
pub fn root_policy(account: &AccountName) -> ResourceId {
    ResourceId::well_known(account.clone(), ResourceKind::Policy, "root")
}

/// The id of an account's `admin` user, who owns the root policy.
pub fn admin_role(account: &AccountName) -> RoleId {
    RoleId::well_known(account.clone(), ResourceKind::User, "admin")
}

/// The resource that controls access to accounts: `read` lists them, `execute` creates and `update`
/// deletes one. It is created with the account `!`, whose `admin` owns it.
pub fn accounts_resource() -> ResourceId {
    ResourceId::well_known(AccountName::internal(), ResourceKind::Webservice, "accounts")
}

/// The webservice that issues seeds for followers. A client needs `execute` on it.
pub fn seed_service_resource(account: &AccountName) -> ResourceId {
    ResourceId::well_known(account.clone(), ResourceKind::Webservice, "conjur/seed-generation")
}

/// The webservice on which a client needs `read` for the account's audit records.
pub fn audit_resource(account: &AccountName) -> ResourceId {
    ResourceId::well_known(account.clone(), ResourceKind::Webservice, "conjur/audit")
}

/// The webservice on which a client needs `read` for the cluster's members and certificates.
pub fn cluster_resource(account: &AccountName) -> ResourceId {
    ResourceId::well_known(account.clone(), ResourceKind::Webservice, "conjur/cluster")
}

/// A check of one subject's access to one resource, both of which exist.
struct AccessCheck<'a> {
    roles: HeldRoles,
    slot: &'a Slot,
}

impl<'a> AccessCheck<'a> {
    fn new(state: &'a State, subject: Subject<'_>, resource: &ResourceId) -> Option<Self> {
        // Look up both handles before reading either slot, so that the cache misses overlap.
        let (resource, role) = (state.find(resource), state.find(subject.role));
        let (slot, _role) = (state.slot(resource?), role?);
        slot.resource.as_ref()?;
        Some(Self { roles: HeldRoles::of(state, subject)?, slot })
    }

    fn allows(&self, privilege: &str) -> bool {
        let mut grants = self.slot.permissions.iter();
        is_owned_by(&self.roles, self.slot)
            || grants.any(|one| *one.privilege == *privilege && self.roles.contains(one.role))
    }

    fn is_visible(&self) -> bool {
        is_visible_to(&self.roles, self.slot)
    }
}

fn is_owned_by(roles: &HeldRoles, resource: &Slot) -> bool {
    resource.owner.is_some_and(|owner| roles.contains(owner))
}

fn is_visible_to(roles: &HeldRoles, resource: &Slot) -> bool {
    is_owned_by(roles, resource)
        || resource.permissions.iter().any(|grant| roles.contains(grant.role))
}

fn existing_slot<'a>(state: &'a State, resource: &ResourceId) -> Option<&'a Slot> {
    state.find(resource).map(|handle| state.slot(handle)).filter(|slot| slot.resource.is_some())
}
