//! `/issuers…`: issuers of dynamic secrets. Their credentials are sealed here, and responses show
//! only the key's id.

mod body;
pub(crate) mod create;
mod credentials;
pub(crate) mod delete;
pub(crate) mod list;
pub(crate) mod show;
pub(crate) mod update;

use conclave_api_core::audit::AuditEvent;
use conclave_api_core::credentials::seal_labels::issuer_label;
use conclave_api_core::error::ApiError;
use conclave_api_core::ports::{Cipher, Secret};
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::wire::json::{SecretJson, to_zeroizing_vec};
use conclave_api_core::wire::time;
use conclave_api_types::issuers;
use conclave_domain::access::rbac::{self, Subject};
use conclave_domain::model::issuer::ISSUERS_POLICY;
use conclave_domain::model::records::{Issuer, IssuerKey};
use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, Id, ResourceId, ResourceKind};
use conclave_policy::dynamic::{self, aws_issuer};
use http::StatusCode;
use serde_json::Value;
use zeroize::Zeroize;

/// Replaces secrets in responses.
const MASK: &str = "*****";

fn seal_credentials(
    cipher: &Cipher,
    key: &IssuerKey,
    data: &SecretJson,
) -> Result<conclave_domain::model::records::Sealed, ApiError> {
    cipher
        .seal_labelled(
            &issuer_label(key),
            &Secret::new(std::mem::take(&mut *to_zeroizing_vec(data))),
        )
        .map_err(|fault| {
            ApiError::Internal(format!("cannot encrypt the {}: {fault}", issuer_label(key)))
        })
}

/// An issuer's document, with its secret masked.
fn document(
    cipher: &Cipher,
    key: &IssuerKey,
    issuer: &Issuer,
) -> Result<issuers::Issuer, ApiError> {
    #[expect(clippy::disallowed_methods, reason = "the secret is masked below")]
    let opened = cipher.open_labelled(&issuer_label(key), &issuer.data).map_err(|fault| {
        ApiError::Internal(format!("cannot decrypt the {}: {fault}", issuer_label(key)))
    })?;
    let mut data = SecretJson(serde_json::from_slice(opened.expose_secret()).unwrap_or_default());
    if let Some(Value::String(secret)) = data.0.get_mut("secret_access_key") {
        secret.zeroize();
        secret.push_str(MASK);
    }
    Ok(issuers::Issuer {
        id: key.issuer.clone(),
        account: key.account.to_string(),
        max_ttl: issuer.max_ttl,
        r#type: issuer.kind.clone(),
        data: data.0.take(),
        created_at: time::with_offset(issuer.created_at),
        modified_at: time::with_offset(issuer.modified_at),
    })
}

/// A policy below [`ISSUERS_POLICY`], or that policy itself.
fn issuer_policy(account: &AccountName, below: Option<&str>) -> Result<ResourceId, ApiError> {
    let identifier =
        below.map_or_else(|| ISSUERS_POLICY.to_owned(), |name| format!("{ISSUERS_POLICY}/{name}"));
    Id::new(account.clone(), ResourceKind::Policy, &identifier)
        .map_err(|_too_long| ApiError::NOT_FOUND)
}

/// The issuer in the path.
fn issuer_key_in_path(call: &RequestContext) -> Result<IssuerKey, ApiError> {
    let account = call.account()?.clone();
    Ok(IssuerKey { account, issuer: call.params.name.clone().unwrap_or_default() })
}

fn not_found(key: &IssuerKey) -> ApiError {
    ApiError::IssuerMissing { id: key.issuer.clone() }
}

fn bad_request(message: impl Into<String>) -> ApiError {
    ApiError::BadRequest(message.into())
}

/// 403 without a body.
const FORBIDDEN: ApiError = ApiError::Empty(StatusCode::FORBIDDEN);

/// Requires `update` on the base policy. A caller who cannot see that policy finds no issuer.
fn require_update(
    state: &State,
    caller: Subject<'_>,
    base: &ResourceId,
    key: &IssuerKey,
) -> Result<(), ApiError> {
    if rbac::is_allowed(state, caller, "update", base) {
        Ok(())
    } else if rbac::is_visible(state, caller, base) {
        Err(FORBIDDEN)
    } else {
        Err(not_found(key))
    }
}

/// Adds the audit event.
fn add_audit_event(
    call: &mut RequestContext,
    operation: &'static str,
    key: &IssuerKey,
    did: &str,
    tried: &str,
) {
    let user = call.user();
    let name = format!("{}:issuer:{}", key.account, key.issuer);
    call.audit_events.push(AuditEvent {
        message_id: "issuer",
        operation: operation.into(),
        user: Some(user.clone()),
        subject: vec![
            ("account".into(), key.account.to_string()),
            ("issuer".into(), key.issuer.clone()),
        ],
        success_message: format!("{user} {did} {name}"),
        failure_message: format!("{user} tried to {tried} {name}"),
        ..AuditEvent::default()
    });
}

/// The variables of an account that get their values from an issuer.
fn variables_of_issuer<'a>(
    state: &'a State,
    key: &'a IssuerKey,
) -> impl Iterator<Item = &'a ResourceId> {
    let variables = state.resources_with_prefix(&key.account, dynamic::DYNAMIC_PREFIX);
    variables.map(|(id, _)| id).filter(|id| {
        let issuer = state.annotation(id, dynamic::ISSUER_ANNOTATION);
        issuer.is_some_and(|issuer| issuer.value == key.issuer)
    })
}
