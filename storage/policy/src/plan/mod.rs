//! Compares the desired rows with the state and plans the changes of a policy load.
//!
//! A load changes and removes only rows that its own policy declared, not those of other policies
//! or of the API. It can annotate a variable that a write has added, but never becomes its declaring policy, so
//! removing the declaration again deletes no value.
//!
//! Order of the changes:
//! 1. new owners for resources whose owner is removed;
//! 2. removal of what the text no longer declares, with everything that depends on it (replace
//!    only);
//! 3. new and changed records, owners first;
//! 4. memberships and permissions;
//! 5. explicit deletions.
//!
//! Removals list every dependent record explicitly, owned records before their owners, so that the
//! cascade of an event never removes what another event of the plan has added.

mod dependencies;
mod removal;

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::ops::Range;

use conclave_domain::access::admission::is_authenticator;
use conclave_domain::access::governance::governs_account;
use conclave_domain::access::rbac::{self, Subject};
use conclave_domain::model::command::LoadMode;
use conclave_domain::model::event::Event;
use conclave_domain::model::records::{
    Annotation, Membership, MembershipKey, PermissionKey, Resource, Role, allows_no_address,
};
use conclave_domain::state::State;
use conclave_domain::types::id::{Id, ResourceId, ResourceKind, RoleId};
use conclave_domain::types::text::SourceLocation;
use ipnet::IpNet;

use super::error::{InvalidRecord, PolicyError, ResolveRejection};
use super::load::{IgnoredChange, LoadRequest, Plan, PolicyRules};
use super::no_effect::NoEffectWarnings;
use super::resolve::{DesiredRecord, DesiredState, resolve};
use super::review::Review;
use super::statement::Statement;
use super::warning_list::WarningList;
use super::yaml::YamlTree;
use super::{annotation_warnings, dynamic, parse, permit_warnings};

/// Plans the changes of a load.
///
/// # Errors
/// [`PolicyError`] if the text cannot be loaded.
pub fn plan(state: &State, request: &LoadRequest<'_>) -> Result<Plan, PolicyError> {
    let mut recording = state.recording();
    let prepared = prepare(request, &owner_of_target(&recording, request.policy)?)?;
    let mut comparison = Comparison::new(&recording, &prepared);
    loop {
        if let ComparisonStep::Done(mut plan) = comparison.advance(usize::MAX)? {
            plan.set_precondition(state.precondition(
                request.policy.account(),
                &recording.take_reads(),
                None,
            ));
            return Ok(*plan);
        }
    }
}

/// A parsed and resolved policy text: the part of planning that does not need the state.
#[derive(Debug)]
pub struct PreparedPolicy {
    target: ResourceId,
    owner: RoleId,
    actor: RoleId,
    /// Groups of the actor according to an identity provider.
    groups: Vec<RoleId>,
    mode: LoadMode,
    rules: PolicyRules,
    desired: DesiredState,
    text_warnings: Vec<String>,
}

impl PreparedPolicy {
    /// The owner of the target policy with which the text was resolved. If it has changed, the text
    /// must be prepared again.
    pub fn owner(&self) -> &RoleId {
        &self.owner
    }

    /// The warnings that do not depend on the state. A [`Plan`] includes them.
    pub fn warnings(&self) -> &[String] {
        &self.text_warnings
    }
}

/// Parses and resolves a text for a policy owned by `owner` (see [`owner_of_target`]).
///
/// # Errors
/// [`PolicyError`] if the text cannot be loaded.
pub fn prepare(request: &LoadRequest<'_>, owner: &RoleId) -> Result<PreparedPolicy, PolicyError> {
    let target = request.policy;
    if request.text.trim().is_empty() {
        return Err(PolicyError::EmptyText);
    }
    let explain = |error| crate::whitespace::explain(request.text, error);
    let tree = YamlTree::read(request.text).map_err(explain)?;
    let mut warnings = WarningList::default();
    let statements = parse::statements_with_warnings(&tree, &mut warnings).map_err(explain)?;
    if request.mode == LoadMode::Append && statements.iter().any(Statement::has_deletions) {
        return Err(PolicyError::DeletionInAppend);
    }
    let desired = resolve(statements, target, owner, tree.has_aliases()).map_err(explain)?;
    let mut text_warnings = annotation_warnings::of_text(&desired);
    text_warnings.extend(warnings.into_texts("attributes without an effect"));
    Ok(PreparedPolicy {
        target: target.clone(),
        owner: owner.clone(),
        actor: request.actor.role.clone(),
        groups: request.actor.groups.to_vec(),
        mode: request.mode,
        rules: request.rules,
        desired,
        text_warnings,
    })
}

/// The result of one step of a [`Comparison`].
#[derive(Debug)]
pub enum ComparisonStep {
    /// There is more to compare.
    Incomplete,
    /// The comparison is complete.
    Done(Box<Plan>),
}

/// The stages of a comparison, in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ComparisonStage {
    Undeclared,
    KnownRecords,
    KnownGrants,
    KnownPermits,
    Records,
    Grants,
    Permits,
    Deletions,
}

impl ComparisonStage {
    const fn next(self) -> Option<Self> {
        Some(match self {
            Self::Undeclared => Self::KnownRecords,
            Self::KnownRecords => Self::KnownGrants,
            Self::KnownGrants => Self::KnownPermits,
            Self::KnownPermits => Self::Records,
            Self::Records => Self::Grants,
            Self::Grants => Self::Permits,
            Self::Permits => Self::Deletions,
            Self::Deletions => return None,
        })
    }
}

/// Compares a prepared text with a state in steps, so that the caller can stop between two of them.
#[derive(Debug)]
pub struct Comparison<'p> {
    state: &'p State,
    prepared: &'p PreparedPolicy,
    progress: ComparisonProgress,
    stage: ComparisonStage,
    at: usize,
}

impl<'p> Comparison<'p> {
    /// Starts a comparison.
    pub fn new(state: &'p State, prepared: &'p PreparedPolicy) -> Self {
        Self {
            state,
            prepared,
            progress: ComparisonProgress::default(),
            stage: ComparisonStage::Undeclared,
            at: 0,
        }
    }

    /// Compares up to `rows` more rows. Undeclared rows and explicit deletions are each handled in
    /// a single step.
    ///
    /// # Errors
    /// [`PolicyError`] if the text cannot be loaded.
    pub fn advance(&mut self, rows: usize) -> Result<ComparisonStep, PolicyError> {
        let (state, prepared) = (self.state, self.prepared);
        let mut planner = Planner::new(state, prepared, std::mem::take(&mut self.progress));
        let mut left = rows.max(1);
        loop {
            let from = self.at;
            let to = |length: usize| length.min(from.saturating_add(left));
            let desired = &prepared.desired;
            let (end, length) = match self.stage {
                ComparisonStage::KnownRecords | ComparisonStage::Records => {
                    (to(desired.records.len()), desired.records.len())
                }
                ComparisonStage::KnownGrants | ComparisonStage::Grants => {
                    (to(desired.grants.len()), desired.grants.len())
                }
                ComparisonStage::KnownPermits | ComparisonStage::Permits => {
                    (to(desired.permits.len()), desired.permits.len())
                }
                ComparisonStage::Undeclared | ComparisonStage::Deletions => (0, 0),
            };
            match self.stage {
                ComparisonStage::Undeclared if prepared.mode == LoadMode::Replace => {
                    planner.remove_undeclared()?;
                }
                ComparisonStage::Undeclared => {}
                ComparisonStage::KnownRecords => planner.check_records(from..end)?,
                ComparisonStage::KnownGrants => planner.check_grants(from..end)?,
                ComparisonStage::KnownPermits => planner.check_permits(from..end)?,
                ComparisonStage::Records => planner.plan_records(from..end),
                ComparisonStage::Grants => planner.plan_grants(from..end),
                ComparisonStage::Permits => planner.plan_permits(from..end),
                ComparisonStage::Deletions => planner.plan_deletions()?,
            }
            left -= end - from;
            self.at = end;
            if end == length {
                self.at = 0;
                let Some(next) = self.stage.next() else {
                    let mut plan = planner.progress.plan;
                    let deletes_role = |change: &Event| matches!(change, Event::RoleRemoved { .. });
                    if prepared.mode == LoadMode::Replace || plan.changes.iter().any(deletes_role) {
                        plan.removals = Some(dependencies::read_named(
                            state,
                            &prepared.target,
                            desired,
                            &plan.changes,
                        ));
                    }
                    plan.review(state, &prepared.target, |state, changes| {
                        Review::new(state, planner.actor, changes)
                            .of_load(desired, prepared.rules.dynamic_secrets)
                            .check()
                    })?;
                    plan.warnings.extend_from_slice(prepared.warnings());
                    plan.warnings.extend(planner.progress.no_effect.into_texts());
                    let of_permits = permit_warnings::of_load(
                        &planner.unrecorded,
                        planner.actor,
                        &plan.changes,
                        desired,
                    );
                    plan.warnings.extend(of_permits);
                    return Ok(ComparisonStep::Done(Box::new(plan)));
                };
                self.stage = next;
            }
            if left == 0 {
                self.progress = planner.progress;
                return Ok(ComparisonStep::Incomplete);
            }
        }
    }
}

/// The owner of the target policy; `admin` if the root policy does not exist yet.
///
/// # Errors
/// If the policy does not exist and is not the root policy.
pub fn owner_of_target(state: &State, target: &ResourceId) -> Result<RoleId, PolicyError> {
    let absent = || PolicyError::Invalid {
        object: InvalidRecord::NoSuchPolicy(target.identifier().to_owned()),
        location: None,
    };
    if target.kind() != ResourceKind::Policy {
        return Err(absent());
    }
    match state.resource(target) {
        Some(resource) => Ok(resource.owner.clone()),
        None if target.identifier() == "root" => {
            Id::new(target.account().clone(), ResourceKind::User, "admin").map_err(|_| absent())
        }
        None => Err(absent()),
    }
}

/// The intermediate result of a comparison.
#[derive(Debug, Default)]
struct ComparisonProgress {
    plan: Plan,
    no_effect: NoEffectWarnings,
    removed: RemovedRows,
    /// Resources that this load adds or gives to a new owner, with that owner.
    new_owners: HashMap<Id, RoleId>,
    /// Memberships and permissions that this load adds.
    added_memberships: HashSet<MembershipKey>,
    added_permissions: HashSet<PermissionKey>,
}

/// Existing rows that are removed before anything is added.
#[derive(Debug, Default)]
struct RemovedRows {
    ids: HashSet<Id>,
    memberships: HashSet<MembershipKey>,
    permissions: HashSet<PermissionKey>,
    annotations: HashSet<(ResourceId, String)>,
}

impl RemovedRows {
    fn has_membership(&self, key: &MembershipKey) -> bool {
        self.ids.contains(&key.role)
            || self.ids.contains(&key.member)
            || self.memberships.contains(key)
    }

    fn has_permission(&self, key: &PermissionKey) -> bool {
        self.ids.contains(&key.resource)
            || self.ids.contains(&key.role)
            || self.permissions.contains(key)
    }
}

struct Planner<'a> {
    state: &'a State,
    unrecorded: Cow<'a, State>,
    target: &'a ResourceId,
    actor: Subject<'a>,
    /// The declaring policy of new rows: always the target.
    declaring_policy: Option<ResourceId>,
    mode: LoadMode,
    rules: PolicyRules,
    desired: &'a DesiredState,
    progress: ComparisonProgress,
}

impl<'a> Planner<'a> {
    fn new(state: &'a State, prepared: &'a PreparedPolicy, progress: ComparisonProgress) -> Self {
        Self {
            state,
            unrecorded: state.unrecorded(),
            target: &prepared.target,
            actor: Subject { role: &prepared.actor, groups: &prepared.groups },
            declaring_policy: Some(prepared.target.clone()),
            mode: prepared.mode,
            rules: prepared.rules,
            desired: &prepared.desired,
            progress,
        }
    }

    // The state after the removals of a replace.

    fn role(&self, id: &RoleId) -> Option<&'a Role> {
        if self.progress.removed.ids.contains(id) { None } else { self.state.role(id) }
    }

    fn resource(&self, id: &ResourceId) -> Option<&'a Resource> {
        if self.progress.removed.ids.contains(id) { None } else { self.state.resource(id) }
    }

    fn membership(&self, key: &MembershipKey) -> Option<Membership> {
        if self.progress.removed.has_membership(key) { None } else { self.state.membership(key) }
    }

    /// If a permission exists, whether this policy declared it.
    fn permission(&self, key: &PermissionKey) -> Option<bool> {
        if self.progress.removed.has_permission(key) {
            return None;
        }
        self.state.permission(key).map(|row| self.is_declared_here(row.policy.as_ref()))
    }

    /// Whether the target policy declared a row.
    fn is_declared_here(&self, policy: Option<&ResourceId>) -> bool {
        policy == Some(self.target)
    }

    /// Whether an id belongs to the target's account. A plan may not list removals in other
    /// accounts; the cascade in [`conclave_domain::evolve`] does them.
    fn is_same_account(&self, id: &Id) -> bool {
        id.account() == self.target.account()
    }

    /// Checks that a role exists or is added by this load.
    fn check_role(&self, id: &Id, location: SourceLocation) -> Result<(), PolicyError> {
        let comes = self.desired.by_id.contains_key(id);
        let known = id.kind().is_role() && (comes || self.role(id).is_some());
        known.then_some(()).ok_or_else(|| not_found(id, location))
    }

    fn check_records(&self, range: Range<usize>) -> Result<(), PolicyError> {
        for record in &self.desired.records[range] {
            if let Err(error) = self.check_role(&record.owner, record.owner_location) {
                // Conjur skips a role that exists already, so it reports a missing role in a grant first.
                if self.state.role(&record.id).is_some() {
                    self.check_grants(0..self.desired.grants.len())?;
                }
                return Err(error);
            }
            self.check_rules(record)?;
            if record.restricts_admin() && !rbac::may_restrict(self.actor.role, &record.id) {
                let rejection = ResolveRejection::AdminRestriction;
                return Err(PolicyError::Resolve { rejection, location: Some(record.location) });
            }
            if self.rules.dynamic_secrets {
                dynamic::check_redeclaration(self.state, self.actor, record).map_err(|object| {
                    PolicyError::Invalid { object, location: Some(record.location) }
                })?;
            }
            if record.id.kind() == ResourceKind::HostFactory && !record.has_layers {
                let name = record.id.identifier().to_owned();
                return Err(PolicyError::Invalid {
                    object: InvalidRecord::HostFactoryWithoutLayers(name),
                    location: Some(record.location),
                });
            }
        }
        Ok(())
    }

    /// Checks a new record against the rules of the operator.
    fn check_rules(&self, record: &DesiredRecord) -> Result<(), PolicyError> {
        let refusal =
            self.rules.refusal(&record.id, record.is_nested, || record.requests_api_key());
        match refusal.filter(|_| self.role(&record.id).is_none()) {
            Some(object) => Err(PolicyError::Invalid { object, location: Some(record.location) }),
            None => Ok(()),
        }
    }

    fn check_grants(&self, range: Range<usize>) -> Result<(), PolicyError> {
        for grant in &self.desired.grants[range] {
            self.check_role(&grant.key.role, grant.role_location)?;
            self.check_role(&grant.key.member, grant.member_location)?;
        }
        Ok(())
    }

    fn check_permits(&self, range: Range<usize>) -> Result<(), PolicyError> {
        for permit in &self.desired.permits[range] {
            let resource = &permit.key.resource;
            let comes = self.desired.by_id.contains_key(resource);
            if !comes
                && resource.kind() != ResourceKind::Folder
                && self.resource(resource).is_none()
            {
                return Err(not_found(resource, permit.resource_location));
            }
            self.check_role(&permit.key.role, permit.role_location)?;
        }
        Ok(())
    }

    /// Records a difference that an append ignores. Other modes apply it.
    fn note_ignored(&mut self, ignored: impl FnOnce() -> IgnoredChange) {
        if self.mode == LoadMode::Append {
            self.progress.plan.ignored.push(ignored());
        }
    }

    /// Reports a value that is not stored: in an append, or because the target has not declared the row.
    fn ignore_annotation(&mut self, id: &ResourceId, name: &str) {
        // For a hidden record, a warning would let the caller test guesses of the value.
        if rbac::is_visible(self.state, self.actor, id) {
            if self.mode == LoadMode::Append {
                self.progress.no_effect.ignored_annotation(id, name);
            } else {
                self.progress.no_effect.foreign_annotation(id, name, self.target);
            }
        }
        self.note_ignored(|| IgnoredChange::Annotation(id.clone(), name.to_owned()));
    }

    fn plan_records(&mut self, range: Range<usize>) {
        let desired = self.desired;
        for record in &desired.records[range] {
            let id = &record.id;
            if id.kind().is_role() {
                match self.role(id) {
                    None => self.add_role(record),
                    Some(_) if record.restricts_admin() => self.update_restrictions(record),
                    Some(role) if self.is_declared_here(role.policy.as_ref()) => {
                        self.update_restrictions(record);
                    }
                    Some(_) => {
                        if self.state.bindings(id).any(|(_, binding)| binding.is_creator) {
                            self.progress.no_effect.created_user(id);
                        }
                        let current = self.state.credential(id).map(|one| &one.restricted_to);
                        let is_new = |net| current.is_none_or(|current| !current.contains(net));
                        if record.restricted_to.iter().any(is_new) {
                            self.ignore_restriction(id);
                        }
                    }
                }
            }
            match self.resource(id) {
                None => {
                    let resource = id.clone();
                    let (owner, policy) = (record.owner.clone(), self.declaring_policy.clone());
                    self.progress.plan.changes.push(Event::ResourceAdded {
                        resource,
                        owner,
                        policy,
                    });
                    self.progress.new_owners.insert(id.clone(), record.owner.clone());
                    self.set_annotations(record);
                    self.add_public_key(record);
                }
                Some(resource) if self.is_declared_here(resource.policy.as_ref()) => {
                    if resource.owner != record.owner {
                        self.note_ignored(|| IgnoredChange::Owner(id.clone()));
                        if self.mode != LoadMode::Append
                            && !self.progress.new_owners.contains_key(id)
                        {
                            self.change_owner(id, &record.owner);
                        }
                    }
                    self.set_annotations(record);
                    self.add_public_key(record);
                }
                Some(resource)
                    if resource.policy.is_none() && id.kind() == ResourceKind::Variable =>
                {
                    self.plan_written_variable(record, resource);
                }
                Some(resource) => {
                    if resource.owner != record.owner {
                        self.note_ignored(|| IgnoredChange::Owner(id.clone()));
                    }
                    for (name, value) in &record.annotations {
                        let row = self.state.annotation(id, name);
                        if row.is_none_or(|row| row.value != *value) {
                            self.ignore_annotation(id, name);
                        }
                    }
                }
            }
        }
    }

    /// Plans the declaration of a variable that a write has added.
    fn plan_written_variable(&mut self, record: &DesiredRecord, resource: &Resource) {
        if resource.owner != record.owner {
            self.note_ignored(|| IgnoredChange::Owner(record.id.clone()));
            // A declaration in a branch is expected to give the branch's owner access.
            let names_owner = record.owner_location != record.location
                || record.owner.kind() == ResourceKind::Policy;
            if names_owner && rbac::is_visible(self.state, self.actor, &record.id) {
                self.progress.no_effect.ignored_owner(&record.id);
            }
        }
        self.set_annotations(record);
    }

    fn add_role(&mut self, record: &DesiredRecord) {
        let role = record.id.clone();
        if role.kind().has_credentials() {
            self.progress.plan.credentials.push((role.clone(), record.restricted_to.clone()));
        }
        let policy = self.declaring_policy.clone();
        self.progress.plan.changes.push(Event::RoleAdded { role, policy });
    }

    fn update_restrictions(&mut self, record: &DesiredRecord) {
        let Some(credential) = self.state.credential(&record.id) else { return };
        let current = &credential.restricted_to;
        let restricted_to: Vec<IpNet> = match self.mode {
            // Extending the list would enable a disabled role, or fail to disable a restricted one.
            LoadMode::Append
                if !current.is_empty()
                    && !record.restricted_to.is_empty()
                    && allows_no_address(current) != allows_no_address(&record.restricted_to) =>
            {
                return self.ignore_restriction(&record.id);
            }
            LoadMode::Append => {
                let new = record.restricted_to.iter().filter(|net| !current.contains(net));
                current.iter().chain(new).copied().collect()
            }
            LoadMode::Update | LoadMode::Replace => record.restricted_to.clone(),
        };
        if restricted_to != *current {
            let role = record.id.clone();
            self.progress.plan.changes.push(Event::RestrictionChanged { role, restricted_to });
        }
    }

    fn ignore_restriction(&mut self, role: &RoleId) {
        // For a hidden role, a warning would let the caller test guesses of the value.
        if rbac::is_visible(self.state, self.actor, role) {
            self.progress.no_effect.ignored_restriction(role);
        }
        self.note_ignored(|| IgnoredChange::Restriction(role.clone()));
    }

    /// The ownership membership follows from the event; see [`conclave_domain::evolve`].
    fn change_owner(&mut self, id: &ResourceId, owner: &RoleId) {
        let changed = Event::OwnerChanged { resource: id.clone(), owner: owner.clone() };
        self.progress.plan.changes.push(changed);
        self.progress.new_owners.insert(id.clone(), owner.clone());
    }

    fn set_annotations(&mut self, record: &DesiredRecord) {
        let resource = &record.id;
        let is_new = self.resource(resource).is_none();
        // The log forgets the delegates who have configured an authenticator once an administrator states it again.
        let (state, actor) = (self.state, self.actor);
        let is_taken_back = || {
            is_authenticator(resource)
                && state.credential_issuers(resource).next().is_some()
                && governs_account(state, actor, resource.account())
        };
        for (name, value) in &record.annotations {
            let row = if is_new { None } else { self.state.annotation(resource, name) };
            let set = match row {
                None => true,
                // An upgrade has set it, and the policy takes it over.
                Some(row) if row.policy.is_none() && is_authenticator(resource) => {
                    self.mode != LoadMode::Append
                }
                Some(row) => {
                    let removed = &self.progress.removed.annotations;
                    (!removed.is_empty() && removed.contains(&(resource.clone(), name.clone())))
                        || (self.mode != LoadMode::Append
                            && self.is_declared_here(row.policy.as_ref())
                            && (row.value != *value || is_taken_back()))
                }
            };
            if set {
                self.progress.plan.changes.push(Event::AnnotationSet {
                    resource: resource.clone(),
                    name: name.clone(),
                    annotation: Annotation {
                        value: value.clone(),
                        policy: self.declaring_policy.clone(),
                    },
                });
            } else if row.is_some_and(|row| row.value != *value) {
                self.ignore_annotation(resource, name);
            }
        }
    }

    fn add_public_key(&mut self, record: &DesiredRecord) {
        if let Some(value) = &record.value {
            self.progress.plan.public_keys.push((record.id.clone(), value.clone()));
        }
    }

    fn plan_grants(&mut self, range: Range<usize>) {
        let desired = self.desired;
        for grant in &desired.grants[range] {
            let add = match self.membership(&grant.key) {
                None => true,
                Some(row) => {
                    if row.admin_option != grant.admin_option {
                        let MembershipKey { role, member, .. } = &grant.key;
                        self.note_ignored(|| {
                            IgnoredChange::AdminOption(role.clone(), member.clone())
                        });
                    }
                    self.mode != LoadMode::Append
                        && self.is_declared_here(row.policy.as_ref())
                        && row.admin_option != grant.admin_option
                }
            };
            if add {
                let (key, admin_option) = (grant.key.clone(), grant.admin_option);
                let policy = self.declaring_policy.clone();
                self.progress.added_memberships.insert(key.clone());
                self.progress.plan.changes.push(Event::MembershipAdded {
                    key,
                    admin_option,
                    policy,
                });
            }
        }
    }

    fn plan_permits(&mut self, range: Range<usize>) {
        let desired = self.desired;
        for permit in &desired.permits[range] {
            if self.permission(&permit.key).is_none() {
                let key = permit.key.clone();
                let policy = self.declaring_policy.clone();
                self.progress.added_permissions.insert(key.clone());
                self.progress.plan.changes.push(Event::PermissionAdded { key, policy });
            }
        }
    }
}

fn not_found(id: &Id, location: SourceLocation) -> PolicyError {
    PolicyError::NotFound { id: id.clone(), location: Some(location) }
}
