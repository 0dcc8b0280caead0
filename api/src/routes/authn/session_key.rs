//! `POST` and `DELETE /authn/{account}/session_key`: exchanges the code of a login in the console for a session key,
//! and revokes one.

use conclave_api_core::console::session::Session;
use conclave_api_core::console::session_key;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::credential::Credential;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::time::whole_seconds;
use conclave_api_types::authn::{IssuedSessionKey, LoginCode};
use conclave_api_types::field::SecretText;
use conclave_authn::{Registry, basic_credentials};
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::pki::acme::command::AcmeCommand;
use conclave_domain::model::pki::command::CaCommand;
use conclave_domain::types::digest::sha256;
use conclave_domain::types::id::RoleId;
use http::StatusCode;

const BODY_BYTES_MAX: usize = 16 << 10;

pub(crate) async fn create(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<ApiResponse, ApiError> {
    let body = call.take_body(BODY_BYTES_MAX).await?;
    // The error does not quote the body, because it contains secrets.
    let LoginCode { code, code_verifier } = call.parse_json(&body).map_err(|_invalid| {
        let text = "the request body is invalid; send a JSON object with the strings 'code' and 'code_verifier'";
        ApiError::InvalidArgument(text.to_owned())
    })?;
    let cipher = call.services.cipher()?;
    let session = session_key::redeem_code(&cipher, &code.0, &code_verifier.0, call.now);
    let session = claim(call, session, "the login code is invalid or has expired")?;
    add_audit_event(call, &session, "login", ("obtained", "obtain"));
    let verdict = logins.verifier.verify(call, &Credential::SessionKey(session.clone())).await;
    let (caller, _) = verdict.map_err(|denied| {
        call.audit_reason = Some(denied.reason);
        denied.refusal
    })?;
    response(call, &caller.role, &session)
}

pub(super) fn response(
    call: &RequestContext,
    role: &RoleId,
    session: &Session,
) -> Result<ApiResponse, ApiError> {
    Ok(ApiResponse::secret_json(&IssuedSessionKey {
        login: role.to_login(),
        session_key: SecretText(session_key::to_text(&*call.services.cipher()?, session)),
        expires_at: whole_seconds(session.end()),
    }))
}

/// Only the signature is checked, because a key that is refused at this address or on this node may work elsewhere.
pub(crate) async fn delete(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let cipher = call.services.cipher()?;
    let session = basic_credentials(call).and_then(|(_, key)| session_key::parse(&cipher, &key));
    let session = claim(call, session, "the session key is invalid")?;
    add_audit_event(call, &session, "logout", ("revoked", "revoke"));
    if session.seconds_left(call.now) > 0 {
        revoke(call, &session).await?;
    }
    Ok(ApiResponse::empty(StatusCode::NO_CONTENT))
}

/// Makes the role of a signed session the user of the request, if it belongs to the account in the path.
fn claim(
    call: &mut RequestContext,
    session: Option<Session>,
    reason: &'static str,
) -> Result<Session, ApiError> {
    let role = session.as_ref().and_then(|session| session.role.parse::<RoleId>().ok());
    call.progress.claimed_role =
        role.filter(|role| Some(role.account()) == call.params.account.as_ref());
    let session = session.filter(|_| call.progress.claimed_role.is_some());
    session.ok_or_else(|| ApiError::credential(ApiError::UNAUTHENTICATED, reason))
}

fn add_audit_event(
    call: &mut RequestContext,
    Session { role, way, id, .. }: &Session,
    operation: &'static str,
    (did, verb): (&str, &str),
) {
    call.add_audit_event(
        "authn",
        operation,
        vec![("role".into(), role.clone()), ("session".into(), id.clone())],
        format!("{role} {did} a session key from a login with {way}"),
        format!("{role} failed to {verb} a session key"),
    );
}

/// Ends a session or a session key on all nodes.
pub(crate) async fn revoke(call: &mut RequestContext, session: &Session) -> Result<(), ApiError> {
    let role: RoleId = session.role.parse()?;
    let id = session.spent_id(role.account()).ok_or(ApiError::UNAUTHENTICATED)?;
    if call.with_unauthenticated_view(|view| Ok(view.state.service_cas().acme().is_spent(&id)))? {
        return Ok(());
    }
    let request_id = call.command_id(&sha256(&id.value))?;
    let command = AcmeCommand::SpendToken { id, expires_at: session.end() };
    let command = Command::ServiceCa(CaCommand::Acme(Box::new(command)));
    call.propose(request_id, Actor::Role(role), command).await??;
    Ok(())
}
