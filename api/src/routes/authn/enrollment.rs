//! `POST` and `PUT /authn/{account}/enrollment`: enrolls a second factor without the console.

use conclave_api_core::authenticator_names::{DEFAULT, LDAP};
use conclave_api_core::console::ticket::Step;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::mfa::FactorAnswer;
use conclave_authn::Registry;
use conclave_authn::mfa::{ContinuesWithTicket, missing_factor};

use super::login::{log_in, way_of};
use super::second_factor::{self, stored_credential};
use super::{new_session, session_key};

const BODY_BYTES_MAX: usize = 64 << 10;

pub(crate) async fn begin(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<ApiResponse, ApiError> {
    call.params.service = call.query.non_blank("ldap").map(str::to_owned);
    let authenticator = if call.query.has("ldap") { LDAP } else { DEFAULT };
    call.params.authenticator = Some(authenticator.to_owned());
    call.extensions.insert(ContinuesWithTicket);
    let user = log_in(call, logins).await?;
    let stored = stored_credential(call, &user)?;
    if second_factor::is_awaited(call) && stored.factors.is_some() {
        return Err(missing_factor(&stored));
    }
    let way = way_of(call);
    let (prompt, _cookie) = second_factor::prompt(call, &user, &way, true)?;
    Ok(ApiResponse::secret_json(&prompt))
}

pub(crate) async fn finish(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<ApiResponse, ApiError> {
    let body = call.take_body(BODY_BYTES_MAX).await?;
    // The error does not quote the body, because it contains secrets.
    let answer: FactorAnswer = call.parse_json(&body).map_err(|_invalid| {
        let text =
            "the request body is invalid; send a JSON object with the strings 'ticket' and 'totp'";
        ApiError::InvalidArgument(text.to_owned())
    })?;
    // The log does not see the ticket.
    call.write_barrier().await?;
    let (ticket, user) = second_factor::read_ticket(call, &answer)?;
    if ticket.step != Step::Enroll {
        return Err(ApiError::credential(
            ApiError::UNAUTHENTICATED,
            "the ticket is not for an enrollment",
        ));
    }
    second_factor::complete(call, logins, (&ticket, &user), &answer).await?;
    let session = new_session(call, &user, &ticket.session.way)?.without_idle_limit();
    session_key::response(call, &user, &session)
}
