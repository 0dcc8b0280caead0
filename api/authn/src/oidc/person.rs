//! Finds the user for a verified ID token, and creates one if the service is set to.
//!
//! Only the issuer and the subject identify a person (OpenID Connect Core, 5.7). The name in the token selects the user at
//! the first login, which binds the two. After that, a new name leads to the same user, and a reused name does not.

use std::collections::BTreeSet;

use conclave_api_core::credentials::api_keys::{new_api_key, seal_api_key};
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_domain::access::admission::{is_admitted, is_granted};
use conclave_domain::access::rbac::Subject;
use conclave_domain::model::annotation::{OIDC_ID_CLAIM, value::NONE};
use conclave_domain::model::feature_level::IDENTITIES;
use conclave_domain::model::identity::IdentityCommand;
use conclave_domain::rules::identity::{branch_for_users, setting, user_suffix};
use conclave_domain::state::State;
use conclave_domain::types::id::{Id, ResourceId, ResourceKind, RoleId};
use serde_json::Value;

use crate::attempt::Denied;
use crate::binding;
use crate::jwt_verification::Claims;

const NAME_CHARS_MAX: usize = 100;
const NAMESAKES_MAX: usize = 100;

/// The user for a token.
pub(super) enum Person {
    /// With the stable ID, if the token has one.
    Known(RoleId, Option<String>),
    /// A login would create this user for this stable ID.
    New(RoleId, String),
}

impl Person {
    /// `named` is the role that the login claim names. The request must already have its mapped groups.
    pub(super) fn find(
        call: &mut RequestContext,
        webservice: &ResourceId,
        named: RoleId,
        claims: &Claims,
    ) -> Result<Self, Denied> {
        let version = call.version();
        let state = version.view().state;
        let claim = setting(state, webservice, OIDC_ID_CLAIM);
        if named.kind() != ResourceKind::User
            || claim == Some(NONE)
            || state.feature_level() < IDENTITIES
        {
            return Ok(Self::Known(named, None));
        }
        let id = stable_id(claims, claim.filter(|name| *name != "auto"));
        let is_taken = |user: &RoleId| match state.binding(user, webservice) {
            Some(own) => own.id.is_some(),
            None => {
                claim.is_none() && id.as_ref().is_some_and(|id| is_somebody_else(state, user, id))
            }
        };
        if let Some(user) =
            id.as_deref().and_then(|id| state.roles_bound_to(webservice, id).next().cloned())
        {
            return Ok(Self::Known(user, id));
        }
        match id.clone().zip(branch_for_users(state, webservice)) {
            Some((id, branch)) if state.role(&named).is_none() || is_taken(&named) || is_created(state, webservice, &named) => {
                let name = readable_name(&named, claims);
                Self::first_login(state, webservice, &branch, (&named, &name), id, &call.token_groups)
            }
            _ if is_taken(&named) => Err(Denied::new(
                "CONJ00002E Invalid credentials: the user is bound to another subject or issuer; delete the user if its name \
                 has been reused, or run `conclave authenticator rebind` if this is the same person; if each client of the provider \
                 has its own subjects, set oidc/id-claim to auto",
            )
            .for_role(&named)),
            _ => {
                binding::check_hold(state, webservice, &named, id.as_deref())?;
                Ok(Self::Known(named, id))
            }
        }
    }

    fn first_login(
        state: &State,
        webservice: &ResourceId,
        branch: &ResourceId,
        (named, name): (&RoleId, &str),
        id: String,
        groups: &[RoleId],
    ) -> Result<Self, Denied> {
        // A second user would escape the block and the factors of the one that another service knows.
        if let Some(user) =
            state.roles_with_id(&id).find(|user| user.account() == webservice.account())
        {
            return Ok(Self::Known(user.clone(), Some(id)));
        }
        if !groups.iter().any(|group| is_granted(state, group, webservice)) {
            let reason = format!(
                "CONJ00006E No user was created for '{name}', because none of its mapped groups has 'authenticate' privilege on {webservice}"
            );
            return Err(Denied::with_refusal(ApiError::FORBIDDEN, reason));
        }
        let suffix = user_suffix(branch.identifier());
        let candidates = std::iter::once(format!("{name}{suffix}"))
            .chain((2..=NAMESAKES_MAX).map(|number| format!("{name}-{number}{suffix}")));
        let users = candidates
            .filter_map(|name| Id::new(branch.account().clone(), ResourceKind::User, &name).ok());
        let (namesakes, free): (Vec<_>, Vec<_>) =
            users.partition(|user| state.role(user).is_some());
        let bound_id =
            |user: &RoleId| state.binding(user, webservice).and_then(|one| one.id.as_deref());
        let existing = namesakes.iter().chain(state.role(named).map(|_| named));
        let uncertain: BTreeSet<_> = existing
            .filter(|user| bound_id(user).is_none() || !is_somebody_else(state, user, &id))
            .collect();
        let rebound: Vec<_> = uncertain
            .iter()
            .copied()
            .filter(|user| is_created(state, webservice, user) && bound_id(user).is_none())
            .collect();
        match (&rebound[..], uncertain.first(), free.first()) {
            ([user], ..) => Ok(Self::Known((*user).clone(), Some(id))),
            (_, None, Some(user)) => Ok(Self::New(user.clone(), id)),
            (_, Some(user), _) => Err(Denied::new(format!(
                "CONJ00002E Invalid credentials: no user was created, because {user} may be the same person; \
                 rebind that user if it is, or else delete it"
            ))),
            (_, None, None) => Err(Denied::new(format!(
                "CONJ00007E No user can be created for '{name}'; delete the former users of that name"
            ))),
        }
    }

    /// Binds or creates the user.
    pub(super) async fn log_in(
        self,
        call: &mut RequestContext,
        webservice: &ResourceId,
    ) -> Result<RoleId, Denied> {
        match self {
            Self::Known(role, id) => {
                let version = call.version();
                let subject = Subject { role: &role, groups: &call.token_groups };
                if id.is_some() && is_admitted(version.view().state, subject, webservice) {
                    binding::bind(call, webservice, &role, id).await?;
                }
                Ok(role)
            }
            Self::New(user, id) => create(call, webservice, user, &id).await,
        }
    }
}

/// Only another value of the same claim from the same issuer shows that a user is not the person with this ID.
fn is_somebody_else(state: &State, user: &RoleId, id: &str) -> bool {
    let ids = || state.bindings(user).filter_map(|(_, binding)| binding.id.as_deref());
    ids().all(|other| other != id)
        && ids().any(|other| other.split('=').next() == id.split('=').next())
}

fn is_created(state: &State, webservice: &ResourceId, user: &RoleId) -> bool {
    state.binding(user, webservice).is_some_and(|binding| binding.is_creator)
}

async fn create(
    call: &mut RequestContext,
    webservice: &ResourceId,
    user: RoleId,
    id: &str,
) -> Result<RoleId, Denied> {
    let cipher = call.services.cipher()?;
    let key =
        new_api_key().and_then(|key| seal_api_key(&cipher, &user, &key)).map_err(ApiError::from)?;
    let command = IdentityCommand::CreateUser { user, id: id.to_owned(), key: key.into() };
    let failure = |why: &dyn std::fmt::Display| {
        Denied::new(format!("CONJ00007E The user cannot be created: {why}"))
    };
    binding::propose(call, webservice, command).await?.map_err(|rejection| failure(&rejection))?;
    call.refresh_view();
    let created = call.version().view().state.roles_bound_to(webservice, id).next().cloned();
    created.ok_or_else(|| failure(&"it has been deleted again"))
}

/// Microsoft Entra ID gives each client another `sub` for the same person, and all of them the same `oid`.
fn stable_id(claims: &Claims, configured: Option<&str>) -> Option<String> {
    let default =
        if text(claims, "tid").and(text(claims, "oid")).is_some() { "oid" } else { "sub" };
    let name = configured.unwrap_or(default);
    let number = || claims.get(name).filter(|value| value.is_number()).map(Value::to_string);
    let subject = text(claims, name).map(str::to_owned).or_else(number)?;
    Some(format!("{} {name}={subject}", text(claims, "iss")?.trim_end_matches('/')))
}

/// The login claim, unless that is an opaque ID.
fn readable_name(named: &RoleId, claims: &Claims) -> String {
    let is_opaque =
        ["sub", "oid"].iter().any(|name| text(claims, name) == Some(named.identifier()));
    let other = ["preferred_username", "email", "name"].iter().find_map(|name| text(claims, name));
    let name = other.filter(|_| is_opaque).unwrap_or(named.identifier());
    name.chars()
        .take(NAME_CHARS_MAX)
        .map(|c| if c.is_alphanumeric() || "-_.@+".contains(c) { c } else { '-' })
        .collect()
}

fn text<'a>(claims: &'a Claims, name: &str) -> Option<&'a str> {
    claims.get(name)?.as_str().filter(|text| !text.is_empty())
}
