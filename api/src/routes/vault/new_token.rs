//! Issues the tokens of Vault's API, and describes them to clients.

use conclave_api_core::credentials::access_token::{Provenance, TokenRestrictions, token_id};
use conclave_api_core::credentials::random::fill_random;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_domain::access::rbac::Subject;
use conclave_domain::model::feature_level::VAULT_MIGRATION;
use conclave_domain::rules::lease::{NO_PERIOD, PERIOD_ANNOTATION};
use conclave_domain::types::digest::{hex, sha256};
use conclave_domain::types::id::RoleId;
use serde_json::{Value, json};

use super::body::login_answer;
use crate::token_lifetime::Lifetime;

/// These tokens are valid below `/v1` only.
const AUDIENCE: &str = "/v1";

/// Responds to a login.
pub(super) async fn issue_for_login(
    call: &mut RequestContext,
    role: &RoleId,
    restrictions: TokenRestrictions<'_>,
) -> Result<ApiResponse, ApiError> {
    let version = call.version();
    let (state, holder) = (version.view().state, Subject { role, groups: restrictions.groups });
    let lifetime = Lifetime::of(state, &call.services.settings(), holder);
    if lifetime.period.is_none()
        && state.annotation(role, PERIOD_ANNOTATION).is_some_and(|period| period.value != NO_PERIOD)
    {
        call.warn(format!(
            "the token is not periodic, because {PERIOD_ANNOTATION} requires a valid number of seconds, a login \
             without groups from an identity provider, and a fully upgraded cluster"
        ));
    }
    issue(call, role, lifetime.at_login(call.token_lifetime_seconds), restrictions).await
}

/// Responds with a token that is valid for `seconds`, and while the role keeps its API key.
pub(super) async fn issue(
    call: &mut RequestContext,
    role: &RoleId,
    seconds: i64,
    restrictions: TokenRestrictions<'_>,
) -> Result<ApiResponse, ApiError> {
    call.refuse_ignored_protections()?;
    let version = call.version();
    let state = version.view().state;
    let found = state.account(role.account()).zip(state.credential(role));
    let (account, credential) = found.ok_or(ApiError::UNAUTHENTICATED)?;
    let mut random = [0; 16];
    fill_random(&mut random)?;
    let id = token_id(&hex(&random), credential);
    let (provenance, audience) = (Provenance::of(state, role), Some((AUDIENCE, id.as_str())));
    // Members of earlier releases refuse a token with this claim.
    let source = restrictions.source.filter(|_| state.feature_level() >= VAULT_MIGRATION);
    let restrictions = TokenRestrictions { provenance, audience, source, ..restrictions };
    let (cipher, key) = (call.services.cipher()?, &account.signing_key);
    let life = (call.now.seconds(), call.now.seconds() + seconds);
    let token =
        call.services.tokens.mint_restricted(&cipher, role, key, life, &restrictions).await?;
    let auth = describe(&token.compact, role, seconds, restrictions.parents.is_some());
    Ok(login_answer(call, &auth))
}

/// Names a token without disclosing it. Clients take a different accessor to mean a different token.
pub(super) fn accessor(token: &str) -> String {
    hex(&sha256(token.as_bytes())[..16])
}

/// A token's metadata. AppRole clients expect `role_name`, which is the last segment of a host's ID.
pub(super) fn metadata(login: &str) -> Value {
    match login.strip_prefix("host/").and_then(|id| id.rsplit('/').next()) {
        Some(name) => json!({ "role": login, "role_name": name }),
        None => json!({ "role": login }),
    }
}

/// The field `auth` of a response.
pub(super) fn describe(token: &str, role: &RoleId, seconds: i64, is_child: bool) -> Value {
    let login = role.to_login();
    json!({
        "client_token": token,
        "accessor": accessor(token),
        "policies": [login],
        "token_policies": [login],
        "identity_policies": null,
        "metadata": metadata(&login),
        "lease_duration": seconds,
        "renewable": !is_child,
        "entity_id": role.to_string(),
        "token_type": "batch",
        "orphan": !is_child,
        "mfa_requirement": null,
        "num_uses": 0,
    })
}
