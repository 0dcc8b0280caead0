//! `POST /accounts`: creates an account, owned by the caller. Its administrator's API key is
//! returned only once.

use std::sync::Arc;

use conclave_api_core::credentials::api_keys::new_account;
use conclave_api_core::credentials::error::CredentialError;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::authn::Account;
use conclave_domain::access::rbac::admin_role;
use conclave_domain::model::command::Actor;
use conclave_domain::types::digest::sha256;
use conclave_domain::types::id::AccountName;
use http::StatusCode;

pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    super::add_audit_event(call, "add", None);
    call.check_write(|view, caller| {
        super::require_privilege(view.state, caller.as_subject(), "execute")
    })
    .await?;
    let parameters = call.take_params().await?;
    let text = parameters.non_blank("id").ok_or(ApiError::ParameterMissing { name: "id" })?;
    let account = parse_account_name(text)?;
    call.audit_events.clear();
    super::add_audit_event(call, "add", Some(text));
    let cipher: Arc<_> = call.services.cipher()?;
    let admin = admin_role(&account);
    let id = call.command_id(&sha256(text.as_bytes()))?;
    if let Some(Ok(_made)) = call.previous_reply(&id)? {
        return Ok(response(text, &call.valid_api_key_of_command(&cipher, &id, &admin)?));
    }
    // Check before generating the RSA key, which is slow.
    call.check_write(|view, caller| {
        super::require_privilege(view.state, caller.as_subject(), "execute")?;
        match view.state.account(&account) {
            None if !account.is_internal() => Ok(()),
            _ => Err(ApiError::Conflict { what: "account".to_owned(), id: account.to_string() }),
        }
    })
    .await?;
    let (making, sealing) = (account.clone(), cipher.clone());
    let created: Result<_, CredentialError> =
        tokio::task::spawn_blocking(move || new_account(&sealing, &making))
            .await
            .map_err(|error| ApiError::Internal(format!("cannot create the account: {error}")))?;
    let (command, key) = created?;
    let actor = Actor::Role(call.caller()?.role.clone());
    call.propose(id, actor, command).await??;
    let key = call.created_api_key(&cipher, &id, &admin, key).await?;
    Ok(response(text, &key))
}

/// The account's name and key, zeroized after sending.
fn response(text: &str, key: &str) -> ApiResponse {
    ApiResponse::secret_json(&Account { id: text.to_owned(), api_key: key.to_owned().into() })
        .status(StatusCode::CREATED)
}

/// Parses an account name, with Conjur's error texts.
fn parse_account_name(text: &str) -> Result<AccountName, ApiError> {
    let foreign: String = text.chars().filter(|c| *c == ':' || c.is_whitespace()).collect();
    if !foreign.is_empty() {
        return Err(ApiError::InvalidArgument(format!(
            "account name {text:?} contains invalid characters ({foreign})"
        )));
    }
    AccountName::new(text)
        .map_err(|_not_a_name| ApiError::InvalidArgument(format!("Invalid account: {text}")))
}
