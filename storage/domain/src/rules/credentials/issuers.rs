//! Records who has issued or reset a role's credentials, because they can keep them after they lose that privilege. The
//! same holds for a delegate who has chosen the provider, the keys or the directory of an authenticator.
//!
//! A role's own changes remove nobody, since an issuer could have made them. Only another role does, by replacing the API
//! key while there is no password.

use crate::access::admission::{SERVICE_PREFIX, is_authenticator};
use crate::access::governance::{governs_account, users_behind};
use crate::access::rbac::{Subject, admin_role};
use crate::model::annotation::{LDAP_HOST, LDAP_PREFIX, LDAP_URI};
use crate::model::effect::{Effect, Row, RowKey};
use crate::model::event::Event;
use crate::model::factor::FactorEvent;
use crate::model::feature_level::IDENTITIES;
use crate::model::identity::CredentialIssuers;
use crate::state::State;
use crate::types::id::{ResourceId, ResourceKind, RoleId};

/// The writes that follow from an entry's events, which `state` already contains.
#[expect(clippy::wildcard_enum_match_arm, reason = "no other event issues a credential")]
pub(crate) fn consequences(
    state: &State,
    actor: Option<Subject<'_>>,
    events: &[Event],
) -> Vec<Effect> {
    let Some(actor) = actor.filter(|_| state.feature_level() >= IDENTITIES) else {
        return Vec::new();
    };
    let effects = events.iter().filter_map(|event| match event {
        // Pipelines declare hosts by the thousand, and no person is involved.
        Event::CredentialCreated { role, .. }
            if [role.kind(), actor.role.kind()].contains(&ResourceKind::User) =>
        {
            record(state, role, with_issuers(state, actor.role))
        }
        Event::ApiKeyRotated { role, .. } => {
            reset(state, actor.role, role, state.credential(role)?.password_hash.is_none())
        }
        Event::Factor(role, FactorEvent::Removed(None)) => reset(state, actor.role, role, false),
        Event::SecretVersionAdded { resource, .. }
            if resource.identifier().starts_with(SERVICE_PREFIX) =>
        {
            configure(state, actor, resource)
        }
        Event::AnnotationSet { resource, name, .. }
        | Event::AnnotationRemoved { resource, name }
            if is_authenticator(resource) =>
        {
            annotate(state, actor, resource, name)
        }
        _ => None,
    });
    effects.collect()
}

fn reset(state: &State, actor: &RoleId, role: &RoleId, replaces_all: bool) -> Option<Effect> {
    if actor == role {
        return None;
    }
    let mut issuers = with_issuers(state, actor);
    issuers.extend(state.credential_issuers(role).filter(|_| !replaces_all).cloned());
    if (actor.kind(), role.kind()) == (ResourceKind::Host, ResourceKind::User) {
        issuers.extend(users_behind(state, actor));
    }
    record(state, role, issuers)
}

fn configure(state: &State, actor: Subject<'_>, setting: &ResourceId) -> Option<Effect> {
    let is_delegate = !governs_account(state, actor, setting.account());
    record(state, setting, is_delegate.then(|| actor.role.clone()).into_iter().collect())
}

/// A filter can choose who logs in, too. An administrator adopts all of these settings by stating the server.
fn annotate(
    state: &State,
    actor: Subject<'_>,
    webservice: &ResourceId,
    name: &str,
) -> Option<Effect> {
    if !name.starts_with(LDAP_PREFIX) {
        None
    } else if governs_account(state, actor, webservice.account()) {
        record(state, webservice, CredentialIssuers::new())
            .filter(|_| [LDAP_URI, LDAP_HOST].contains(&name))
    } else {
        record(
            state,
            webservice,
            state.credential_issuers(webservice).chain([actor.role]).cloned().collect(),
        )
    }
}

/// The actor's own issuers are copied, because they could delete the actor.
fn with_issuers(state: &State, actor: &RoleId) -> CredentialIssuers {
    state
        .credential_issuers(actor)
        .chain([actor])
        .filter(|one| one.kind().has_credentials())
        .cloned()
        .collect()
}

fn record(state: &State, id: &ResourceId, mut issuers: CredentialIssuers) -> Option<Effect> {
    // `admin` controls everything anyway.
    issuers.remove(&admin_role(id.account()));
    issuers.remove(id);
    if issuers.iter().eq(state.credential_issuers(id)) || state.resource(id).is_none() {
        None
    } else if issuers.is_empty() {
        Some(Effect::Delete(RowKey::CredentialIssuers(id.clone())))
    } else {
        Some(Effect::put(Row::CredentialIssuers(id.clone(), issuers)))
    }
}
