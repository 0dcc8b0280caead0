//! The namespace, the token and the CA of a request to Vault's API.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::settings::Settings;
use conclave_domain::model::pki::records::CaId;
use conclave_domain::state::State;
use conclave_domain::types::id::AccountName;
use http::{HeaderMap, StatusCode};

/// The account: that of the header, of the settings, or the only one.
pub(crate) fn account(call: &mut RequestContext) -> Result<AccountName, ApiError> {
    let version = call.version();
    account_in(version.view().state, &call.headers, &call.services.settings())
}

/// As [`account`], for a request that has no route yet.
pub(crate) fn account_in(
    state: &State,
    headers: &HeaderMap,
    settings: &Settings,
) -> Result<AccountName, ApiError> {
    let named = headers.get("x-vault-namespace").and_then(|name| name.to_str().ok());
    let named = named.map(|name| name.trim_matches('/'));
    if let Some(name) = named.filter(|name| !name.is_empty()) {
        let known = AccountName::new(name).ok();
        return known.ok_or_else(|| denied("no such namespace"));
    }
    if let Some(account) = settings.vault_account.clone() {
        return Ok(account);
    }
    let mut accounts = state.accounts().filter(|(name, _)| !name.is_internal());
    let first = accounts.next().map(|(name, _)| name.clone());
    let only = first.filter(|_| accounts.next().is_none());
    only.ok_or_else(|| {
        super::body::refused(
            "multiple accounts exist; specify one as the namespace, or set vault.account",
        )
    })
}

/// The request's token.
pub(crate) fn token(call: &RequestContext) -> Option<&str> {
    let token = call.header("x-vault-token").or_else(|| call.bearer_token())?.trim();
    (!token.is_empty()).then_some(token)
}

/// Whether the same login may succeed later, or at another node.
pub(super) fn is_for_now(error: &ApiError) -> bool {
    matches!(
        error,
        ApiError::TooManyFailures { .. }
            | ApiError::Unavailable { .. }
            | ApiError::CodeNeedsVoter { .. }
            | ApiError::MethodNotAllowed(_)
    )
}

pub(super) fn denied(text: &str) -> ApiError {
    ApiError::Plain(StatusCode::FORBIDDEN, text.to_owned())
}

/// The CA that the path names as a mount.
pub(super) fn ca_in_path(call: &mut RequestContext) -> Result<CaId, ApiError> {
    let path = call.params.issuer.as_deref().ok_or(ApiError::NOT_FOUND)?;
    // A CA has one issuer, which Vault calls `default`.
    let name = path.strip_suffix("/issuer/default").unwrap_or(path).to_owned();
    Ok(CaId { account: account(call)?, name })
}

/// Adds the audit event of a request.
pub(super) fn add_event(call: &mut RequestContext, operation: &'static str, ca: &CaId, did: &str) {
    let user = call.user();
    call.add_audit_event(
        "certificate",
        operation,
        vec![("ca".into(), ca.to_string())],
        format!("{user} {did} {ca}"),
        format!("{user} failed to perform the {operation} operation on {ca}"),
    );
}
