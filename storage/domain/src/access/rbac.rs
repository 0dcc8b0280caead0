//! Role-based access control: memberships, visibility and privileges.
//!
//! A role *holds* itself and every role it is a direct or indirect member of. It *has a privilege*
//! on a resource if a role it holds owns the resource or has that permission on it, and it *sees*
//! the resource if a role it holds owns it or has any permission on it. No role is special, not even `admin`.
//!
//! A variable or [folder](crate::access::folder) also has the permissions of the folders above it. Nothing else is inherited
//! along paths. A folder has no owner, and is also visible to the roles that can read a policy at or above its path.
//!
//! A check costs one lookup in the cached role closure for each permission on the resource. Only if that fails, and the
//! account has folder permits, does it look up each ancestor.
//!
//! An identity provider can put a user into groups for the lifetime of a token. The user then also
//! holds the roles of these groups ([`Subject`]).

use std::collections::{BTreeSet, HashSet};

use crate::model::feature_level::MEMBERS_BY_DECLARING_POLICY;
use crate::model::records::{PermissionKey, Resource};
pub use crate::model::subject::Subject;
use crate::state::held_roles::RoleClosure;
use crate::state::slot_view::SlotView;
use crate::state::{Handle, HandleSet, State};
use crate::types::folder_scope::Scope;
use crate::types::id::{AccountName, ResourceId, ResourceKind, RoleId};

/// All roles that a subject holds.
struct HeldRoles<'s> {
    own: RoleClosure<'s>,
    from_groups: Vec<RoleClosure<'s>>,
}

impl<'s> HeldRoles<'s> {
    /// `None` if the role does not exist.
    fn of(state: &'s State, subject: Subject<'_>) -> Option<Self> {
        let is_there = |role: &Handle| state.slot(*role).is_role();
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

    /// The resources and folders that they own or have a permission on, with duplicates.
    fn reachable<'a>(&'a self, state: &'a State) -> impl Iterator<Item = Handle> {
        self.iter().flat_map(|role| state.slot(role).reach()).flat_map(HandleSet::iter)
    }

    /// Whether [`Self::reachable`] has more items than this.
    fn reach_more_than(&self, state: &State, count_max: usize) -> bool {
        let mut count = 0;
        self.iter().flat_map(|role| state.slot(role).reach()).any(|resources| {
            count += resources.len();
            count > count_max
        })
    }

    /// The roles among them that have a privilege on a folder itself; any privilege if it is `None`.
    fn permitted_on(
        &self,
        folder: SlotView<'_>,
        privilege: Option<&str>,
    ) -> impl Iterator<Item = Handle> {
        let grants = folder.permissions();
        let count: Option<usize> =
            self.from_groups.iter().chain([&self.own]).map(RoleClosure::cheap_len).sum();
        // A folder can be shared with thousands of roles, and a role can hold thousands: go through the fewer.
        let has_fewer_roles = count.is_some_and(|count| count < grants.len());
        let searched =
            has_fewer_roles.then(|| self.iter()).into_iter().flatten().flat_map(move |role| {
                let first = grants.partition_point(|grant| grant.role < role);
                grants[first..].iter().take_while(move |grant| grant.role == role)
            });
        let scanned = &grants[..if has_fewer_roles { 0 } else { grants.len() }];
        let is_wanted = move |name: &str| privilege.is_none_or(|wanted| wanted == name);
        searched
            .filter(move |grant| is_wanted(&grant.privilege))
            .chain(
                scanned
                    .iter()
                    .filter(move |grant| is_wanted(&grant.privilege) && self.contains(grant.role)),
            )
            .map(|grant| grant.role)
    }

    fn have_permit(&self, folder: SlotView<'_>, privilege: Option<&str>) -> bool {
        self.permitted_on(folder, privilege).next().is_some()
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

/// Whether a subject can obtain the credentials of a user or host: it can rotate the API key, or can load the policy in
/// which it would permit itself to.
pub fn controls(state: &State, subject: Subject<'_>, role: &RoleId) -> bool {
    let loads =
        |policy| ["create", "update"].iter().any(|name| is_allowed(state, subject, name, &policy));
    is_allowed(state, subject, "update", role) || home_policy(state, role).is_some_and(loads)
}

/// The policy that has declared a record, or in which an authenticator has created a user.
pub(crate) fn home_policy(state: &State, id: &ResourceId) -> Option<ResourceId> {
    let is_created = || state.bindings(id).any(|(_, binding)| binding.is_creator);
    state
        .resource(id)?
        .policy
        .clone()
        .or_else(|| is_created().then(|| governing_policy(state, id))?)
}

/// Whether a role has a privilege on everything in a folder: on its keys, and on all of its subfolders.
pub fn is_allowed_throughout(
    state: &State,
    subject: Subject<'_>,
    privilege: &str,
    folder: &ResourceId,
) -> bool {
    [Scope::Keys, Scope::Subfolders]
        .into_iter()
        .all(|scope| is_allowed(state, subject, privilege, &folder.folder_at(folder.path(), scope)))
}

/// Whether a role may know that a resource exists.
pub fn is_visible<'a>(
    state: &State,
    subject: impl Into<Subject<'a>>,
    resource: &ResourceId,
) -> bool {
    AccessCheck::new(state, subject.into(), resource).is_some_and(|sight| sight.is_visible())
}

/// The permit on a folder itself by which a subject has a privilege; the one of the first role if there are several.
pub fn folder_permit(
    state: &State,
    subject: Subject<'_>,
    privilege: &str,
    folder: &ResourceId,
) -> Option<PermissionKey> {
    let slot = state.slot(state.find(folder).filter(|_| folder.kind() == ResourceKind::Folder)?);
    let roles = HeldRoles::of(state, subject)?;
    let role = roles.permitted_on(slot, Some(privilege)).map(|role| state.slot(role).id()).min()?;
    let (resource, role) = (folder.clone(), role.clone());
    Some(PermissionKey { resource, role, privilege: privilege.to_owned() })
}

/// Resources that a role sees, of one account or all, of one kind or all, sorted by id. Folders are not listed.
///
/// If few resources are reachable from the role, they are collected and sorted. Otherwise all
/// resources are filtered lazily. The variables of folders are read lazily, except those of `PATH/.`.
pub fn visible_resources<'a, 's>(
    state: &'a State,
    subject: impl Into<Subject<'s>>,
    account: Option<&'a AccountName>,
    kind: Option<ResourceKind>,
) -> Box<dyn Iterator<Item = (&'a ResourceId, &'a Resource)> + 'a> {
    let Some(roles) = HeldRoles::of(state, subject.into()) else {
        return Box::new(std::iter::empty());
    };
    if roles.reach_more_than(state, COLLECT_RESOURCES_MAX) {
        let handles = state.resource_handles(account, kind);
        let visible =
            handles.filter(move |handle| is_visible_to(state, &roles, state.slot(*handle)));
        return Box::new(visible.filter_map(|handle| state.resource_row(handle)));
    }
    let mut found: Vec<(&ResourceId, &Resource)> = Vec::new();
    let mut folders: Vec<&ResourceId> = Vec::new();
    let is_wanted = |one: ResourceKind| kind.is_none_or(|kind| kind == one);
    for handle in roles.reachable(state).collect::<HashSet<_>>() {
        let id = state.slot(handle).id();
        if account.is_some_and(|account| id.account() != account) {
            continue;
        }
        if id.scope() == Scope::Keys {
            // They can lie between the variables of other folders.
            if is_wanted(ResourceKind::Variable) {
                found.extend(state.variables_in(id));
            }
        } else if id.kind() == ResourceKind::Folder {
            folders.extend(is_wanted(ResourceKind::Variable).then_some(id));
        } else if is_wanted(id.kind()) {
            found.extend(state.resource_row(handle));
        }
    }
    found.sort_unstable_by_key(|(id, _)| *id);
    found.dedup_by_key(|(id, _)| *id);
    let inherited = outermost(folders).into_iter().flat_map(|folder| state.variables_in(folder));
    Box::new(merged(found.into_iter(), inherited))
}

/// The folders that are not below another one, in the order of their variables: `a-b/x` comes before `a/x`.
fn outermost(mut folders: Vec<&ResourceId>) -> Vec<&ResourceId> {
    folders.sort_by_cached_key(|id| (id.account().clone(), [id.path(), "/"].concat(), id.scope()));
    folders.dedup_by(|inner, outer| {
        inner.account() == outer.account()
            && (inner.path() == outer.path()
                || inner.paths_above().any(|path| path == outer.path()))
    });
    folders
}

/// Merges two sorted lists, without duplicates.
fn merged<'a>(
    one: impl Iterator<Item = (&'a ResourceId, &'a Resource)>,
    other: impl Iterator<Item = (&'a ResourceId, &'a Resource)>,
) -> impl Iterator<Item = (&'a ResourceId, &'a Resource)> {
    let (mut one, mut other) = (one.peekable(), other.peekable());
    std::iter::from_fn(move || {
        let Some(&(first, _)) = one.peek() else { return other.next() };
        other.next_if(|(id, _)| *id < first).or_else(|| {
            other.next_if(|(id, _)| *id == first);
            one.next()
        })
    })
}

/// The resources that a subject sees, in arbitrary order and with duplicates; `None` if there are more than
/// `count_max`. The work does not grow with the resources beyond that limit. Folders are not listed.
pub fn few_visible_resources<'a>(
    state: &'a State,
    subject: Subject<'_>,
    count_max: usize,
) -> Option<Vec<&'a ResourceId>> {
    let Some(roles) = HeldRoles::of(state, subject) else { return Some(Vec::new()) };
    if roles.reach_more_than(state, count_max) {
        return None;
    }
    let mut found = Vec::new();
    for handle in roles.reachable(state) {
        let id = state.slot(handle).id();
        if id.kind() == ResourceKind::Folder {
            let left = (count_max - found.len()).saturating_add(1);
            found.extend(state.variables_in(id).take(left).map(|(id, _)| id));
        } else {
            found.extend(state.resource_row(handle).map(|(id, _)| id));
        }
        if found.len() > count_max {
            return None;
        }
    }
    Some(found)
}

/// Texts with one of which the path of every folder starts that a subject sees; `None` if the subject owns or has
/// permissions on more than `count_max` resources.
pub fn few_folder_prefixes<'a>(
    state: &'a State,
    subject: Subject<'_>,
    count_max: usize,
) -> Option<Vec<&'a str>> {
    let Some(roles) = HeldRoles::of(state, subject) else { return Some(Vec::new()) };
    if roles.reach_more_than(state, count_max) {
        return None;
    }
    let prefixes = roles.reachable(state).filter_map(|handle| {
        let id = state.slot(handle).id();
        let is_policy = id.kind() == ResourceKind::Policy;
        let prefix = if is_policy && id.identifier() == "root" { "" } else { id.path() };
        (is_policy || id.kind() == ResourceKind::Folder).then_some(prefix)
    });
    Some(prefixes.collect())
}

/// Resources and folders that a subject's roles own or have a permission on, with duplicates. Each role contributes at
/// most `count_max` of either sort.
pub fn sample_of_reach<'a>(
    state: &'a State,
    subject: Subject<'_>,
    count_max: usize,
) -> impl Iterator<Item = &'a ResourceId> + use<'a> {
    let roles: Vec<Handle> =
        HeldRoles::of(state, subject).map_or_default(|roles| roles.iter().collect());
    let handles = roles
        .into_iter()
        .flat_map(move |role| state.slot(role).reach())
        .flat_map(move |all| all.iter().take(count_max));
    handles.map(move |handle| state.slot(handle).id())
}

/// Whether any resource or folder is visible to a subject.
pub fn sees_anything(state: &State, subject: Subject<'_>) -> bool {
    HeldRoles::of(state, subject).is_some_and(|roles| roles.reach_more_than(state, 0))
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
                roles.contains(state.slot(held).id())
                    || state.find(wanted).is_some_and(|wanted| closure.contains(wanted))
            })
        })
}

/// Every role that a role holds, itself included, sorted.
pub fn held_roles(state: &State, role: &RoleId) -> Vec<RoleId> {
    let Some(handle) = state.find(role) else { return vec![role.clone()] };
    let mut roles: Vec<RoleId> =
        state.closure_of(handle).iter().map(|held| state.slot(held).id().clone()).collect();
    roles.sort_unstable();
    roles
}

/// Every role that has a privilege on a resource, sorted: its owner, roles with that permission on it or on a folder
/// above it, and all their direct and indirect members.
pub fn permitted_roles(state: &State, privilege: &str, resource: &ResourceId) -> Vec<RoleId> {
    let slot = state.find(resource).map(|handle| state.slot(handle));
    if !exists(resource, slot) {
        return Vec::new();
    }
    let slots = slot.into_iter().chain(state.folders_above(resource));
    let grants = slots.flat_map(SlotView::permissions);
    let granted = grants.filter(|grant| *grant.privilege == *privilege).map(|grant| grant.role);
    with_members(state, slot.and_then(SlotView::owner).into_iter().chain(granted).collect())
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
    let present = seen.into_iter().map(|role| state.slot(role)).filter(|slot| slot.is_role());
    present.map(SlotView::id)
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

/// Whether a subject can add (`create`) or remove (`update`) the members of a role through the API. It needs the
/// privilege on the governing policy or, as in Conjur, on the declaring one, where a load could make the same change.
pub fn may_change_members(
    state: &State,
    subject: Subject<'_>,
    privilege: &str,
    role: &RoleId,
) -> bool {
    let declaring = state.resource(role).and_then(|resource| resource.policy.as_ref());
    let declaring = declaring.filter(|_| state.feature_level() >= MEMBERS_BY_DECLARING_POLICY);
    let governing = governing_policy(state, role);
    governing.iter().chain(declaring).any(|policy| is_allowed(state, subject, privilege, policy))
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
    state: &'a State,
    roles: HeldRoles<'a>,
    resource: &'a ResourceId,
    /// `None` for a folder without permits of its own.
    slot: Option<SlotView<'a>>,
}

impl<'a> AccessCheck<'a> {
    fn new(state: &'a State, subject: Subject<'_>, resource: &'a ResourceId) -> Option<Self> {
        // Look up both handles before reading either slot, so that the cache misses overlap.
        let (handle, role) = (state.find(resource), state.find(subject.role));
        let (slot, _role) = (handle.map(|handle| state.slot(handle)), role?);
        if !exists(resource, slot) {
            return None;
        }
        Some(Self { state, roles: HeldRoles::of(state, subject)?, resource, slot })
    }

    fn allows(&self, privilege: &str) -> bool {
        let (roles, privilege) = (&self.roles, Some(privilege));
        self.slot.is_some_and(|slot| has_directly(roles, slot, privilege))
            || inherits(self.state, roles, self.resource, privilege)
    }

    fn is_visible(&self) -> bool {
        let (state, roles) = (self.state, &self.roles);
        self.slot.is_some_and(|slot| has_directly(roles, slot, None))
            || inherits(state, roles, self.resource, None)
            || (self.resource.kind() == ResourceKind::Folder && self.reads_enclosing_policy())
    }

    fn reads_enclosing_policy(&self) -> bool {
        let root = std::iter::once(root_policy(self.resource.account()));
        let policies = root.chain(self.resource.policies_from_here());
        let mut handles = policies.filter_map(|policy| self.state.find(&policy));
        handles.any(|policy| has_directly(&self.roles, self.state.slot(policy), Some("read")))
    }
}

/// Every folder exists.
fn exists(resource: &ResourceId, slot: Option<SlotView<'_>>) -> bool {
    slot.is_some_and(|slot| slot.owner().is_some()) || resource.kind() == ResourceKind::Folder
}

/// Whether the roles own a resource or have a permission on it: any permission if `privilege` is `None`.
fn has_directly(roles: &HeldRoles<'_>, resource: SlotView<'_>, privilege: Option<&str>) -> bool {
    if resource.id().kind() == ResourceKind::Folder {
        return roles.have_permit(resource, privilege);
    }
    resource.owner().is_some_and(|owner| roles.contains(owner))
        || resource.permissions().iter().any(|grant| {
            privilege.is_none_or(|name| *grant.privilege == *name) && roles.contains(grant.role)
        })
}

fn inherits(
    state: &State,
    roles: &HeldRoles<'_>,
    id: &ResourceId,
    privilege: Option<&str>,
) -> bool {
    state.folders_above(id).any(|folder| roles.have_permit(folder, privilege))
}

fn is_visible_to(state: &State, roles: &HeldRoles<'_>, resource: SlotView<'_>) -> bool {
    has_directly(roles, resource, None) || inherits(state, roles, resource.id(), None)
}
