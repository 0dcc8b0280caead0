//! `GET` and `DELETE /factors/{account}/{id}`: lists a user's second factors, and removes one or all of them.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::time::whole_seconds;
use conclave_api_types::mfa::{FactorList, ListedFactor};
use conclave_domain::access::rbac;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::factor::Factor;
use conclave_domain::model::user::{UserAction, UserCommand};
use conclave_domain::rules::mfa;
use conclave_domain::rules::user::authorize_change;
use conclave_domain::types::digest::{hex, unhex};
use http::StatusCode;

use super::{add_audit_event, named_user};

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (user, now) = (named_user(call)?, call.now);
    add_audit_event(
        call,
        &user,
        "list-factors",
        ("listed the second factors of", "list the second factors of"),
    );
    call.with_view(|view, caller| {
        let (state, is_own) = (view.state, caller.role == user);
        let stored = state
            .credential(&user)
            .filter(|_| is_own || rbac::is_visible(state, caller.as_subject(), &user));
        let stored = stored.ok_or_else(|| ApiError::not_found(&user))?;
        let subject = if is_own { caller.as_subject() } else { (&user).into() };
        Ok(ApiResponse::json(&FactorList {
            required: mfa::is_required(state, subject),
            needs_reset: stored.factors.as_ref().is_some_and(|factors| factors.is_empty()),
            codes_blocked: stored
                .factors()
                .iter()
                .filter_map(Factor::totp)
                .any(|totp| mfa::is_blocked(totp, now)),
            factors: stored.factors().iter().map(listed).collect(),
        }))
    })
}

fn listed(factor: &Factor) -> ListedFactor {
    ListedFactor {
        id: hex(&factor.id),
        kind: if factor.totp().is_some() { "totp" } else { "passkey" }.to_owned(),
        name: factor.name.clone(),
        created_at: whole_seconds(factor.created_at),
    }
}

pub(crate) async fn delete(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let user = named_user(call)?;
    let factor = call.query.value("factor").map(|text| {
        unhex(text).ok_or_else(|| {
            ApiError::InvalidArgument(format!(
                "'factor' must be the ID of a factor from the list, got {text:.100}"
            ))
        })
    });
    let factor = factor.transpose()?;
    if factor.is_some() {
        add_audit_event(
            call,
            &user,
            "remove-factor",
            ("removed a second factor of", "remove a second factor of"),
        );
        // A session or a token alone must not be able to turn the second factor off.
        if call.caller()?.role != user || !call.is_from_console() {
            let text =
                "only its user can remove a single factor, on the Account page of the web console";
            return Err(ApiError::Plain(StatusCode::FORBIDDEN, text.to_owned()));
        }
    } else {
        add_audit_event(
            call,
            &user,
            "reset-mfa",
            ("reset the second factors of", "reset the second factors of"),
        );
        call.check_write(|view, caller| {
            Ok(authorize_change(view.state, caller.as_subject(), &user).map(drop)?)
        })
        .await?;
    }
    let (id, actor) = (call.command_id(&[0; 32])?, Actor::Role(call.caller()?.role.clone()));
    let command = UserCommand { user, action: UserAction::RemoveFactor(factor) };
    call.propose(id, actor, Command::User(command)).await??;
    Ok(ApiResponse::empty(StatusCode::NO_CONTENT))
}
