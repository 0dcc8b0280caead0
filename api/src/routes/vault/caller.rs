//! The namespace and the caller of a request to Vault's API.

use conclave_domain::id::AccountName;
use conclave_domain::service_ca::acme::records::SpentId;
use conclave_domain::service_ca::records::CaId;
use http::StatusCode;

use crate::connect::port::CaCaller;
use crate::digest::sha256;
use crate::error::ApiError;
use crate::request::context::RequestContext;
use crate::request::token_caller::identify_token;

/// The account: that of the header, of the settings, or the only one.
pub(super) fn account(call: &mut RequestContext) -> Result<AccountName, ApiError> {
    let named = call.header("x-vault-namespace").map(|name| name.trim_matches('/').to_owned());
    if let Some(name) = named.filter(|name| !name.is_empty()) {
        let known = AccountName::new(&name).ok();
        return known.ok_or_else(|| denied("no such namespace"));
    }
    if let Some(account) = call.services.settings().vault_account.clone() {
        return Ok(account);
    }
    let only = call.with_unauthenticated_view(|view| {
        let mut accounts = view.state.accounts().filter(|(name, _)| !name.is_internal());
        let first = accounts.next().map(|(name, _)| name.clone());
        Ok(first.filter(|_| accounts.next().is_none()))
    })?;
    only.ok_or_else(|| {
        super::body::refused(
            "there are several accounts: name one as the namespace, or set vault.account",
        )
    })
}

/// The request's token.
pub(super) fn token(call: &RequestContext) -> Option<String> {
    let bearer = || {
        let (scheme, token) = call.header("authorization")?.split_once(' ')?;
        scheme.eq_ignore_ascii_case("bearer").then_some(token)
    };
    let token = call.header("x-vault-token").or_else(bearer)?.trim();
    (!token.is_empty()).then(|| token.to_owned())
}

/// A token as the state remembers those that were given back.
pub(super) fn spent_id(account: &AccountName, token: &str) -> SpentId {
    let mut value = [0; 16];
    // A signature can be written in several ways, what it signs in one.
    let signed = token.rsplit_once('.').map_or(token, |(signed, _signature)| signed);
    value.copy_from_slice(&sha256(signed.as_bytes())[..16]);
    SpentId { account: account.clone(), value }
}

/// The caller, who needs a valid token.
pub(super) async fn identify(call: &mut RequestContext) -> Result<CaCaller, ApiError> {
    let account = account(call)?;
    let token = token(call).ok_or_else(|| denied("permission denied"))?;
    let spent = spent_id(&account, &token);
    let is_spent = call
        .with_unauthenticated_view(|view| Ok(view.state.service_cas().acme().is_spent(&spent)))?;
    if is_spent {
        return Err(denied("permission denied"));
    }
    let caller = identify_token(call, &account, &token)
        .await
        .map_err(|error| if is_for_now(&error) { error } else { denied("permission denied") })?;
    if *caller.role.account() == account { Ok(caller) } else { Err(denied("permission denied")) }
}

/// Whether the same login may succeed later.
pub(super) fn is_for_now(error: &ApiError) -> bool {
    matches!(error, ApiError::TooManyFailures { .. } | ApiError::Unavailable { .. })
}

pub(super) fn denied(text: &str) -> ApiError {
    ApiError::Plain(StatusCode::FORBIDDEN, text.to_owned())
}

/// The CA that the path names as a mount.
pub(super) fn ca_in_path(call: &mut RequestContext) -> Result<CaId, ApiError> {
    let name = call.params.issuer.clone().ok_or(ApiError::NOT_FOUND)?;
    Ok(CaId { account: account(call)?, name })
}

/// Adds the audit event of a request.
pub(super) fn add_event(
    call: &mut RequestContext,
    caller: &CaCaller,
    operation: &'static str,
    ca: &CaId,
    did: &str,
) {
    let user = caller.role.to_string();
    call.add_audit_event(
        "certificate",
        operation,
        vec![("ca".into(), ca.to_string())],
        format!("{user} {did} {ca}"),
        format!("{user} was refused: {operation} {ca}"),
    );
    if let Some(event) = call.audit_events.last_mut() {
        event.user = Some(user);
    }
}
