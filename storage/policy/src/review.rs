//! Checks what a change does to dynamic variables, issuers, KV mounts and Vault logins, whichever route makes it.
//!
//! Invariant: if a variable names an existing issuer, a role with `use` on that issuer has set its annotations. This
//! is enforced even while dynamic secrets are disabled, since they may be enabled later or on another node. Only
//! records that change are checked, so a policy that was loaded before these rules existed still loads.

use std::collections::BTreeSet;

use conclave_domain::access::rbac::{Subject, may_restrict};
use conclave_domain::model::annotation::{self, Mistake};
use conclave_domain::model::event::Event;
use conclave_domain::model::issuer::{DYNAMIC_PREFIX, ISSUERS_POLICY, issuer_key, issuer_policy};
use conclave_domain::model::outcome::reason::Reason;
use conclave_domain::model::records::IssuerKey;
use conclave_domain::model::secret_id::AUTH_PATH_ANNOTATION;
use conclave_domain::preview::access_change::Preview;
use conclave_domain::rules::kv::{RESERVED_MOUNTS, VAULT_DELETION};
use conclave_domain::rules::lease::{DatabaseIssuer, InvalidAnnotation, check_deletions};
use conclave_domain::state::{KV_ANNOTATION, KV_DELETION_ANNOTATION, State};
use conclave_domain::types::budget::Budget;
use conclave_domain::types::id::{ResourceId, ResourceKind};

use super::dynamic::{self, aws_issuer, issuer_exists, may_use, named_issuer, no_such_issuer};
use super::error::{InvalidRecord, PolicyError, ResolveRejection};
use super::load::{API_KEY_ANNOTATION, PolicyRules};
use super::resolve::DesiredState;

const TOKEN_LIFETIMES: [&str; 3] =
    [annotation::VAULT_TOKEN_TTL, annotation::VAULT_TOKEN_MAX_TTL, annotation::VAULT_TOKEN_PERIOD];

/// The records of a change that have to be checked.
#[derive(Debug)]
pub struct Review<'a> {
    before: &'a State,
    actor: Subject<'a>,
    changes: &'a [Event],
    /// The text of a policy load.
    desired: Option<&'a DesiredState>,
    /// Whether variables must also be usable.
    is_strict: bool,
    variables: BTreeSet<&'a ResourceId>,
    issuers: BTreeSet<IssuerKey>,
    mounts: BTreeSet<&'a ResourceId>,
    roles_with_lifetimes: BTreeSet<&'a ResourceId>,
    path_bound_roles: BTreeSet<&'a ResourceId>,
}

impl<'a> Review<'a> {
    /// Finds the records that `changes` affect.
    pub fn new(before: &'a State, actor: Subject<'a>, changes: &'a [Event]) -> Self {
        let (mut variables, mut issuers, mut mounts) =
            (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        let (mut roles_with_lifetimes, mut path_bound_roles) = (BTreeSet::new(), BTreeSet::new());
        for change in changes {
            if let Event::AnnotationSet { resource, name, .. }
            | Event::AnnotationRemoved { resource, name } = change
            {
                if name.starts_with(annotation::DYNAMIC_PREFIX)
                    && resource.kind() == ResourceKind::Variable
                {
                    variables.insert(resource);
                } else if name.starts_with(annotation::ISSUER_PREFIX) {
                    issuers.extend(issuer_key(resource));
                } else if (name == KV_ANNOTATION || name == KV_DELETION_ANNOTATION)
                    && resource.kind() == ResourceKind::Policy
                {
                    mounts.insert(resource);
                } else if TOKEN_LIFETIMES.contains(&name.as_str()) {
                    roles_with_lifetimes.insert(resource);
                } else if name == AUTH_PATH_ANNOTATION {
                    path_bound_roles.insert(resource);
                }
            } else if let Event::OwnerChanged { resource, .. } = change {
                let issuer =
                    named_issuer(before, resource).filter(|key| issuer_exists(before, key));
                variables.extend(issuer.map(|_| resource));
            } else if let Event::ResourceAdded { resource, .. } = change {
                issuers.extend(issuer_key(resource));
            } else if let Event::ResourceRemoved { resource } = change {
                issuers.extend(containing_issuer(resource).filter(|_| !before.leases().is_empty()));
            } else if let Event::IssuerSet { key, .. } = change {
                issuers.insert(key.clone());
            }
        }
        Self {
            before,
            actor,
            changes,
            desired: None,
            is_strict: false,
            variables,
            issuers,
            mounts,
            roles_with_lifetimes,
            path_bound_roles,
        }
    }

    pub(super) fn of_load(self, desired: &'a DesiredState, is_strict: bool) -> Self {
        Self { desired: Some(desired), is_strict, ..self }
    }

    /// Whether there is nothing to check, as for most changes.
    fn is_empty(&self) -> bool {
        self.variables.is_empty()
            && self.issuers.is_empty()
            && self.mounts.is_empty()
            && self.roles_with_lifetimes.is_empty()
            && self.path_bound_roles.is_empty()
    }

    /// Checks the state that the events produce.
    pub fn check(&self) -> Result<(), PolicyError> {
        if self.is_empty() {
            return Ok(());
        }
        // An unlimited budget is never exhausted.
        let preview = Preview::of(self.before, self.changes, Budget::UNLIMITED);
        preview.map_or(Ok(()), |preview| self.check_result(&preview.after))
    }

    /// Checks an undo, which has no text, by the rules of a load. Its events do not fully describe the state after it.
    pub fn check_undo(&self, after: &State, rules: PolicyRules) -> Result<(), PolicyError> {
        for change in self.changes {
            if let Event::RestrictionChanged { role, .. } = change
                && !may_restrict(self.actor.role, role)
            {
                let rejection = ResolveRejection::AdminRestriction;
                return Err(PolicyError::Resolve { rejection, location: None });
            }
            // Hosts that a factory has enrolled have no policy, and the rules do not apply to them.
            if let Event::ResourceAdded { resource, owner, policy: Some(policy) } = change {
                let is_nested =
                    policy.identifier() != "root" || owner.kind() == ResourceKind::Policy;
                let annotation = after.annotation(resource, API_KEY_ANNOTATION);
                let requests_api_key = || annotation.is_some_and(|row| row.value == "true");
                if let Some(object) = rules.refusal(resource, is_nested, requests_api_key) {
                    return Err(self.locate(resource, object));
                }
            }
        }
        self.check_result(after)
    }

    fn check_result(&self, after: &State) -> Result<(), PolicyError> {
        // The log checks this for every change, but a dry run never reaches it.
        if self.desired.is_some()
            && let Err(rejection) = check_deletions(&self.before.unrecorded(), &after.unrecorded())
        {
            let object = InvalidRecord::IssuerInUse(rejection.to_string());
            return Err(PolicyError::Invalid { object, location: None });
        }
        for id in &self.mounts {
            check_mount(after, id)
                .map_err(|error| self.locate(id, InvalidRecord::annotation(id, &error)))?;
        }
        for id in &self.roles_with_lifetimes {
            check_lifetimes(after, id)
                .map_err(|error| self.locate(id, InvalidRecord::annotation(id, &error)))?;
        }
        for id in &self.path_bound_roles {
            check_auth_path(after, id)
                .map_err(|error| self.locate(id, InvalidRecord::annotation(id, &error)))?;
        }
        for (key, id) in self.issuers.iter().filter_map(|key| Some((key, issuer_policy(key)?))) {
            check_issuer(after, key, &id).map_err(|error| self.locate(&id, error))?;
        }
        self.check_new_issuers(after)?;
        let mut remaining = self.variables.iter().filter(|id| after.resource(id).is_some());
        remaining.try_for_each(|id| {
            self.check_variable(after, id).map_err(|error| self.locate(id, error))
        })
    }

    fn locate(&self, id: &ResourceId, object: InvalidRecord) -> PolicyError {
        let record = self.desired.and_then(|desired| desired.record(id));
        PolicyError::Invalid { object, location: record.map(|record| record.location) }
    }

    /// Nobody needed `use` to name an issuer that did not exist, so a new issuer must not adopt such variables.
    fn check_new_issuers(&self, after: &State) -> Result<(), PolicyError> {
        let is_new =
            |key: &&IssuerKey| issuer_exists(after, key) && !issuer_exists(self.before, key);
        let new: BTreeSet<_> = self.issuers.iter().filter(is_new).collect();
        let Some(first) = new.first() else { return Ok(()) };
        for (id, _) in after.resources_with_prefix(&first.account, DYNAMIC_PREFIX) {
            if let Some(key) = named_issuer(after, id).filter(|key| new.contains(key))
                && named_issuer(self.before, id).as_ref() == Some(&key)
                && let Some(policy) = issuer_policy(&key)
            {
                return Err(self.locate(&policy, InvalidRecord::IssuerAlreadyNamed(key.issuer)));
            }
        }
        Ok(())
    }

    fn check_variable(&self, after: &State, id: &ResourceId) -> Result<(), InvalidRecord> {
        let before = self.before;
        if named_issuer(before, id)
            .is_some_and(|key| issuer_exists(before, &key) && !may_use(before, self.actor, &key))
        {
            return Err(InvalidRecord::DynamicNeedsUse(id.identifier().to_owned()));
        }
        if let Some(key) = named_issuer(after, id).filter(|key| issuer_exists(after, key)) {
            // A change cannot grant itself the privilege, unless it also creates the issuer.
            let is_older = issuer_exists(before, &key) || before.issuer(&key).is_some();
            if !may_use(if is_older { before } else { after }, self.actor, &key) {
                return Err(no_such_issuer(key));
            }
        }
        let record = self.desired.filter(|_| self.is_strict).and_then(|desired| desired.record(id));
        record.map_or(Ok(()), |record| dynamic::check_annotations(after, record))
    }
}

fn containing_issuer(id: &ResourceId) -> Option<IssuerKey> {
    let name =
        id.identifier().strip_prefix(ISSUERS_POLICY)?.strip_prefix('/')?.split('/').next()?;
    Some(IssuerKey { account: id.account().clone(), issuer: name.to_owned() })
}

fn check_issuer(state: &State, key: &IssuerKey, policy: &ResourceId) -> Result<(), InvalidRecord> {
    let annotations = state.annotations(policy).map(|(name, row)| (name, row.value.as_str()));
    let annotations: Vec<_> =
        annotations.filter(|(name, _)| name.starts_with(annotation::ISSUER_PREFIX)).collect();
    if annotations.is_empty() {
        Ok(())
    } else if aws_issuer(state, key).is_some() {
        Err(InvalidRecord::IssuerOfTwoTypes(key.issuer.clone()))
    } else {
        DatabaseIssuer::validate(&annotations)
            .map_err(|error| InvalidRecord::annotation(policy, &error))
    }
}

fn check_mount(state: &State, policy: &ResourceId) -> Result<(), InvalidAnnotation> {
    let deletion = state.annotation(policy, KV_DELETION_ANNOTATION);
    if let Some(deletion) = deletion.filter(|deletion| deletion.value != VAULT_DELETION) {
        let problem =
            format!("is '{:.100}'; specify {VAULT_DELETION}, or remove it", deletion.value);
        return Err(invalid(KV_DELETION_ANNOTATION, problem));
    }
    check_value(state, policy, KV_ANNOTATION)?;
    let first = policy.identifier().split('/').next().unwrap_or_default();
    if state.annotation(policy, KV_ANNOTATION).is_some() && RESERVED_MOUNTS.contains(&first) {
        let problem = format!(
            "is not allowed because the mount path '{first}' is reserved; use another policy ID"
        );
        return Err(invalid(KV_ANNOTATION, problem));
    }
    Ok(())
}

fn check_auth_path(state: &State, role: &ResourceId) -> Result<(), InvalidAnnotation> {
    if matches!(role.kind(), ResourceKind::Group | ResourceKind::Layer | ResourceKind::User)
        && state.annotation(role, AUTH_PATH_ANNOTATION).is_some()
    {
        let problem = "applies only to the secret IDs of a host; add it to each host";
        return Err(invalid(AUTH_PATH_ANNOTATION, problem));
    }
    check_value(state, role, AUTH_PATH_ANNOTATION)
}

fn check_lifetimes(state: &State, role: &ResourceId) -> Result<(), InvalidAnnotation> {
    TOKEN_LIFETIMES.into_iter().try_for_each(|name| {
        if matches!(role.kind(), ResourceKind::Group | ResourceKind::Layer)
            && state.annotation(role, name).is_some()
        {
            return Err(invalid(name, "is not inherited by members; add it to each host or user"));
        }
        check_value(state, role, name)
    })
}

/// Refuses an invalid value, which causes only a warning for most annotations.
fn check_value(state: &State, id: &ResourceId, name: &str) -> Result<(), InvalidAnnotation> {
    if let Some(row) = state.annotation(id, name)
        && let Some(Mistake::Malformed(declared)) = annotation::check(id.kind(), name, &row.value)
    {
        return Err(invalid(name, format!("is '{:.100}'; specify {}", row.value, declared.syntax)));
    }
    Ok(())
}

fn invalid(name: &str, problem: impl Into<String>) -> InvalidAnnotation {
    InvalidAnnotation { name: name.to_owned(), problem: Reason::from_text(problem) }
}
