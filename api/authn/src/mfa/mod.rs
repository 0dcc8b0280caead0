//! The second factor of a login.
//!
//! Any credential of a user who needs one is refused unless it proves one. The exception is the password itself, which
//! a code can accompany, or a ticket can follow. All of this is keyed by the role that the password has proven, never by
//! the name that was typed.

pub mod passkey;
pub mod totp;

use conclave_api_core::credentials::access_token::VerifiedToken;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_types::mfa::{
    CODE_REQUIRED, ENROLLMENT_REQUIRED, PASSKEY_REQUIRED, RESET_REQUIRED, TOTP_HEADER,
};
use conclave_domain::model::records::Credential;
use zeroize::Zeroizing;

/// The header of `vault login -mfa`, whose value is `METHOD:CODE`.
const VAULT_HEADER: &str = "x-vault-mfa";

/// An extension of the requests that continue with a ticket. Their login succeeds without a second factor, but anything
/// that is issued for it says so, and is refused.
#[derive(Debug, Clone, Copy)]
pub struct ContinuesWithTicket;

/// An extension of such a request, if its user does need a second factor.
#[derive(Debug, Clone, Copy)]
pub struct AwaitsSecondFactor;

/// An extension of the requests whose password, as opposed to an API key, was correct.
#[derive(Debug, Clone, Copy)]
pub struct PasswordChecked;

#[derive(Clone)]
struct AppendedCode(Zeroizing<Vec<u8>>);

/// The password without the code that clients append if they cannot prompt for one.
pub(crate) fn without_code<'a>(
    call: &mut RequestContext,
    has_totp: bool,
    password: &'a [u8],
) -> &'a [u8] {
    let is_separate =
        code_in_header(call).is_some() || call.extensions.get::<ContinuesWithTicket>().is_some();
    let (rest, code) = password.split_at(password.len().saturating_sub(totp::DIGITS));
    if !has_totp || is_separate || rest.is_empty() || !code.iter().all(u8::is_ascii_digit) {
        return password;
    }
    call.extensions.insert(AppendedCode(Zeroizing::new(code.to_vec())));
    rest
}

fn code_in_header(call: &RequestContext) -> Option<&[u8]> {
    let of_vault =
        || call.headers.get(VAULT_HEADER)?.as_bytes().rsplit(|byte| *byte == b':').next();
    call.headers.get(TOTP_HEADER).map(http::HeaderValue::as_bytes).or_else(of_vault)
}

/// Continues the login of a user who has entered the correct password and needs a second factor.
pub(crate) async fn follow_password(
    call: &mut RequestContext,
    stored: &Credential,
    caller: &mut VerifiedToken,
) -> Result<(), ApiError> {
    let appended = call.extensions.remove::<AppendedCode>().map(|code| code.0);
    let in_header = code_in_header(call).filter(|code| !code.is_empty());
    let code = in_header.map(|code| Zeroizing::new(code.to_vec())).or(appended);
    if let Some(code) = code.filter(|_| stored.totp().is_some()) {
        totp::redeem(call, &caller.role, stored, &code).await?;
        (call.has_second_factor, caller.has_second_factor) = (true, true);
        return Ok(());
    }
    if call.extensions.get::<ContinuesWithTicket>().is_some() {
        call.extensions.insert(AwaitsSecondFactor);
        return Ok(());
    }
    Err(missing_factor(stored))
}

/// Tells a user whose password was correct how to continue.
pub fn missing_factor(stored: &Credential) -> ApiError {
    ApiError::Unauthorized(match stored.factors.as_deref() {
        None => ENROLLMENT_REQUIRED,
        Some([]) => RESET_REQUIRED,
        Some(_) if stored.totp().is_some() => CODE_REQUIRED,
        Some(_) => PASSKEY_REQUIRED,
    })
}
