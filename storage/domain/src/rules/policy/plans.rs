//! Checks the changes that were planned before their proposal, for a policy load or a route that edits policy.

use std::collections::BTreeSet;

use super::folders;
use crate::access::rbac::{admin_role, is_allowed, is_visible};
use crate::model::command::{Actor, LoadMode, RequiredPrivilege};
use crate::model::event::Event;
use crate::model::outcome::reason::{self, Reason};
use crate::model::outcome::{Outcome, Rejection};
use crate::model::policy_change::PolicyChange;
use crate::model::precondition::Precondition;
use crate::model::records::Version;
use crate::rules::context::{Decision, DecisionContext, forbidden, not_found, single_event};
use crate::state::State;
use crate::types::id::{AccountName, ResourceId, ResourceKind, RoleId};

impl DecisionContext<'_> {
    pub(crate) fn load_policy(
        &self,
        policy: &ResourceId,
        mode: LoadMode,
        text: &str,
        text_sha256: &str,
        changes: &[Event],
        based_on: &Precondition,
    ) -> Decision {
        let changes = self.validate_policy_changes(policy, mode, changes, based_on)?;
        Ok(self.policy_loaded(policy, changes, text, text_sha256))
    }

    /// Checks the permission to load, the precondition of the plan, and each change.
    fn validate_policy_changes(
        &self,
        policy: &ResourceId,
        mode: LoadMode,
        changes: &[Event],
        based_on: &Precondition,
    ) -> Result<Vec<Event>, Rejection> {
        if policy.kind() != ResourceKind::Policy {
            return Err(Rejection::Invalid(reason::not_a_policy(policy)));
        }
        let privilege = match mode {
            LoadMode::Append => "create",
            LoadMode::Update | LoadMode::Replace => "update",
        };
        self.authorize(privilege, policy)?;
        if mode == LoadMode::Replace {
            self.authorize_update_below(policy)?;
        }
        self.state.account(policy.account()).ok_or_else(|| not_found(policy))?;
        self.state.check_precondition(policy.account(), based_on)?;
        let mut roles_with_new_credentials: BTreeSet<&RoleId> = BTreeSet::new();
        // Built only if needed: few loads set secrets or passwords.
        let sets_secrets =
            changes.iter().any(|change| matches!(change, Event::SecretVersionAdded { .. }));
        let added_resources =
            if sets_secrets { resources_added_by(changes) } else { BTreeSet::new() };
        if changes.iter().any(|change| matches!(change, Event::PasswordChanged { .. })) {
            roles_with_new_credentials.extend(changes.iter().filter_map(|change| {
                let Event::CredentialCreated { role, .. } = change else { return None };
                Some(role)
            }));
        }
        let mut secrets = BTreeSet::new();
        let checked = changes.iter().filter_map(|change| {
            match check_policy_change(
                self.state,
                policy,
                change,
                &mut secrets,
                &roles_with_new_credentials,
            ) {
                Ok(()) => self.with_next_version(change, &added_resources).map(Ok),
                Err(reason) => Some(Err(Rejection::Invalid(reason::malformed_plan().then(reason)))),
            }
        });
        checked.collect()
    }

    /// A replace may remove anything below the policy, so the actor needs `update` on all of it.
    fn authorize_update_below(&self, policy: &ResourceId) -> Result<(), Rejection> {
        let Actor::Role(role) = self.actor else { return Ok(()) };
        let prefix = format!("{}/", policy.identifier());
        let mut below = self.state.resources_with_prefix(policy.account(), &prefix);
        match below
            .find(|(resource, _)| !is_allowed(self.state, self.subject(role), "update", resource))
        {
            None => Ok(()),
            // Do not reveal the ids of invisible resources.
            Some((denied, _)) if is_visible(self.state, self.subject(role), denied) => {
                Err(forbidden(role, "update", denied))
            }
            Some(_) => Err(forbidden(role, "update", policy)),
        }
    }

    /// Returns the change, with the next version number for the value of a public key. `None` if
    /// the key already has this value. The plan cannot know this, because its precondition
    /// ignores values. Keys that the load adds, or removes and adds again, start at version 1.
    fn with_next_version(
        &self,
        change: &Event,
        added_resources: &BTreeSet<&ResourceId>,
    ) -> Option<Event> {
        let Event::SecretVersionAdded { resource, fingerprint, value, .. } = change else {
            return Some(change.clone());
        };
        let (version, same) = if added_resources.contains(resource) {
            (Version(1), false)
        } else {
            self.state.next_secret_version(resource, *fingerprint)
        };
        (!same).then(|| Event::SecretVersionAdded {
            resource: resource.clone(),
            version,
            fingerprint: *fingerprint,
            value: value.clone(),
        })
    }

    fn policy_loaded(
        &self,
        policy: &ResourceId,
        mut events: Vec<Event>,
        text: &str,
        text_sha256: &str,
    ) -> (Vec<Event>, Outcome) {
        let versions = self.state.policy_versions(policy);
        let newest = versions.and_then(|versions| versions.keys().next_back()).copied();
        let version = newest.unwrap_or(0) + 1;
        let role = match self.actor {
            Actor::Role(role) => role.clone(),
            Actor::Node => admin_role(policy.account()),
        };
        events.push(Event::PolicyLoaded {
            policy: policy.clone(),
            version,
            role,
            client_ip: self.client_ip.to_owned(),
            text: text.to_owned(),
            text_sha256: text_sha256.to_owned(),
        });
        (events, Outcome::PolicyLoaded { version })
    }

    pub(crate) fn toggle_authenticator(&self, webservice: &ResourceId, enabled: bool) -> Decision {
        self.authorize("update", webservice)?;
        if webservice.kind() != ResourceKind::Webservice {
            return Err(Rejection::Invalid(reason::not_a_webservice(webservice)));
        }
        let before = self.state.authenticator_config(webservice);
        if before.is_some_and(|before| before.enabled == enabled) {
            return Ok((Vec::new(), Outcome::Done));
        }
        single_event(Event::AuthenticatorToggled { webservice: webservice.clone(), enabled })
    }

    /// Checks the actor's privileges, the precondition of the plan, and each change.
    pub(crate) fn validate_account_changes(
        &self,
        account: &AccountName,
        required_privileges: &[RequiredPrivilege],
        changes: &[Event],
        based_on: &Precondition,
    ) -> Result<Vec<Event>, Rejection> {
        if required_privileges.is_empty() && matches!(self.actor, Actor::Role(_)) {
            return Err(Rejection::Invalid(reason::plan_without_privilege()));
        }
        for need in required_privileges {
            self.authorize(&need.privilege, &need.resource)?;
        }
        self.state
            .account(account)
            .ok_or_else(|| not_found(&crate::access::rbac::root_policy(account)))?;
        self.state.check_precondition(account, based_on)?;
        if let Some(branch) = based_on.removals().and_then(|removals| removals.branch.as_ref()) {
            self.authorize_update_below(branch)?;
        }
        let brought = resources_added_by(changes);
        let checked = changes.iter().filter_map(|change| {
            match check_api_change(self.state, account, change) {
                Ok(()) => self.with_next_version(change, &brought).map(Ok),
                Err(reason) => Some(Err(Rejection::Invalid(reason::malformed_plan().then(reason)))),
            }
        });
        checked.collect()
    }
}

/// Checks one change in the plan of a load into `policy`: it must be a kind of change that policies
/// make, concern the policy's own account, and name `policy` as the declaring policy.
///
/// Owners, members and grantees may belong to another account.
fn check_policy_change(
    state: &State,
    policy: &ResourceId,
    change: &Event,
    secrets: &mut BTreeSet<ResourceId>,
    keyed: &BTreeSet<&RoleId>,
) -> Result<(), Reason> {
    let planned = change.as_policy_change().ok_or_else(reason::not_a_policy_change)?;
    let (about, declared_by) = match planned {
        PolicyChange::RoleAdded { role, policy } => (role, Some(policy.as_ref())),
        PolicyChange::ResourceAdded { resource, policy, .. } => (resource, Some(policy.as_ref())),
        PolicyChange::MembershipAdded { key, policy, .. } => (&key.role, Some(policy.as_ref())),
        PolicyChange::PermissionAdded { key, policy } => (&key.resource, Some(policy.as_ref())),
        PolicyChange::AnnotationSet { resource, annotation, .. } => {
            (resource, Some(annotation.policy.as_ref()))
        }
        PolicyChange::RoleRemoved { role } => (role, None),
        PolicyChange::ResourceRemoved { resource }
        | PolicyChange::OwnerChanged { resource, .. }
        | PolicyChange::AnnotationRemoved { resource, .. } => (resource, None),
        PolicyChange::MembershipRemoved { key } => (&key.role, None),
        PolicyChange::PermissionRemoved { key } => (&key.resource, None),
        PolicyChange::CredentialCreated { role, .. }
        | PolicyChange::RestrictionChanged { role, .. } => {
            if !role.kind().has_credentials() {
                return Err(reason::cannot_hold_credentials(role));
            }
            (role, None)
        }
        PolicyChange::PasswordChanged { role, .. } => {
            if role.kind() != ResourceKind::User || !keyed.contains(role) {
                return Err(reason::load_changes_password(role));
            }
            (role, None)
        }
        PolicyChange::SecretVersionAdded { resource, value, .. } => {
            if resource.kind() != ResourceKind::PublicKey || value.is_none() {
                return Err(reason::load_sets_value(resource));
            }
            if !secrets.insert(resource.clone()) {
                return Err(reason::set_twice(resource));
            }
            (resource, None)
        }
        PolicyChange::AuthenticatorToggled { .. }
        | PolicyChange::IssuerSet { .. }
        | PolicyChange::IssuerRemoved { .. } => {
            return Err(reason::not_a_policy_change());
        }
    };
    if about.account() != policy.account() {
        return Err(reason::other_account(about, policy));
    }
    if declared_by.is_some_and(|declared_by| declared_by != Some(policy)) {
        return Err(reason::not_declared_by(about, policy));
    }
    folders::check_change(state, Some(policy), change, about)?;
    check_role_kind_and_root(change, about)
}

/// Checks one change in a plan that the HTTP API made outside a policy load: it must be a kind of
/// change that the API makes, and concern `account`.
fn check_api_change(state: &State, account: &AccountName, change: &Event) -> Result<(), Reason> {
    let about = match change.as_policy_change().ok_or_else(reason::not_an_api_change)? {
        PolicyChange::RoleAdded { role, .. } | PolicyChange::RoleRemoved { role } => role,
        PolicyChange::ResourceAdded { resource, .. }
        | PolicyChange::ResourceRemoved { resource }
        | PolicyChange::OwnerChanged { resource, .. }
        | PolicyChange::AnnotationSet { resource, .. }
        | PolicyChange::AnnotationRemoved { resource, .. } => resource,
        PolicyChange::MembershipAdded { key, .. } | PolicyChange::MembershipRemoved { key } => {
            &key.role
        }
        PolicyChange::PermissionAdded { key, .. } | PolicyChange::PermissionRemoved { key } => {
            &key.resource
        }
        PolicyChange::AuthenticatorToggled { webservice, .. }
            if webservice.kind() == ResourceKind::Webservice =>
        {
            webservice
        }
        PolicyChange::SecretVersionAdded { resource, value: Some(_), .. }
            if resource.kind() == ResourceKind::Variable =>
        {
            resource
        }
        PolicyChange::IssuerSet { key, .. } | PolicyChange::IssuerRemoved { key } => {
            let its_own = key.account == *account;
            return if its_own {
                Ok(())
            } else {
                Err(reason::issuer_of_other_account(format_args!("{key:?}")))
            };
        }
        PolicyChange::CredentialCreated { .. }
        | PolicyChange::RestrictionChanged { .. }
        | PolicyChange::PasswordChanged { .. }
        | PolicyChange::SecretVersionAdded { .. }
        | PolicyChange::AuthenticatorToggled { .. } => {
            return Err(reason::not_an_api_change());
        }
    };
    if about.account() != account {
        return Err(reason::other_account(about, account));
    }
    folders::check_change(state, None, change, about)?;
    check_role_kind_and_root(change, about)
}

/// Resources that the changes add.
fn resources_added_by(changes: &[Event]) -> BTreeSet<&ResourceId> {
    changes
        .iter()
        .filter_map(|change| {
            let Event::ResourceAdded { resource, .. } = change else { return None };
            Some(resource)
        })
        .collect()
}

/// Rejects roles of kinds that cannot be roles, and changes to the root policy and `admin`.
fn check_role_kind_and_root(change: &Event, about: &ResourceId) -> Result<(), Reason> {
    let adds_or_removes_role =
        matches!(change, Event::RoleAdded { .. } | Event::RoleRemoved { .. });
    if adds_or_removes_role && !about.kind().is_role() {
        return Err(reason::cannot_be_role(about));
    }
    let is_root = matches!(
        (about.kind(), about.identifier()),
        (ResourceKind::Policy, "root") | (ResourceKind::User, "admin")
    );
    let changes_root = matches!(
        change,
        Event::RoleAdded { .. }
            | Event::ResourceAdded { .. }
            | Event::RoleRemoved { .. }
            | Event::ResourceRemoved { .. }
            | Event::OwnerChanged { .. }
    );
    if is_root && changes_root {
        return Err(reason::part_of_account(about));
    }
    Ok(())
}
