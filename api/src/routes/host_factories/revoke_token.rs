//! `DELETE /host_factory_tokens/{token}`: revokes a host factory token.

use conclave_api_core::credentials::api_keys::api_key_digest;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_domain::access::rbac;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::outcome::Rejection;
use http::StatusCode;

/// Audit reason. It must not contain the token, not even a mistyped one.
const TOKEN_NOT_FOUND: &str = "no such host factory token";

pub(crate) async fn delete(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let token = call.params.token.take().unwrap_or_default();
    let digest = api_key_digest(token.as_bytes());
    let user = call.user();
    let (did, tried) = (
        format!("{user} revoked a host factory token"),
        format!("{user} tried to revoke a host factory token"),
    );
    call.add_audit_event("host-factory", "revoke-token", Vec::new(), did, tried);
    let missing = || ApiError::RecordMissing {
        kind: "host_factory_token".to_owned(),
        account: "*".to_owned(),
        identifier: token.to_string(),
    };
    let now = call.now;
    let found = call
        .check_write(|view, caller| {
            let known = view.state.host_factory_token(&digest);
            let known = known.filter(|known| known.expires_at > now).ok_or_else(missing)?;
            if !rbac::is_visible(view.state, caller.as_subject(), &known.factory) {
                return Err(missing());
            }
            let may = rbac::is_allowed(view.state, caller.as_subject(), "update", &known.factory);
            if may {
                Ok((caller.role.clone(), known.factory.clone()))
            } else {
                Err(ApiError::FORBIDDEN)
            }
        })
        .await;
    let (caller, factory) = match found {
        Ok(found) => found,
        Err(refusal) => {
            if matches!(refusal, ApiError::RecordMissing { .. }) {
                call.audit_reason = Some(TOKEN_NOT_FOUND.into());
            }
            return Err(refusal);
        }
    };
    if let Some(event) = call.audit_events.first_mut() {
        event.subject = vec![("resource".into(), factory.to_string())];
    }
    let id = call.command_id(&digest.0)?;
    let command = Command::RevokeHostFactoryToken { digest };
    match call.propose(id, Actor::Role(caller), command).await? {
        Ok(_done) => Ok(ApiResponse::empty(StatusCode::NO_CONTENT)),
        Err(Rejection::Invalid(_)) => {
            call.audit_reason = Some(TOKEN_NOT_FOUND.into());
            Err(missing())
        }
        Err(rejection) => Err(rejection.into()),
    }
}
