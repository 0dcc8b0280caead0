//! Enrolment of hosts with a host factory token: which ids they may have, and the resulting events.
//!
//! As in Conjur, the id is absolute, not relative to the factory's policy. An id below an existing
//! policy must be at or below the factory's own policy. Otherwise the token of one team could
//! create a host in another team's branch, which that team's policies might trust.

use ipnet::IpNet;

use super::legacy;
use crate::access::rbac::root_policy;
use crate::model::annotation::{self, Syntax};
use crate::model::event::Event;
use crate::model::feature_level::{DECLARED_ANNOTATIONS, DISABLED_HOSTS, NEWEST};
use crate::model::outcome::Rejection;
use crate::model::outcome::reason::{self, Reason};
use crate::model::records::{Annotation, Credential, MembershipKey, NewApiKey};
use crate::state::State;
use crate::types::id::{Id, ResourceId, ResourceKind, RoleId};

/// Most expired tokens that one command deletes.
pub const SWEEP_TOKENS_MAX: usize = 1000;

/// The annotation of a factory that lists the privileged annotations that its hosts may give themselves. A name that
/// ends in `*` stands for all that begin like it.
pub const ALLOWED_ANNOTATIONS: &str = annotation::HOST_FACTORY_ALLOWED;

/// Whether an enrolment creates a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EnrolmentKind {
    /// The host is created.
    New,
    /// The factory already owns the host, which gets a new API key.
    Existing,
}

/// Checks whether a factory may enrol a host with this id.
///
/// # Errors
/// [`Rejection::Invalid`] if the id is not allowed for this factory, or the host is disabled;
/// [`Rejection::Forbidden`] if the host exists and the factory does not own it.
pub fn validate_enrolment(
    state: &State,
    factory: &RoleId,
    host: &RoleId,
) -> Result<EnrolmentKind, Rejection> {
    let invalid = || Rejection::Invalid(reason::invalid_host_id(host.identifier()));
    let identifier = host.identifier();
    let named = identifier.strip_prefix('/').unwrap_or(identifier);
    if host.kind() != ResourceKind::Host
        || host.account() != factory.account()
        || named.starts_with("conjur/")
    {
        return Err(invalid());
    }
    if let Some(present) = state.resource(host) {
        if present.owner == *factory {
            // The new key would start to work as soon as the host is enabled.
            if state.credential(host).is_some_and(Credential::is_disabled)
                && state.feature_level() >= DISABLED_HOSTS
            {
                return Err(Rejection::Invalid(reason::host_disabled(host)));
            }
            return Ok(EnrolmentKind::Existing);
        }
        return Err(Rejection::Forbidden {
            role: factory.clone(),
            privilege: "update".to_owned(),
            resource: host.clone(),
        });
    }
    if !is_valid_host_id(identifier) || !is_in_branch(state, factory, host) {
        return Err(invalid());
    }
    Ok(EnrolmentKind::New)
}

/// Whether a new host of some factory can have this identifier.
pub fn is_valid_host_id(identifier: &str) -> bool {
    !identifier.starts_with("conjur/")
        && !identifier.split('/').any(|segment| matches!(segment, "" | "." | ".."))
}

/// Checks the annotations of a new host by the rules of the cluster's feature level.
///
/// # Errors
/// [`Rejection::Invalid`] with the first privileged one that the factory does not allow, or whose value is invalid.
pub fn validate_annotations(
    state: &State,
    factory: &RoleId,
    annotations: &[(String, String)],
) -> Result<(), Rejection> {
    // A reply is replicated state, so it cannot contain the wording of the syntax.
    validate_at(state.feature_level(), state, factory, annotations, |reason, _| reason)
}

/// Like [`validate_annotations`], but by the newest rules, which apply to requests at every feature level.
///
/// # Errors
/// As [`validate_annotations`].
pub fn validate_requested_annotations(
    state: &State,
    factory: &RoleId,
    annotations: &[(String, String)],
) -> Result<(), Rejection> {
    validate_at(NEWEST, state, factory, annotations, |reason, syntax| {
        reason.then(Reason::from_text(format!(": {syntax}")))
    })
}

fn validate_at(
    level: u32,
    state: &State,
    factory: &RoleId,
    annotations: &[(String, String)],
    explain: fn(Reason, Syntax) -> Reason,
) -> Result<(), Rejection> {
    let allowed = state.annotation(factory, ALLOWED_ANNOTATIONS).map_or("", |list| &list.value);
    let refusal = annotations.iter().find_map(|(name, value)| {
        let syntax = if level >= DECLARED_ANNOTATIONS {
            annotation::privileged_on_host(name, level)?
        } else {
            legacy::is_privileged(name).then_some(Syntax::Text)?
        };
        if !is_listed(allowed, name) {
            return Some(reason::privileged_annotation(name, factory, ALLOWED_ANNOTATIONS));
        }
        (!syntax.accepts(value)).then(|| {
            let (name, value) = (format!("{name:.100}"), format!("{value:.100}"));
            explain(reason::malformed_annotation(name, value), syntax)
        })
    });
    refusal.map_or(Ok(()), |reason| Err(Rejection::Invalid(reason)))
}

/// Whether a value of [`ALLOWED_ANNOTATIONS`] includes a name.
pub fn is_listed(allowed: &str, name: &str) -> bool {
    allowed.split(|one: char| one == ',' || one.is_whitespace()).any(|pattern| {
        pattern.strip_suffix('*').map_or(pattern == name, |start| name.starts_with(start))
    })
}

/// The value of an annotation, unless a host has chosen it without its factory's permission. Before a release gives
/// a name a meaning, an enrolling host can set it freely.
pub fn permitted_annotation<'a>(state: &'a State, role: &RoleId, name: &str) -> Option<&'a str> {
    let found = state.annotation(role, name)?;
    let factory = &state.resource(role)?.owner;
    let is_permitted = found.policy.is_some()
        || factory.kind() != ResourceKind::HostFactory
        || state
            .annotation(factory, ALLOWED_ANNOTATIONS)
            .is_some_and(|list| is_listed(&list.value, name));
    is_permitted.then_some(found.value.as_str())
}

/// Whether the nearest policy above the host's id, if any, is the factory's policy or below it.
fn is_in_branch(state: &State, factory: &RoleId, host: &RoleId) -> bool {
    let branch = factory.identifier().rsplit_once('/').map_or("", |(branch, _)| branch);
    if branch.is_empty() && is_owned_by_root(state, factory) {
        return true;
    }
    let mut at = host.identifier();
    while let Some((above, _)) = at.rsplit_once('/') {
        at = above;
        let policy = Id::new(host.account().clone(), ResourceKind::Policy, above);
        if policy.is_ok_and(|policy| state.resource(&policy).is_some()) {
            let below = above.strip_prefix(branch).filter(|_| !branch.is_empty());
            return below.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        }
    }
    true
}

/// Whether a factory is owned by the root policy or its owner, and so may enrol hosts anywhere.
fn is_owned_by_root(state: &State, factory: &RoleId) -> bool {
    let root = root_policy(factory.account());
    let (Some(factory), Some(record)) = (state.resource(factory), state.resource(&root)) else {
        return false;
    };
    factory.owner == root || factory.owner == record.owner
}

/// The layers that a factory's hosts join, sorted: those that the factory itself is a member of.
pub fn layers(state: &State, factory: &ResourceId) -> Vec<RoleId> {
    let rows = state.grants_to(factory).into_iter();
    rows.filter(|(key, _)| key.role.kind() == ResourceKind::Layer)
        .map(|(key, _)| key.role)
        .collect()
}

/// The events that create a host: owned by the factory, in these layers, and declared by no policy.
pub(crate) fn enrolment_events(
    factory: &RoleId,
    host: &RoleId,
    key: &NewApiKey,
    layers: Vec<RoleId>,
    restricted_to: &[IpNet],
    annotations: &[(String, String)],
) -> Vec<Event> {
    let mut events = vec![
        Event::RoleAdded { role: host.clone(), policy: None },
        Event::CredentialCreated {
            role: host.clone(),
            key: key.clone(),
            restricted_to: restricted_to.to_vec(),
        },
        Event::ResourceAdded { resource: host.clone(), owner: factory.clone(), policy: None },
    ];
    events.extend(layers.into_iter().map(|layer| Event::MembershipAdded {
        key: MembershipKey { role: layer, member: host.clone(), ownership: false },
        admin_option: false,
        policy: None,
    }));
    events.extend(annotations.iter().map(|(name, value)| Event::AnnotationSet {
        resource: host.clone(),
        name: name.clone(),
        annotation: Annotation { value: value.clone(), policy: None },
    }));
    events
}
