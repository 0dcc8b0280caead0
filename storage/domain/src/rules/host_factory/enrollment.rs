//! Enrolment of hosts with a host factory token: which ids they may have, and the resulting events.
//!
//! As in Conjur, the id is absolute, not relative to the factory's policy. An id below an existing
//! policy must be at or below the factory's own policy. Otherwise the token of one team could
//! create a host in another team's branch, which that team's policies might trust.

use crate::access::rbac::root_policy;
use crate::model::event::Event;
use crate::model::outcome::Rejection;
use crate::model::outcome::reason;
use crate::model::records::{Annotation, MembershipKey, NewApiKey};
use crate::state::State;
use crate::types::id::{Id, ResourceId, ResourceKind, RoleId};

/// Most expired tokens that one command deletes.
pub const SWEEP_TOKENS_MAX: usize = 1000;

/// The annotation of a factory that lists the privileged annotations that its hosts may give themselves. A name that
/// ends in `*` stands for all that begin like it.
pub const ALLOWED_ANNOTATIONS: &str = "host-factory/allowed-annotations";

/// The beginnings of the annotations of a host that decide who can log in as it, and which names it gets certificates
/// for.
const PRIVILEGED_PREFIXES: [&str; 4] = ["authn-", "authn/", "kubernetes/", "ca/"];

/// The beginnings of further privileged annotations, which the log accepts. They decide a host's AppRole login and the
/// lifetime of its Vault tokens.
const PRIVILEGED_IN_REQUESTS: [&str; 1] = ["vault/"];

/// Conjur's clients send it to ask for an API key, which every enrolled host gets.
const API_KEY_REQUEST: &str = "authn/api-key";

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
/// [`Rejection::Invalid`] if the id is not allowed for this factory; [`Rejection::Forbidden`] if the
/// host exists and the factory does not own it.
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
            return Ok(EnrolmentKind::Existing);
        }
        return Err(Rejection::Forbidden {
            role: factory.clone(),
            privilege: "update".to_owned(),
            resource: host.clone(),
        });
    }
    let is_invalid_segment = |segment: &str| matches!(segment, "" | "." | "..");
    if identifier.split('/').any(is_invalid_segment) || !is_in_branch(state, factory, host) {
        return Err(invalid());
    }
    Ok(EnrolmentKind::New)
}

/// Checks that the factory allows each privileged annotation of a new host.
///
/// # Errors
/// [`Rejection::Invalid`] with the first one that it does not allow.
pub fn validate_annotations(
    state: &State,
    factory: &RoleId,
    annotations: &[(String, String)],
) -> Result<(), Rejection> {
    validate_prefixes(state, factory, annotations, &PRIVILEGED_PREFIXES)
}

/// Like [`validate_annotations`], with the stricter rule that applies before a command is proposed.
///
/// # Errors
/// [`Rejection::Invalid`] with an annotation that the factory does not allow.
pub fn validate_requested_annotations(
    state: &State,
    factory: &RoleId,
    annotations: &[(String, String)],
) -> Result<(), Rejection> {
    validate_annotations(state, factory, annotations)?;
    validate_prefixes(state, factory, annotations, &PRIVILEGED_IN_REQUESTS)
}

fn validate_prefixes(
    state: &State,
    factory: &RoleId,
    annotations: &[(String, String)],
    prefixes: &[&str],
) -> Result<(), Rejection> {
    let allowed = state.annotation(factory, ALLOWED_ANNOTATIONS).map_or("", |list| &list.value);
    let is_allowed = |name: &str| {
        allowed.split(|one: char| one == ',' || one.is_whitespace()).any(|pattern| {
            pattern.strip_suffix('*').map_or(pattern == name, |start| name.starts_with(start))
        })
    };
    let is_privileged = |name: &str| {
        name != API_KEY_REQUEST && prefixes.iter().any(|start| name.starts_with(start))
    };
    match annotations.iter().find(|(name, _)| is_privileged(name) && !is_allowed(name)) {
        Some((name, _)) => Err(Rejection::Invalid(reason::privileged_annotation(
            name,
            factory,
            ALLOWED_ANNOTATIONS,
        ))),
        None => Ok(()),
    }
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
    let rows = state.memberships(factory).into_iter();
    rows.filter(|(key, _)| key.role.kind() == ResourceKind::Layer && !key.ownership)
        .map(|(key, _)| key.role)
        .collect()
}

/// The events that create a host: owned by the factory, in its layers, and declared by no policy.
pub(crate) fn enrolment_events(
    state: &State,
    factory: &RoleId,
    host: &RoleId,
    key: &NewApiKey,
    annotations: &[(String, String)],
) -> Vec<Event> {
    let mut events = vec![
        Event::RoleAdded { role: host.clone(), policy: None },
        Event::CredentialCreated {
            role: host.clone(),
            key: key.clone(),
            restricted_to: Vec::new(),
        },
        Event::ResourceAdded { resource: host.clone(), owner: factory.clone(), policy: None },
    ];
    events.extend(layers(state, factory).into_iter().map(|layer| Event::MembershipAdded {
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
