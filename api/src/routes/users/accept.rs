//! `POST /invitations`: sets the first password of an invited user.

use conclave_api_core::credentials::api_keys::{new_api_key, seal_api_key};
use conclave_api_core::credentials::invitation::Invitation;
use conclave_api_core::credentials::passwords::is_strong_password;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::credential::{Basis, Credential};
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::users::{InvitationAcceptance, InvitedUser};
use conclave_authn::Registry;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::user::{UserAction, UserCommand};
use zeroize::Zeroizing;

use crate::routes::authn::password::weak_password;

const BODY_BYTES_MAX: usize = 16 << 10;

pub(crate) async fn create(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<ApiResponse, ApiError> {
    let body = call.take_body(BODY_BYTES_MAX).await?;
    // The error does not quote the body, because it contains secrets.
    let InvitationAcceptance { invitation, password } = call.parse_json(&body).map_err(|_invalid| {
        let text = "the request body is invalid; send a JSON object with the strings 'invitation' and 'password'";
        ApiError::InvalidArgument(text.to_owned())
    })?;
    let cipher = call.services.cipher()?;
    let invitation = Invitation::parse(&cipher, invitation.0.trim()).ok_or_else(|| {
        ApiError::credential(ApiError::UNAUTHENTICATED, "the invitation is invalid")
    })?;
    let user = invitation.role.clone();
    call.progress.claimed_role = Some(user.clone());
    call.add_audit_event(
        "user",
        "accept-invitation",
        vec![("role".into(), user.to_text())],
        format!("{user} accepted an invitation and set a password"),
        format!("{user} failed to accept an invitation"),
    );
    let verdict = logins.verifier.verify(call, &Credential::Invitation(invitation)).await;
    let (_, conditions) = verdict.map_err(|denied| {
        call.audit_reason = Some(denied.reason);
        denied.refusal
    })?;
    let Basis::KeyAndPassword(invited_with, _) = conditions.basis else {
        return Err(ApiError::UNAUTHENTICATED);
    };
    if !is_strong_password(&password.0) {
        return Err(weak_password());
    }
    let password = Zeroizing::new(password.0.as_bytes().to_vec());
    let password_hash = call.services.passwords.hash(call.client(), password).await?;
    let key = seal_api_key(&cipher, &user, &new_api_key()?)?;
    let id = call.command_id(&key.digest.0)?;
    let action = UserAction::AcceptInvitation {
        invited_with: invited_with.0,
        key: key.into(),
        password_hash,
    };
    let accepted = InvitedUser { account: user.account().to_string(), login: user.to_login() };
    call.propose(id, Actor::Role(user.clone()), Command::User(UserCommand { user, action }))
        .await??;
    Ok(ApiResponse::json(&accepted))
}
