//! Tickets, which prove the password of a login that continues with a second factor. Nothing is stored, so any member
//! can finish the login.

use conclave_domain::model::factor::FactorId;
use conclave_domain::types::digest::sha256;
use conclave_domain::types::time::Timestamp;
use http::{HeaderMap, HeaderValue};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::session::{Session, is_from_page, read_cookie, set_cookie};
use crate::credentials::random::fill_random;
use crate::credentials::signed::{signed, verified};
use crate::error::ApiError;
use crate::ports::{Cipher, Secret};

const PURPOSE: &str = "login ticket";
const COOKIE: &str = "ticket cookie";
const LOGIN_SECONDS: i64 = 2 * 60;
/// The user may have to install an app first.
const ENROLLMENT_SECONDS: i64 = 10 * 60;
/// The length that RFC 4226 recommends.
const SEED_BYTES: usize = 20;

/// What the answer to a ticket does. It is fixed when the password is checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// It presents an existing factor.
    Present,
    /// It presents an existing factor, in order to enroll another.
    PresentToEnroll,
    /// It enrolls a factor.
    Enroll,
}

/// What a ticket says.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Ticket {
    /// The login so far.
    pub session: Session,
    /// What the answer does.
    pub step: Step,
    /// Whether it works only together with its cookie.
    is_of_browser: bool,
    nonce: [u8; 16],
    expires_at: i64,
}

impl Ticket {
    /// A ticket that is valid from now on.
    pub fn new(
        session: Session,
        step: Step,
        headers: &HeaderMap,
        now: Timestamp,
    ) -> Result<Self, ApiError> {
        let mut nonce = [0; 16];
        fill_random(&mut nonce)?;
        let expires_at =
            now.seconds() + if step == Step::Enroll { ENROLLMENT_SECONDS } else { LOGIN_SECONDS };
        Ok(Self { session, step, is_of_browser: is_from_page(headers), nonce, expires_at })
    }

    /// The text that the client receives.
    pub fn to_text(&self, cipher: &Cipher) -> Zeroizing<String> {
        Zeroizing::new(signed(cipher, PURPOSE, self))
    }

    /// The header that binds it to a browser.
    pub fn cookie(&self, cipher: &Cipher) -> Option<HeaderValue> {
        set_cookie(cipher, COOKIE, &signed(cipher, COOKIE, &self.session.id), ENROLLMENT_SECONDS)
    }

    /// `None` unless the cluster has written the text for this client, and it has not expired.
    pub fn parse(cipher: &Cipher, text: &str, headers: &HeaderMap, now: Timestamp) -> Option<Self> {
        let ticket: Self = verified(cipher, PURPOSE, text)?;
        let has_cookie =
            || read_cookie(cipher, COOKIE, headers).is_some_and(|id| id == ticket.session.id);
        (now.seconds() < ticket.expires_at && (!ticket.is_of_browser || has_cookie()))
            .then_some(ticket)
    }

    /// The challenge that a passkey must sign.
    pub fn challenge(&self) -> [u8; 32] {
        sha256(&self.nonce)
    }

    /// The authenticator app that this ticket can enroll: its ID and its seed. The nonce is never stored, so the seed
    /// cannot be derived again once the ticket is gone.
    pub fn new_totp(&self, cipher: &Cipher) -> (FactorId, Secret) {
        let [id, seed] = ["TOTP ID", "TOTP seed"].map(|what| cipher.hmac_tag(what, &[&self.nonce]));
        (std::array::from_fn(|at| id[at]), Secret::new(seed[..SEED_BYTES].to_vec()))
    }
}
