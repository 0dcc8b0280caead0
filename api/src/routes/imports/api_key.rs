//! `PUT /api-keys/{account}/{kind}/{id}`: gives a new user or host the API key that it has on another server.

use conclave_api_core::credentials::api_keys::{api_key_digest, matches_digest, seal_api_key};
use conclave_api_core::error::ApiError;
use conclave_api_core::request::authorize::require_privilege;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::api_key_form::{REQUIREMENT, is_generated_api_key};
use conclave_api_types::imports::{ApiKeyImport, ExistingApiKey};
use conclave_authn::Registry;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::types::id::RoleId;
use zeroize::Zeroizing;

use crate::routes::authn::confirm_caller_could_log_in;

const BODY_BYTES_MAX: usize = 4 << 10;

pub(crate) async fn update(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<ApiResponse, ApiError> {
    let (role, is_dry_run) = (call.id()?, call.boolean("dryRun")?);
    set_audit_event(call, &role, !is_dry_run);
    confirm_caller_could_log_in(call, logins).await?;
    let caller = call
        .check_write(|view, caller| {
            let _permit = require_privilege(view.state, caller.as_subject(), "update", &role)?;
            // A stolen token must not be exchanged for a lasting credential.
            if caller.role == role { Err(ApiError::FORBIDDEN) } else { Ok(caller.role.clone()) }
        })
        .await?;
    let key = read_key(call).await?;
    let present = call.with_view(|view, _| {
        let stored = view.state.credential(&role).ok_or_else(|| ApiError::not_found(&role))?;
        Ok(ApiKeyImport {
            matches: matches_digest(key.as_bytes(), &stored.api_key_digest),
            replaceable: view.state.has_initial_credentials(&role)
                && !view.state.was_key_imported(&role, api_key_digest(key.as_bytes())),
        })
    })?;
    if is_dry_run || present.matches {
        call.refuse_ignored_input().await?;
        set_audit_event(call, &role, false);
        return Ok(ApiResponse::json(&present));
    }
    let sealed = seal_api_key(&*call.services.cipher()?, &role, &key)?;
    let id = call.command_id(&[0; 32])?;
    call.propose(id, Actor::Role(caller), Command::ImportApiKey(role, sealed)).await??;
    Ok(ApiResponse::json(&ApiKeyImport { matches: true, replaceable: false }))
}

/// Errors never quote the body.
async fn read_key(call: &mut RequestContext) -> Result<Zeroizing<String>, ApiError> {
    let body = call.take_body(BODY_BYTES_MAX).await?;
    let parsed = call.parse_json::<ExistingApiKey>(&body).ok();
    let key = parsed.map(|parsed| parsed.api_key.0);
    key.filter(|key| is_generated_api_key(key.as_bytes())).ok_or_else(|| {
        ApiError::InvalidArgument(format!(
            "the request body must be a JSON object whose 'api_key' has {REQUIREMENT}; send a key \
             that Conjur has generated, or rotate the key instead"
        ))
    })
}

/// A change is recorded as a rotation, because reports conclude from that who knows the key.
fn set_audit_event(call: &mut RequestContext, role: &RoleId, is_change: bool) {
    let user = call.user();
    let (operation, did, tried) = if is_change {
        ("rotate", "imported", "import")
    } else {
        ("compare", "compared", "compare")
    };
    call.audit_events.clear();
    call.add_audit_event(
        "api-key",
        operation,
        vec![("role".into(), role.to_text())],
        format!("{user} {did} the API key of {role}"),
        format!("{user} failed to {tried} the API key of {role}"),
    );
}
