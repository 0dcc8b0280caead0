//! `POST /invitations/{account}/{id}`: invites a user to set a first password.

use conclave_api_core::console::ways::{PASSWORD, ways_in};
use conclave_api_core::credentials::api_keys::{new_api_key, seal_api_key};
use conclave_api_core::credentials::invitation::Invitation;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::time::whole_seconds;
use conclave_api_types::field::SecretText;
use conclave_api_types::users::IssuedInvitation;
use conclave_authn::Registry;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::records::Credential;
use conclave_domain::model::user::{UserAction, UserCommand};
use conclave_domain::rules::user::{authorize_change, check_invitable};

use super::{add_audit_event, named_user};
use crate::routes::authn::confirm_caller_could_log_in;

pub(crate) async fn create(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<ApiResponse, ApiError> {
    let (user, now) = (named_user(call)?, call.now);
    add_audit_event(call, &user, "invite", ("invited", "invite"));
    let resets_password = call.query.is_true("reset_password");
    confirm_caller_could_log_in(call, logins).await?;
    let cipher = call.services.cipher()?;
    let key = seal_api_key(&cipher, &user, &new_api_key()?)?;
    let invitation = call
        .check_write(|view, caller| {
            let current = authorize_change(view.state, caller.as_subject(), &user)?;
            check_invitable(&user, current, resets_password)?;
            let next =
                Credential { api_key_digest: key.digest, password_hash: None, ..current.clone() };
            Ok(Invitation::new(&cipher, (user.clone(), view.state.incarnation(&user)), &next, now))
        })
        .await?;
    let configured = call.services.settings().console.log_in.clone();
    let ways = call.with_view(|view, _| {
        Ok(ways_in(view.state, user.account(), &configured, |id| logins.is_enabled(view.state, id)))
    })?;
    // A repeated request gets a new invitation, which ends the one whose response was lost.
    let (id, actor) = (call.command_id(&key.digest.0)?, Actor::Role(call.caller()?.role.clone()));
    let action = if resets_password { UserAction::ResetPassword } else { UserAction::Invite };
    let command = UserCommand { user: user.clone(), action: action(key.into()) };
    call.propose(id, actor, Command::User(command)).await??;
    Ok(ApiResponse::secret_json(&IssuedInvitation {
        role: user.to_text(),
        invitation: SecretText(invitation.to_text(&cipher)),
        expires_at: whole_seconds(invitation.expires_at),
        console_refuses_password: !ways.iter().any(|way| way == PASSWORD),
    }))
}
