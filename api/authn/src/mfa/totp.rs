//! Time-based one-time passwords (RFC 6238) with the parameters that all authenticator apps support: SHA-1, six digits
//! and 30 seconds.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::hmac;
use conclave_api_core::credentials::random::unique_id;
use conclave_api_core::credentials::seal_labels::totp_seed_label;
use conclave_api_core::error::ApiError;
use conclave_api_core::ports::Secret;
use conclave_api_core::request::context::RequestContext;
use conclave_api_types::field::SecretText;
use conclave_api_types::mfa::{CODE_INVALID, CODE_USED, CODES_BLOCKED, TotpEnrollment};
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::outcome::{Rejection, reason};
use conclave_domain::model::records::{Credential, RequestId};
use conclave_domain::model::user::{UserAction, UserCommand};
use conclave_domain::types::id::RoleId;
use conclave_domain::types::time::Timestamp;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use qrcodegen::{QrCode, QrCodeEcc};
use zeroize::Zeroizing;

pub(crate) const DIGITS: usize = 6;
const STEP_SECONDS: i64 = 30;
/// Longest account or user name in a label, in characters. It keeps the QR code readable.
const LABEL_CHARS_MAX: usize = 48;

/// The code of a seed at a time.
pub fn code_at(seed: &[u8], time: Timestamp) -> Zeroizing<String> {
    code_of_step(seed, time.seconds().div_euclid(STEP_SECONDS))
}

fn code_of_step(seed: &[u8], step: i64) -> Zeroizing<String> {
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, seed);
    let tag = hmac::sign(&key, &step.to_be_bytes());
    let offset = usize::from(tag.as_ref()[19] & 0xf);
    let number = u32::from_be_bytes(std::array::from_fn(|at| tag.as_ref()[offset + at]));
    Zeroizing::new(format!("{:0DIGITS$}", (number & 0x7fff_ffff) % 1_000_000))
}

/// The time step whose code this is, within one step of now. Only the exact six digits match.
pub fn matching_step(seed: &Secret, code: &[u8], now: Timestamp) -> Option<i64> {
    let current = now.seconds().div_euclid(STEP_SECONDS);
    let matches = |step: &i64| {
        verify_slices_are_equal(code_of_step(seed.expose_secret(), *step).as_bytes(), code).is_ok()
    };
    (current - 1..=current + 1).filter(matches).max()
}

/// Checks a code and spends it. The client learns whether it was right only after the log has counted the attempt.
pub async fn redeem(
    call: &mut RequestContext,
    user: &RoleId,
    stored: &Credential,
    code: &[u8],
) -> Result<(), ApiError> {
    let (factor, totp) = stored.totp().ok_or(ApiError::Unauthorized(CODE_INVALID))?;
    if let Err(ApiError::ReadOnly { leader }) = call.services.check_takes_writes() {
        return Err(ApiError::CodeNeedsVoter { leader });
    }
    #[expect(clippy::disallowed_methods, reason = "the seed is only compared, and has no permit")]
    let seed = call.services.cipher()?.open_labelled(&totp_seed_label(user), &totp.seed);
    let seed = seed.map_err(|fault| {
        ApiError::Internal(format!("cannot decrypt the TOTP seed of {user}: {fault}"))
    })?;
    let step = matching_step(&seed, code, call.now);
    let command = UserCommand { user: user.clone(), action: UserAction::UseCode { factor, step } };
    // An idempotency key would let a client repeat a code, or guess without being counted.
    let id = RequestId(unique_id()?);
    // Whatever the login yields must depend on the password that was checked, not on a newer one.
    let checked = call.version();
    let reply = call.propose(id, Actor::Role(user.clone()), Command::User(command)).await?;
    call.progress.version = Some(checked);
    let refusal = match reply {
        Ok(_) if step.is_some() => return Ok(()),
        Ok(_) => CODE_INVALID,
        Err(Rejection::Invalid(why)) if why == reason::totp_code_used() => CODE_USED,
        Err(Rejection::Invalid(why)) if why == reason::totp_blocked() => CODES_BLOCKED,
        Err(rejection) => return Err(rejection.into()),
    };
    Err(ApiError::Unauthorized(refusal))
}

/// What a user needs to add a seed to their app.
pub fn enrollment(user: &RoleId, seed: &Secret) -> Result<TotpEnrollment, ApiError> {
    let [account, name] = [user.account().as_str(), user.identifier()].map(|text| {
        // A colon would end the issuer.
        let text: String = text.replace(':', " ").chars().take(LABEL_CHARS_MAX).collect();
        utf8_percent_encode(&text, NON_ALPHANUMERIC).to_string()
    });
    let secret = Zeroizing::new(data_encoding::BASE32_NOPAD.encode(seed.expose_secret()));
    let issuer = format!("Conclave%20{account}");
    let uri = SecretText::from(format!(
        "otpauth://totp/{issuer}:{name}?secret={}&issuer={issuer}",
        *secret
    ));
    let code = QrCode::encode_text(&uri.0, QrCodeEcc::Low)
        .map_err(|fault| ApiError::Internal(format!("cannot create a QR code: {fault}")))?;
    let code = &code;
    let row = |y| (0..code.size()).map(move |x| if code.get_module(x, y) { '1' } else { '0' });
    let qr_code: String = (0..code.size()).flat_map(|y| row(y).chain(['\n'])).collect();
    Ok(TotpEnrollment { uri, qr_code: qr_code.into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEED: &[u8] = b"12345678901234567890";

    #[test]
    fn codes_are_those_of_rfc_6238() {
        for (seconds, code) in
            [(59, "287082"), (1_111_111_109, "081804"), (20_000_000_000, "353130")]
        {
            assert_eq!(*code_at(SEED, Timestamp(seconds * 1000)), code);
        }
    }

    #[test]
    fn only_the_exact_digits_match_and_only_within_one_step() {
        let step = |code: &str, seconds: i64| {
            matching_step(&Secret::new(SEED.to_vec()), code.as_bytes(), Timestamp(seconds * 1000))
        };
        assert_eq!(
            [0, 59, 89, 90].map(|now| step("287082", now)),
            [Some(1), Some(1), Some(1), None]
        );
        for code in ["287082 ", " 287082", "0287082", "28708", ""] {
            assert_eq!(step(code, 59), None, "{code:?}");
        }
    }
}
